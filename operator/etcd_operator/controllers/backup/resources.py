"""Builds the Jobs that save an EtcdBackup to its store and delete it from there.

The Jobs run `etcd_operator.agent.backup.save` and `.remove` from the operator's image. Kubernetes retries evicted and
failed pods, unless the exit code marks the failure as permanent.
"""

import json
from typing import Any

from etcd_operator.api import EtcdBackup, EtcdCluster
from etcd_operator.core.backup.identity import stored_backup_id
from etcd_operator.core.backup.restore_history import former_cluster_ids
from etcd_operator.core.backup.store_access import AGENT_USER, StoreAccess, store_access
from etcd_operator.core.helper.pod import loopback_tls, placement
from etcd_operator.core.helper.protocol import EXIT_PERMANENT, PROGRESS_PORT, TASK_VARIABLE, UID_VARIABLE
from etcd_operator.core.kube.names import CLIENT_OF, MANAGED_BY_LABEL, MANAGER, WORKS_FOR, Manifest, Names
from etcd_operator.core.kube.pod_security import restricted_container, restricted_pod

CONTAINER = "backup"
#: Retries after a pod fails. Kubernetes waits 10 s before the first retry and doubles the delay each time.
JOB_BACKOFF_LIMIT = 5
JOB_DEADLINE_SECONDS = 6 * 3600
#: A finished Job is kept only for its logs. The result is in the EtcdBackup's status.
JOB_TTL_SECONDS = 3600

_CERTIFICATE_PATH = "/etcd-client"

COMPARE_CONTAINER = "compare"
#: The test restore containers that run the operator's image. Each is named after its program.
VERIFY_CONTAINERS = ("fetch", COMPARE_CONTAINER)

_VERIFY_DIR = "/trial"
_VERIFY_MOUNT = {"name": "trial", "mountPath": _VERIFY_DIR}
_VERIFY_VOLUME = {"name": "trial", "emptyDir": {}}
_PEER_URL = "http://localhost:2380"
_CLIENT_URL = "https://127.0.0.1:2379"


def job_name(backup: EtcdBackup, purpose: str) -> str:
    """Return a Job name that is specific to the EtcdBackup's UID and short enough for a pod label."""
    return f"{backup.metadata.name[:40].rstrip('.-')}-{backup.metadata.uid[:8]}-{purpose}"


def build_save_job(backup: EtcdBackup, cluster: EtcdCluster, *, image: str) -> Manifest:
    """Build the Job that saves a snapshot of the cluster to the store."""
    access = store_access(backup.spec.store, backup.metadata.name)
    names = Names(name=cluster.metadata.name, namespace=cluster.metadata.namespace, domain="")
    members = cluster.status.endpoints.members if cluster.status.endpoints else ()
    tls = any(url.startswith("https://") for url in members)
    task = {
        "name": backup.metadata.name,
        "backup": backup.metadata.uid,
        "cluster": cluster.metadata.name,
        "cluster_id": cluster.status.cluster_id,
        "namespace": backup.metadata.namespace,
        "former_cluster_ids": sorted(former_cluster_ids(cluster.status.restore_history or ())),
        "endpoints": {_member_name(url): url.partition("://")[2] for url in members},
        "certificate": _CERTIFICATE_PATH if tls else "",
        "verify": backup.spec.verify,
    }
    job = _job(backup, access, "save", image=image, env={TASK_VARIABLE: json.dumps(task, sort_keys=True)})
    pod = job["spec"]["template"]
    pod["metadata"]["labels"][CLIENT_OF] = cluster.metadata.name
    if tls:
        mount = {"name": "etcd-client", "mountPath": _CERTIFICATE_PATH, "readOnly": True}
        pod["spec"]["containers"][0]["volumeMounts"].append(mount)
        pod["spec"]["volumes"].append({"name": "etcd-client", "secret": {"secretName": names.client_access}})
    pod["spec"] |= placement(cluster.spec)
    if backup.spec.verify == "Restore":
        add_test_restore(pod["spec"], cluster)
        job["spec"]["podFailurePolicy"]["rules"] = _failure_rules(CONTAINER, *VERIFY_CONTAINERS)
    return job


def build_lookup_job(backup: EtcdBackup, cluster: EtcdCluster | None, *, image: str) -> Manifest:
    """Build the Job that finds and verifies the stored backup of a recreated EtcdBackup. It does not contact etcd."""
    task = {
        "name": backup.metadata.name,
        "backup": stored_backup_id(backup),
        "cluster": backup.spec.cluster_ref.name,
        "cluster_id": "",
        "verify": backup.spec.verify,
        "lookup_only": True,
    }
    access = store_access(backup.spec.store, backup.metadata.name)
    job = _job(backup, access, "save", image=image, env={TASK_VARIABLE: json.dumps(task, sort_keys=True)})
    if cluster is not None:
        job["spec"]["template"]["spec"] |= placement(cluster.spec)
    return job


def build_remove_job(backup: EtcdBackup, *, image: str) -> Manifest:
    """Build the Job that deletes the backup from the store."""
    access = store_access(backup.spec.store, backup.metadata.name)
    return _job(backup, access, "remove", image=image, env={UID_VARIABLE: stored_backup_id(backup)})


