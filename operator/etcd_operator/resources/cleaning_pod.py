"""The pod that deletes data kept aside from a member's volume, while the member runs.

Pure. etcd's image has no shell, so it runs the operator's own. What it does is told by `etcd_operator.agent.clean`.
"""

from collections.abc import Sequence

from etcd_operator.resources.blueprint import Blueprint
from etcd_operator.resources.names import CLEANS, Manifest
from etcd_operator.resources.volume_pod import operators_program, volume_pod

CONTAINER = "clean"


def cleaning_pod(blueprint: Blueprint, member: str, incarnations: Sequence[str], *, node: str, image: str) -> Manifest:
    """Delete the directories of these incarnations from the member's volume, on the node that it is mounted on."""
    command = ["clean", blueprint.names.data_root, *incarnations]
    container = operators_program(blueprint, CONTAINER, image, command, {"cpu": "1", "memory": "128Mi"})
    name = blueprint.names.cleaning_pod(member)
    told = {CLEANS: ",".join(incarnations)}
    pod = volume_pod(blueprint, member, name=name, purpose="cleaning", annotations=told, node=node)
    return {**pod, "spec": {**pod["spec"], "restartPolicy": "OnFailure", "containers": [container]}}
