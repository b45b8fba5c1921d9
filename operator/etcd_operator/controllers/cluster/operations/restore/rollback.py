"""Locates the pre-restore data for a rollback, and determines whether it is readable.

Every member's data is retained, and a rollback uses the readable copy with the most up-to-date log. The logs can differ
because members stop one after another while the rest still acknowledge writes. The rollback falls back to the next copy
only if the better copy is damaged, and waits for one that is only inaccessible. The status reports a fallback, because
the next copy may lack the last writes.
"""

from collections.abc import Mapping

from etcd_operator.controllers.cluster.operations.common.helper_pods import UNKNOWN_LOG_POSITION, LogPosition
from etcd_operator.controllers.cluster.operations.restore.staging_pod import RESTORE_CONTAINER, SOURCE_CONTAINER
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import VOLUME_REPAIR_ADVICE
from etcd_operator.controllers.cluster.state.observation import NodeAvailability
from etcd_operator.controllers.cluster.state.records.volumes import old_data
from etcd_operator.core.etcd.failures import PANIC_EXIT_CODE, Failure, FailureKind, diagnose_exit
from etcd_operator.core.kube.views import ContainerState, Pod
from etcd_operator.core.problem import sentences

#: etcd failures that prove that the data is damaged.
DAMAGED_DATA_FAILURES = {FailureKind.CORRUPT, FailureKind.LOST_ENTRIES, FailureKind.BOOTSTRAP_GUARD}
#: After this many container restarts, a failure counts as persistent.
PERSISTENT_FAILURE_RESTARTS = 5


def rollback_sources(state: ClusterState) -> dict[str, str]:
    """Return the pre-restore data directories by member name, excluding those that are missing or unreadable."""
    restored, claims, names = state.applied.restored, state.observed.objects.claims, state.applied.names
    unreadable = state.applied.restore.unreadable_directories if state.applied.restore else ()
    sources = {}
    for entry in restored.retained_directories if restored else ():
        member, _, directory = entry.partition("/")
        claim, placement = claims.get(names.claim(member)), state.observed.placement_of(member)
        is_node_gone = placement.volume_node_state is NodeAvailability.GONE
        if claim is None or claim.is_terminating or is_node_gone:
            continue
        if entry not in unreadable and directory in old_data(claim.annotations):
            sources[member] = directory
    return sources


def sort_by_log_position(entries: tuple[str, ...], positions: Mapping[str, LogPosition]) -> tuple[str, ...]:
    """Sort "<member>/<directory>" entries by log position, most advanced first."""
    return tuple(
        sorted(entries, key=lambda entry: positions.get(entry.partition("/")[0], UNKNOWN_LOG_POSITION), reverse=True)
    )


def diagnose_rollback_pod(pod: Pod) -> tuple[str, bool] | None:
    """Return why etcd cannot read the old data and whether the data is damaged, or `None` if no failure is known."""
    server = pod.container(SOURCE_CONTAINER)
    if terminated := server.previous_exit:  # This container should never exit early.
        failure = diagnose_exit(terminated.message, terminated.exit_code)
        if failure.kind is FailureKind.STORAGE:
            return sentences(failure.message, VOLUME_REPAIR_ADVICE), False
        is_persistent = server.restart_count >= PERSISTENT_FAILURE_RESTARTS
        suggests_damage = failure.kind is FailureKind.STOPPED or _is_unexplained_panic(failure, terminated)
        return failure.message, failure.kind in DAMAGED_DATA_FAILURES or (is_persistent and suggests_damage)
    terminated = pod.container(RESTORE_CONTAINER).terminated
    if terminated and terminated.exit_code:
        failure = diagnose_exit(terminated.message, terminated.exit_code)
        if failure.kind in DAMAGED_DATA_FAILURES or _is_unexplained_panic(failure, terminated):
            return failure.message, True
    return None


def _is_unexplained_panic(failure: Failure, terminated: ContainerState) -> bool:
    """Whether the exit looks like that on a corrupt database page, where the stack trace displaces the cause."""
    return failure.kind is FailureKind.UNKNOWN and terminated.exit_code == PANIC_EXIT_CODE


def is_crash_looping(pod: Pod) -> bool:
    """Whether a container has restarted so often that a new pod from the current spec may do better."""
    return any(container.restart_count >= PERSISTENT_FAILURE_RESTARTS for container in pod.init_containers)
