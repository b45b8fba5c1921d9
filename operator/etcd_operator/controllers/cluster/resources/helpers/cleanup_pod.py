"""The pod that deletes data kept aside from a member's volume, while the member runs.

Pure. etcd's image has no shell, so it runs the operator's own. What it does is told by `etcd_operator.agent.datadir.clean`.
"""

from collections.abc import Sequence

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.helpers.volume_pod import operators_program, volume_pod
from etcd_operator.core.kube.names import CLEANS, Manifest

CONTAINER = "clean"


def cleaning_pod(
    desired: DesiredCluster, member: str, incarnations: Sequence[str], *, node: str, image: str
) -> Manifest:
    """Delete the directories of these incarnations from the member's volume, on the node that it is mounted on."""
    command = ["datadir.clean", desired.names.data_root, *incarnations]
    container = operators_program(desired, CONTAINER, image, command, {"cpu": "1", "memory": "128Mi"})
    name = desired.names.cleaning_pod(member)
    told = {CLEANS: ",".join(incarnations)}
    pod = volume_pod(desired, member, name=name, purpose="cleaning", annotations=told, node=node)
    return {**pod, "spec": {**pod["spec"], "restartPolicy": "OnFailure", "containers": [container]}}
