"""Builds the Deployment of a schedule's recorder and its NetworkPolicy.

A Deployment keeps recording while the operator is down. Its rollout starts the new pod first, so that it leaves no gap.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict, replace

from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.store_access import (
    AGENT_USER,
    StoreAccess,
    store_access,
    store_identity,
    with_mounted_credentials,
)
from etcd_operator.core.backup.store_pod import may_have_egress_rules, owned_metadata, store_container, store_pod_name
from etcd_operator.core.helper.deployment import helper_deployment, with_report_port
from etcd_operator.core.helper.pod import Purpose, helper_pod, purpose_labels
from etcd_operator.core.helper.progress import allow_progress_reads
from etcd_operator.core.helper.protocol import PROGRESS_PORT, TASK_VARIABLE
from etcd_operator.core.helper.settings import apply_settings, layer_settings
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import (
    CLIENT_PORT,
    HELPER_FOR,
    SETTINGS_DIGEST,
    STORE_POD_LABEL,
    Manifest,
    proxy_selector,
    selector_labels,
)
from etcd_operator.core.kube.network_policy import allow_dns, allow_object_store, allow_to, pods, policy_spec
from etcd_operator.core.kube.pod_security import restricted_pod
from etcd_operator.core.store.continuous import BUFFER_PATH, MAX_BUFFER_BYTES, STORAGE_LIMIT_VARIABLE, RecorderTask

#: The largest deletion that a watch delivers takes up to 280 MiB. See `clients.etcd.history.MAX_RESPONSE_BYTES`.
_RECORDER_MEMORY_LIMIT = "384Mi"
#: A stopped recorder uploads its buffer, and exits as soon as that is empty or the store does not respond.
#: The deletion of a namespace can wait for half of this time, even after the pod has ended.
_DRAIN_SECONDS = 120
#: A recorder that is frozen would use the whole time, so the probes have their own.
_FROZEN_GRACE_SECONDS = 10
_BUFFER_VOLUME = "segment-buffer"
#: The kubelet evicts a pod that exceeds this, so it is well above what the recorder uses.
_BUFFER_SIZE_LIMIT = f"{MAX_BUFFER_BYTES * 3 // 2 // 2**30}Gi"
#: Without this annotation, the Cluster Autoscaler would never remove a node with the recorder's emptyDir.
_SAFE_TO_EVICT = {"cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes": _BUFFER_VOLUME}


def recorder_name(schedule: EtcdBackupSchedule) -> str:
    return f"{schedule.metadata.name}-recorder"


def recorder_selector(schedule: EtcdBackupSchedule) -> dict[str, str]:
    return {STORE_POD_LABEL: recorder_name(schedule)}


def recorder_policy_name(schedule: EtcdBackupSchedule) -> str:
    """The name contains the UID, so that it cannot be that of a policy that the user wrote for the recorder."""
    return store_pod_name(schedule, "recorder")


def destination_digest(schedule: EtcdBackupSchedule) -> str:
    """Identify where and for whom a recorder's pod stores segments. A pod with another digest is outdated."""
    return digest({"store": store_identity(schedule.spec.store), "recipients": sorted(schedule.spec.recipients)})


def backup_settings_digest(schedule: EtcdBackupSchedule) -> str:
    """Identify the settings with which the pods of a new backup reach the store."""
    return digest(schedule.spec.model_dump(include={"store", "helpers"}, exclude_defaults=True, mode="json"))


