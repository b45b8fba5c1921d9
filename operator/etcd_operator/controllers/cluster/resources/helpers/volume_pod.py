"""Pods that work on a member's volume beside the member: as the same user, on the node that it is mounted on.

Pure. No Service and no disruption budget selects them.
"""

from collections.abc import Mapping, Sequence

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, owned_metadata
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.core.kube.names import Manifest, helper_labels

#: The container that tells where a member's log ends.
LOOK = "look"
#: What of a member's pod decides whether a pod may run on its node and write to its volume.
_AS_THE_MEMBER = (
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
    """A pod without containers yet, with the member's volume as `data`; without `node` the scheduler finds one."""
    of_member = stateful_set(desired)["spec"]["template"]["spec"]
    metadata = owned_metadata(desired, name, annotations)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {**metadata, "labels": helper_labels(desired.names.name, purpose)},
        "spec": {
            **{key: of_member[key] for key in _AS_THE_MEMBER if key in of_member},
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": 1,
            **({"nodeName": node} if node else _where(of_member)),
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": desired.names.claim(member)}}],
        },
    }


def _where(of_member: Manifest) -> Manifest:
    """The nodes that the user has for members."""
    found = {"nodeSelector": of_member.get("nodeSelector")}
    if among := (of_member.get("affinity") or {}).get("nodeAffinity"):
        found["affinity"] = {"nodeAffinity": among}
    return {key: value for key, value in found.items() if value}


def etcd_container(desired: DesiredCluster) -> Manifest:
    """The member's own container, what the user laid over it included."""
    containers: Sequence[Manifest] = stateful_set(desired)["spec"]["template"]["spec"]["containers"]
    return next(container for container in containers if container["name"] == "etcd")


def operators_program(
    desired: DesiredCluster, name: str, image: str, command: Sequence[str], limits: Mapping[str, str]
) -> Manifest:
    """A container that runs a module of `etcd_operator.agent`, with its arguments, on the member's volume."""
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
    """A container that tells where the log ends that a member has in that directory."""
    command = ["datadir.last_entry", desired.names.data_directory(directory)]
    return operators_program(desired, LOOK, image, command, {"cpu": "2", "memory": "256Mi"})


def data_mount(desired: DesiredCluster) -> Manifest:
    """Where the member's own container has the volume."""
    mounts: Sequence[Manifest] = etcd_container(desired)["volumeMounts"]
    return next(mount for mount in mounts if mount["name"] == "data")
