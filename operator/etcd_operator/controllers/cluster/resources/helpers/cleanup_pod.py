"""Builds the pod that deletes old data directories from the volume of a running member.

The etcd image has no shell, so the pod runs `agent.datadir.clean` from the operator's image.
"""

from collections.abc import Sequence

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.helpers.volume_pod import volume_agent_container, volume_pod
from etcd_operator.core.kube.names import CLEANUP_TARGETS, Manifest

CLEANUP_CONTAINER = "clean"


def build_cleanup_pod(
    desired: DesiredCluster, member: str, directory_ids: Sequence[str], *, node: str, image: str
) -> Manifest:
    """Build the pod that deletes these directories. `node` is where the member's volume is mounted."""
    command = ["datadir.clean", desired.names.data_root, *directory_ids]
    container = volume_agent_container(desired, CLEANUP_CONTAINER, image, command, {"cpu": "1", "memory": "128Mi"})
    name = desired.names.cleanup_pod(member)
    annotations = {CLEANUP_TARGETS: ",".join(directory_ids)}
    pod = volume_pod(desired, member, name=name, purpose="cleaning", annotations=annotations, node=node)
    return {**pod, "spec": {**pod["spec"], "restartPolicy": "OnFailure", "containers": [container]}}