def recorder_deployment(
    schedule: EtcdBackupSchedule, cluster: ProtectedEtcd, image: str, history: Iterable[str]
) -> Manifest:
    """Build the Deployment.

    Args:
        history: The history entries to store. A switch to other data starts a new pod, while the members start.
    """
    spec, metadata = schedule.spec, _metadata(schedule, cluster)
    etcd, bootstrap = cluster.access, cluster.bootstrap
    assert bootstrap is not None
    task = RecorderTask(
        namespace=schedule.metadata.namespace,
        schedule=schedule.metadata.name,
        tag_key=bootstrap.id,
        cluster=spec.cluster_ref.name,
        address=etcd.clients[0],
        other_addresses=etcd.clients[1:],
        # The operator has not seen the data of any other cluster at these addresses, and has given it no timeline.
        cluster_id="" if etcd.is_managed else bootstrap.cluster_id,
        is_managed=etcd.is_managed,
        certificate=etcd.certificate,
        password=etcd.password,
        recipients=spec.recipients,
        interval_seconds=spec.continuous.interval.total_seconds(),
        history=tuple(sorted(history)),
    )
    access = with_mounted_credentials(store_access(spec.store, schedule.metadata.name), spec.store)
    access = _with_buffer(etcd.add_to(access))
    access = replace(access, env=(*access.env, {"name": TASK_VARIABLE, "value": json.dumps(asdict(task))}))
    container = with_report_port(store_container(access, image, "recorder", "record"))
    container["resources"]["limits"]["memory"] = _RECORDER_MEMORY_LIMIT
    container["startupProbe"] = startup_probe(PROGRESS_PORT)
    # PID 1 ignores SIGTERM until it has a handler. The recorder installs that before it opens its port.
    container["lifecycle"] = {"preStop": _wait_action(PROGRESS_PORT, "True", 30, "The recorder has not started.")}
    for probe in ("startupProbe", "livenessProbe"):
        container[probe]["terminationGracePeriodSeconds"] = _FROZEN_GRACE_SECONDS
    pod = helper_pod(
        Purpose.RECORDER,
        schedule.metadata.name,
        metadata={
            "labels": {**access.labels, **recorder_selector(schedule)},
            "annotations": {HELPER_FOR: metadata["annotations"][HELPER_FOR], **_SAFE_TO_EVICT},
        },
        spec={
            "restartPolicy": "Always",
            "terminationGracePeriodSeconds": _DRAIN_SECONDS,
            "securityContext": restricted_pod(AGENT_USER),
            "volumes": list(access.volumes),
        },
        containers=[container],
    )
    pod = apply_settings(pod, layer_settings(cluster.helpers, spec.helpers))
    pod["metadata"]["annotations"][SETTINGS_DIGEST] = destination_digest(schedule)
    if access.service_account:
        pod["spec"]["serviceAccountName"] = access.service_account
    return helper_deployment(metadata, recorder_selector(schedule), pod)


def _with_buffer(access: StoreAccess) -> StoreAccess:
    """Add the emptyDir. The recorder also learns its limit on ephemeral storage, which a LimitRange can set."""
    limit = {"resourceFieldRef": {"resource": "limits.ephemeral-storage", "divisor": "1"}}
    return replace(
        access,
        env=(*access.env, {"name": STORAGE_LIMIT_VARIABLE, "valueFrom": limit}),
        mounts=(*access.mounts, {"name": _BUFFER_VOLUME, "mountPath": BUFFER_PATH}),
        volumes=(*access.volumes, {"name": _BUFFER_VOLUME, "emptyDir": {"sizeLimit": _BUFFER_SIZE_LIMIT}}),
    )


def startup_probe(port: int, wait_seconds: int = 30) -> Manifest:
    """Build a probe that passes once the store has been listed. It waits, because each failure is a Warning event.

    Until then, a rollout keeps the old pod. During an outage of the store, that may hold the only copy of some writes.
    """
    has_listed = 'json.load(connection.makefile())["recording"] is not None'
    timing = {"periodSeconds": 1, "timeoutSeconds": wait_seconds + 10, "failureThreshold": 120}
    return {**_wait_action(port, has_listed, wait_seconds, "The recorder has not listed the store yet."), **timing}


def _wait_action(port: int, condition: str, wait_seconds: int, failure: str) -> Manifest:
    """Build an action that waits until the recorder accepts a `connection` for which the Python expression is true."""
    program = f"""
import contextlib, json, socket, sys, time
deadline = time.monotonic() + {wait_seconds}
while time.monotonic() < deadline:
    with contextlib.suppress(OSError):
        connection = socket.create_connection(("127.0.0.1", {port}))
        if {condition}:
            sys.exit()
    time.sleep(0.2)
sys.exit({failure!r})
"""
    return {"exec": {"command": ["python3", "-S", "-c", program]}}


def recorder_policy(schedule: EtcdBackupSchedule, cluster: ProtectedEtcd, operator_namespace: str) -> Manifest | None:
    """Build the NetworkPolicy, or return None if the EtcdCluster disables them."""
    if not cluster.network.policy.enabled:
        return None
    name, selector = schedule.spec.cluster_ref.name, {"matchLabels": recorder_selector(schedule)}
    ingress = [allow_progress_reads(operator_namespace)]
    egress = [allow_to(pods(labels), CLIENT_PORT) for labels in (proxy_selector(name), selector_labels(name))]
    if schedule.spec.store.volume is None:
        egress.append(allow_object_store(cluster.network))
    egress += allow_dns()
    # A tenant must not gain access to an address by naming it in an UnmanagedEtcd.
    has_egress = cluster.access.is_managed and may_have_egress_rules(schedule.spec.helpers, cluster.network)
    spec = policy_spec(selector, ingress=ingress, egress=egress if has_egress else None)
    metadata = {**_metadata(schedule, cluster), "name": recorder_policy_name(schedule)}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}


def _metadata(schedule: EtcdBackupSchedule, cluster: ProtectedEtcd) -> Manifest:
    owned, extra = owned_metadata(schedule), cluster.extra_metadata
    return {
        **owned,
        "name": recorder_name(schedule),
        "labels": {**extra.labels, **purpose_labels(Purpose.RECORDER)},
        "annotations": {**extra.annotations, **owned["annotations"]},
    }
