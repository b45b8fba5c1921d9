"""What an etcd had before its last restore: where that is, and whether it can still be read.

Pure. Each member's data is kept, and a rollback takes that of one: of the most advanced that can be read. Who that is,
the ends of their logs tell: members stop one after the other, and those that are left may go on acknowledging writes.
That another one's is taken is told, as it may lack the last writes: only where the data itself is to blame.
"""

from collections.abc import Mapping

from etcd_operator.controllers.cluster.plan.common.log_position import UNKNOWN, End
from etcd_operator.controllers.cluster.plan.storage.retention import old_data
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Nodes
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.etcd.failures import PANIC, judge
from etcd_operator.core.kube import names as n

#: The containers of a rollback's pod in which etcd's programs read the data: one serves it, one makes a new etcd of it.
SERVES, READS = "before", "restore"
#: What etcd's last words prove of the data, and what they may come from as well: a disk that fails for a moment.
DAMAGED, DOUBTFUL = {"corrupt", "lost_entries", "fuse"}, {"storage", "stopped", "unknown"}
#: So often a container is started again before what keeps it from running counts as lasting.
RESTARTS = 5


def sources_of_rollback(state: ClusterState) -> dict[str, str]:
    """The directories with the data of before the last restore, by member, but for those that cannot be read."""
    restored, claims, names = state.desired.restored, state.observed.objects.claims, state.desired.names
    spoiled = state.desired.restore.spoiled if state.desired.restore else ()
    found = {}
    for kept in restored.kept if restored else ():
        member, _, directory = kept.partition("/")
        claim, place = claims.get(names.claim(member)), state.observed.places.get(member)
        gone = claim is None or is_terminating(claim) or (place is not None and place.home is Nodes.GONE)
        if not gone and kept not in spoiled and directory in old_data(annotations(claim)):
            found[member] = directory
    return found


def by_last_entry(kept: tuple[str, ...], ends: Mapping[str, End]) -> tuple[str, ...]:
    """What is kept, the most advanced first."""
    return tuple(sorted(kept, key=lambda each: ends.get(each.partition("/")[0], UNKNOWN), reverse=True))


def reading_trouble(pod: n.Manifest) -> tuple[str, bool] | None:
    """What keeps etcd's programs from reading the data of before, and whether the data is to blame."""
    found = {each["name"]: each for each in pod.get("status", {}).get("initContainerStatuses") or []}
    serving, reading = found.get(SERVES, {}), found.get(READS, {})
    if ended := (serving.get("lastState") or {}).get("terminated"):  # it is to run until the pod ends
        failure = judge(str(ended.get("message") or ""), ended.get("exitCode"))
        lasts = serving.get("restartCount", 0) >= RESTARTS
        return failure.sentence, failure.kind in DAMAGED or (lasts and failure.kind in DOUBTFUL)
    ended = (reading.get("state") or {}).get("terminated") or {}
    if ended.get("exitCode"):
        failure = judge(str(ended.get("message") or ""), ended["exitCode"])
        if failure.kind in DAMAGED or ended["exitCode"] == PANIC:
            return failure.sentence, True
    return None


def goes_on_failing(pod: n.Manifest) -> bool:
    """Whether a container was started again so often that another pod may do better, made as the spec has it now."""
    statuses = pod.get("status", {}).get("initContainerStatuses") or []
    return any(each.get("restartCount", 0) >= RESTARTS for each in statuses)
