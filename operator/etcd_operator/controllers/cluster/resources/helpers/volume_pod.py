"""Common parts of the helper pods that work on a member's volume, as the member's user and on its node.

No Service or disruption budget selects these pods.
"""

from collections.abc import Mapping, Sequence

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owned_metadata
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.core.kube.names import Manifest, helper_labels

LOG_READER_CONTAINER = "look"
#: The fields of a member's pod that let a helper run on the same node and write to the volume.
_INHERITED_POD_FIELDS = (
    "imagePullSecrets",
    "priorityClassName",
    "runtimeClassName",
    "securityContext",
    "serviceAccountName",
    "tolerations",
)


def volume_pod(
    desired: DesiredCluster, member: str, *, name: str, purpose: str, annotations: Mapping[str, str], node: str
) -> Manifest:
    """Build a pod without containers, with the member's claim as `data`. If `node` is "", the scheduler chooses."""
    member_spec = stateful_set(desired)["spec"]["template"]["spec"]
    metadata = owned_metadata(desired, name, annotations)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {**metadata, "labels": helper_labels(desired.names.name, purpose)},
        "spec": {
            **{key: member_spec[key] for key in _INHERITED_POD_FIELDS if key in member_spec},
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": 1,
            **({"nodeName": node} if node else _node_constraints(member_spec)),
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": desired.names.claim(member)}}],
        },
    }


def _node_constraints(member_spec: Manifest) -> Manifest:
    """Return the node selector and node affinity of a member's pod spec."""
    constraints = {"nodeSelector": member_spec.get("nodeSelector")}
    if node_affinity := (member_spec.get("affinity") or {}).get("nodeAffinity"):
        constraints["affinity"] = {"nodeAffinity": node_affinity}
    return {key: value for key, value in constraints.items() if value}


def etcd_container(desired: DesiredCluster) -> Manifest:
    """Return the etcd container of the member template, including the user's overlay."""
    containers: Sequence[Manifest] = stateful_set(desired)["spec"]["template"]["spec"]["containers"]
    return next(container for container in containers if container["name"] == "etcd")


def volume_agent_container(
    desired: DesiredCluster, name: str, image: str, command: Sequence[str], limits: Mapping[str, str]
) -> Manifest:
    """Build a container on the member's volume. `command` is a module of `etcd_operator.agent` and its arguments."""
    module, *arguments = command
    return {
        "name": name,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python3", "-m", f"etcd_operator.agent.{module}", *arguments],
        "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": dict(limits)},
        "securityContext": etcd_container(desired)["securityContext"],
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [data_mount(desired)],
    }


def log_reader(desired: DesiredCluster, image: str, directory: str) -> Manifest:
    """Build a container that reports the last log entry in a data directory."""
    command = ["datadir.last_entry", desired.names.data_directory(directory)]
    return volume_agent_container(desired, LOG_READER_CONTAINER, image, command, {"cpu": "2", "memory": "256Mi"})


def data_mount(desired: DesiredCluster) -> Manifest:
    """Return the etcd container's mount of the data volume."""
    mounts: Sequence[Manifest] = etcd_container(desired)["volumeMounts"]
    return next(mount for mount in mounts if mount["name"] == "data")