def _job(backup: EtcdBackup, access: StoreAccess, purpose: str, *, image: str, env: dict[str, str]) -> Manifest:
    metadata = backup.metadata
    labels = {"app.kubernetes.io/name": f"etcd-backup-{purpose}", MANAGED_BY_LABEL: MANAGER}
    annotations = {WORKS_FOR: f"{backup.kind}/{metadata.name}"}
    owner = {"apiVersion": backup.api_version, "kind": backup.kind, "name": metadata.name, "uid": metadata.uid}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": job_name(backup, purpose),
            "namespace": metadata.namespace,
            "labels": labels,
            "annotations": annotations,
            "ownerReferences": [{**owner, "controller": True}],
        },
        "spec": {
            "backoffLimit": JOB_BACKOFF_LIMIT,
            "activeDeadlineSeconds": JOB_DEADLINE_SECONDS,
            "ttlSecondsAfterFinished": JOB_TTL_SECONDS,
            "podReplacementPolicy": "Failed",  # Two pods must never write the same object at once.
            "podFailurePolicy": {"rules": _failure_rules(CONTAINER)},
            "template": {
                "metadata": {"labels": {**labels, **access.labels}, "annotations": dict(annotations)},
                "spec": _pod_spec(access, purpose, image=image, env=env),
            },
        },
    }


def _failure_rules(*containers: str) -> list[Manifest]:
    """Fail the Job on a permanent error in these containers. Do not count a disrupted pod as an attempt."""
    return [
        *(
            {
                "action": "FailJob",
                "onExitCodes": {"containerName": container, "operator": "In", "values": [EXIT_PERMANENT]},
            }
            for container in containers
        ),
        {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
    ]


def _pod_spec(access: StoreAccess, purpose: str, *, image: str, env: dict[str, str]) -> Manifest:
    container: dict[str, Any] = {
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python3", "-m", f"etcd_operator.agent.backup.{purpose}"],
        "env": [*access.env, *({"name": name, "value": value} for name, value in env.items())],
        "ports": [{"name": "progress", "containerPort": PROGRESS_PORT}],
        # CPU time is shared in proportion to requests, so a small request favors etcd members on a busy node.
        "resources": {"requests": {"cpu": "10m", "memory": "96Mi"}, "limits": {"memory": "256Mi"}},
        "securityContext": restricted_container(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": list(access.mounts),
    }
    return {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 10,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        **({"serviceAccountName": access.service_account} if access.service_account else {}),
        "securityContext": restricted_pod(AGENT_USER),
        "containers": [container],
        "volumes": list(access.volumes),
    }


def _member_name(url: str) -> str:
    """Return the first DNS label of a member's URL, which is the member's name."""
    return url.partition("://")[2].partition(".")[0]


def add_test_restore(pod: Manifest, cluster: EtcdCluster) -> None:
    """Add a test restore (`spec.verify: Restore`) to a pod spec whose only container saves the backup.

    The containers run in order: save the backup, download it, restore it into an emptyDir with the cluster's own
    `etcdutl`, serve it on the loopback interface, and compare the keys. The copy is deleted with the pod.
    """
    (save_container,) = pod["containers"]
    fetch_container = {
        **save_container,
        "name": "fetch",
        "command": [*_agent_command("restore.fetch"), f"{_VERIFY_DIR}/snapshot.db"],
        "ports": [],
    }
    fetch_container["volumeMounts"] = [*save_container["volumeMounts"], _VERIFY_MOUNT]
    compare_container = {
        **fetch_container,
        "name": COMPARE_CONTAINER,
        "command": [*_agent_command("backup.compare"), f"{_VERIFY_DIR}/tls"],
    }
    restore = [
        "/usr/local/bin/etcdutl",
        "snapshot",
        "restore",
        f"{_VERIFY_DIR}/snapshot.db",
        f"--data-dir={_VERIFY_DIR}/data",
    ]
    restore += [f"--initial-cluster=default={_PEER_URL}", f"--initial-advertise-peer-urls={_PEER_URL}"]
    serve = ["/usr/local/bin/etcd", f"--data-dir={_VERIFY_DIR}/data", "--unsafe-no-fsync", "--log-level=warn"]
    serve += [
        f"--listen-client-urls={_CLIENT_URL}",
        f"--advertise-client-urls={_CLIENT_URL}",
        "--listen-peer-urls=http://127.0.0.1:2380",
        *loopback_tls(f"{_VERIFY_DIR}/tls"),
    ]
    serve += [f"--initial-cluster=default={_PEER_URL}", f"--initial-advertise-peer-urls={_PEER_URL}"]
    pod["initContainers"] = [
        save_container,
        fetch_container,
        _etcd_container(cluster, "restore", restore),
        {
            **_etcd_container(cluster, "etcd", serve),
            "restartPolicy": "Always",
        },  # A sidecar: runs during the comparison.
    ]
    pod["containers"] = [compare_container]
    pod["volumes"] = [*pod["volumes"], _VERIFY_VOLUME]


def _agent_command(name: str) -> list[str]:
    return ["python3", "-m", f"etcd_operator.agent.{name}"]


def _etcd_container(cluster: EtcdCluster, name: str, command: list[str]) -> Manifest:
    image = cluster.spec.image
    return {
        "name": name,
        "image": f"{image.repository}:v{cluster.status.version or cluster.spec.version}",
        "imagePullPolicy": image.pull_policy,
        "command": command,
        "resources": dict(cluster.spec.resources),
        "securityContext": restricted_container(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [_VERIFY_MOUNT],
    }
