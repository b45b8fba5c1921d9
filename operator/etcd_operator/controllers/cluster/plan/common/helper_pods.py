"""How a pod is doing that works on a member's volume, beside the member or in its place: what holds it up.

Pure. The pods are those of `resources.volume_pod`; what a member's own pod lacks is told by `trouble`.
"""

from datetime import timedelta

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import age, last_words
from etcd_operator.controllers.cluster.state.observation import AWAY
from etcd_operator.core.kube import names as n

#: How long a pod may take to mount its volumes and to get its image before a person is told where to look: why it does
#: not start stands in events alone, such as that another node still has a volume.
STARTS_WITHIN = timedelta(seconds=60)


def held_up(
    state: ClusterState, member: str, pod: n.Manifest, known: tuple[str, bool] | None = None
) -> tuple[str, bool]:
    """Why a pod on the volume of that member gets nowhere, in words, and whether another would meet the same.

    known: what the caller has found out already.
    """
    problem, final = known or _trouble(pod)
    if (place := state.observed.places.get(member)) is not None and AWAY & {place.home, place.node}:
        problem = problem or "its node does not answer"
    if not problem and not _has_begun(pod) and age(pod, state.observed.at) > STARTS_WITHIN:
        name = pod["metadata"]["name"]
        problem = f"its pod does not start yet: `kubectl describe pod {name}` tells why"
    return problem, final


def has_failed(pod: n.Manifest) -> bool:
    return bool(pod.get("status", {}).get("phase") == "Failed")


def end(status: n.Manifest) -> n.Manifest:
    """How a container ended; empty while it has not."""
    return (status.get("state") or {}).get("terminated") or {}


def statuses(pod: n.Manifest) -> list[n.Manifest]:
    """Of all its containers."""
    status = pod.get("status", {})
    return [*(status.get("initContainerStatuses") or []), *(status.get("containerStatuses") or [])]


def _has_begun(pod: n.Manifest) -> bool:
    return any({"running", "terminated"} & (each.get("state") or {}).keys() for each in statuses(pod))


def _trouble(pod: n.Manifest) -> tuple[str, bool]:
    """By its program, the kubelet or the scheduler."""
    for each in statuses(pod):
        state, before = each.get("state") or {}, each.get("lastState") or {}
        ended, waits = state.get("terminated") or {}, state.get("waiting") or {}
        if ended and ended.get("exitCode") != 0:
            return last_words(ended)
        if waits and before.get("terminated"):
            return last_words(before["terminated"])[0], False  # it is started again and again
        if waits.get("message"):
            return str(waits["message"]), False
    status = pod.get("status", {})
    for condition in status.get("conditions") or []:
        if condition["type"] == "PodScheduled" and condition["status"] == "False":
            return str(condition.get("message") or ""), False
    return (str(status.get("message") or "its pod failed") if has_failed(pod) else ""), False


def relay_of(state: ClusterState) -> n.Manifest | None:
    """Its pod, if there is one."""
    return state.observed.objects.other_pods.get(state.desired.names.relay)
