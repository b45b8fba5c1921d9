"""Builds the helper pods that work on a member's volume, as the member's user and on its node.

A helper pod performs one task for the operator, such as deleting old data. Its containers use the etcd image or the
agent image, which contains `etcd_operator.agent`.
"""

from collections.abc import Collection, Sequence

from etcd_operator.controllers.cluster.resources.applied import AppliedCluster, owned_metadata
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.core.helper.pod import Purpose, agent_container, helper_container, helper_pod
from etcd_operator.core.helper.settings import (
    MEMBER_POD_FIELDS,
    apply_settings,
    helper_settings,
    settings_digest,
    volume_resources,
    without_member_fields,
)
from etcd_operator.core.kube.names import SETTINGS_DIGEST, Manifest, helper_labels

LOG_READER_CONTAINER = "read-log"
CLEANUP_CONTAINER = "clean"
SMALL_LIMITS = {"cpu": "1", "memory": "128Mi"}


def helper_metadata(applied: AppliedCluster, name: str, purpose: Purpose) -> Manifest:
    """Build the metadata of a helper pod that the EtcdCluster owns."""
    annotations = {SETTINGS_DIGEST: settings_digest(helper_settings(applied.spec))}
    return {**owned_metadata(applied, name, annotations), "labels": helper_labels(applied.names.name, purpose)}


def with_volume_settings(applied: AppliedCluster, pod: Manifest, *, skip_containers: Collection[str] = ()) -> Manifest:
    """Apply the user's settings to a pod on a member's volume, except those that must match the member's pod."""
    return apply_settings(pod, without_member_fields(helper_settings(applied.spec)), skip_containers=skip_containers)


def volume_pod_spec(applied: AppliedCluster, member: str, node: str = "") -> Manifest:
    """Return pod spec fields with the member's claim as `data`. If `node` is "", the scheduler chooses."""
    member_spec = stateful_set(applied)["spec"]["template"]["spec"]
    return {
        **{key: member_spec[key] for key in ("imagePullSecrets", *MEMBER_POD_FIELDS) if key in member_spec},
        **({"nodeName": node} if node else _node_constraints(member_spec)),
        "terminationGracePeriodSeconds": 1,
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": applied.names.claim(member)}}],
    }


def build_cleanup_pod(
    applied: AppliedCluster, member: str, directory_ids: Sequence[str], *, node: str, image: str
) -> Manifest:
    """Build the pod that deletes old data directories. `node` is where the member's volume is mounted."""
    arguments = ["clean", applied.names.data_root, *directory_ids]
    pod = helper_pod(
        Purpose.CLEANUP,
        ",".join(directory_ids),
        metadata=helper_metadata(applied, applied.names.cleanup_pod(member), Purpose.CLEANUP),
        spec={**volume_pod_spec(applied, member, node), "restartPolicy": "OnFailure"},
        containers=[volume_agent_container(applied, CLEANUP_CONTAINER, image, arguments, SMALL_LIMITS)],
    )
    return with_volume_settings(applied, pod)


def _node_constraints(member_spec: Manifest) -> Manifest:
    """Return the node selector and node affinity of a member's pod spec."""
    constraints = {"nodeSelector": member_spec.get("nodeSelector")}
    if node_affinity := (member_spec.get("affinity") or {}).get("nodeAffinity"):
        constraints["affinity"] = {"nodeAffinity": node_affinity}
    return {key: value for key, value in constraints.items() if value}


def etcd_container(applied: AppliedCluster) -> Manifest:
    """Return the etcd container of the member template, including the changes from `spec.podTemplate`."""
    containers: Sequence[Manifest] = stateful_set(applied)["spec"]["template"]["spec"]["containers"]
    return next(container for container in containers if container["name"] == "etcd")


def volume_agent_container(
    applied: AppliedCluster, name: str, image: str, arguments: Sequence[str], limits: Manifest | None = None
) -> Manifest:
    """Build a container that runs the agent on the member's volume."""
    return agent_container(name, image, arguments, **_container_fields(etcd_container(applied), limits))


def volume_etcd_container(applied: AppliedCluster, name: str, command: Sequence[str]) -> Manifest:
    """Build a container that runs a program from the etcd image on the member's volume, with the member's limits."""
    etcd = etcd_container(applied)
    fields = _container_fields(etcd, etcd["resources"].get("limits", {}))
    return helper_container(name, etcd["image"], command, imagePullPolicy=etcd["imagePullPolicy"], **fields)


def _container_fields(etcd: Manifest, limits: Manifest | None) -> Manifest:
    return {
        "resources": volume_resources(limits),
        "securityContext": etcd["securityContext"],
        "volumeMounts": [next(mount for mount in etcd["volumeMounts"] if mount["name"] == "data")],
    }


def log_reader(applied: AppliedCluster, image: str, directory: str) -> Manifest:
    """Build a container that reports the last log entry in a data directory."""
    arguments = ["read-log", applied.names.data_directory(directory)]
    return volume_agent_container(applied, LOG_READER_CONTAINER, image, arguments)
