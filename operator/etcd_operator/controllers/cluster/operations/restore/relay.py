"""Manages the relay pod, which serves a backup from its volume to the staging pods.

A restore uses a relay only if the backup is stored on a PersistentVolume. The staging pods download the backup and
write its data to the members' volumes (see `staging`). The relay only reads, so it can be force-deleted at any time.
The staging pods then retry.
"""

from datetime import datetime, timedelta

from etcd_operator.api.store import BackupLocation
from etcd_operator.controllers.cluster.operations.common.helper_pods import diagnose_helper_pod, find_relay_pod
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete, Step
from etcd_operator.controllers.cluster.operations.restore.relay_pod import RELAY_CONTAINER, relay_access, relay_pod
from etcd_operator.controllers.cluster.operations.restore.volumes import StagingVolume, next_retry_time, staging_volumes
from etcd_operator.controllers.cluster.resources.records import PendingRestore
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import is_serving
from etcd_operator.core.backup.store_access import StoreAccess, store_access
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.status import has_failed
from etcd_operator.core.kube.views import Pod

#: How long the relay's node may be unreachable. The relay has the members' tolerations, so it may never be evicted.
RELAY_NODE_TIMEOUT = timedelta(seconds=60)


def backup_access(state: ClusterState, location: BackupLocation) -> StoreAccess | None:
    """Return how staging pods reach the backup, or `None` if it is on a volume and the relay is not ready."""
    if location.store.volume is None:
        return store_access(location.store, location.stored_name)
    pod = find_relay_pod(state)
    if pod is None or not is_serving(pod, RELAY_CONTAINER) or pod.is_terminating:
        return None
    return relay_access(state.applied, pod.raw, location.stored_name)


def create_relay(state: ClusterState, restore: PendingRestore, location: BackupLocation) -> tuple[Step, ...]:
    """Return the step that creates the relay pod, unless it exists."""
    if find_relay_pod(state) is not None:
        return ()
    pod = relay_pod(state.applied, location, image=state.observed.agent_image, directory_id=restore.directory_id)
    reason = "Starting the relay pod, which serves the backup from its volume to all members."
    return (Apply.of(pod, reason),)


def clean_up_relay(state: ClusterState) -> tuple[Step, ...]:
    """Return the step that deletes the relay pod if it is unusable or no longer needed."""
    pod = find_relay_pod(state)
    reason = _deletion_reason(state, pod) if pod else None
    if pod is None or not reason or pod.metadata.get("deletionGracePeriodSeconds") == 0:
        return ()
    return (Delete.of(pod, reason, grace_seconds=0, is_silent=True),)


def _deletion_reason(state: ClusterState, pod: Pod) -> str | None:
    """Return why the relay must be deleted, or `None` to keep it.

    The relay is also deleted while failed staging pods wait for their retry. That frees the volume for backups, and
    the next relay gets fresh certificates.
    """
    restore = state.applied.restore
    if restore is None or restore.phase != "Staging" or task_of(pod, Purpose.RELAY) != restore.directory_id:
        return "The relay is no longer needed."
    ended = pod.is_finished  # After an eviction or a node shutdown.
    if pod.is_terminating or (ended and state.observed.at >= next_retry_time(pod, restore, state.observed.at)):
        return "The relay has stopped and will be recreated."
    if _is_node_unreachable(pod, state.observed.at):
        return f"Node {pod.node} is unreachable."
    needed = any(_needs_download(state, volume) for volume in staging_volumes(state, restore))
    return None if needed else "The relay is not needed, because no member has to download the backup now."


def _is_node_unreachable(pod: Pod, now: datetime) -> bool:
    """Whether the relay's node is lost. The pod then turns unready, but its container's status does not change."""
    since = pod.condition("Ready").changed_at
    is_lost = pod.container(RELAY_CONTAINER).ready and not is_serving(pod, RELAY_CONTAINER)
    return is_lost and since is not None and now - pod.plausible_time(since, now) > RELAY_NODE_TIMEOUT


def _needs_download(state: ClusterState, volume: StagingVolume) -> bool:
    if volume.pod is None:
        return not state.observed.cluster.spec.paused
    return not (volume.done or volume.backup or has_failed(volume.pod))


def describe_relay_problem(state: ClusterState) -> str | None:
    """Return why the relay cannot read the backup volume, or `None` if no problem is known."""
    pod = find_relay_pod(state)
    if pod is None or is_serving(pod, RELAY_CONTAINER):
        return None
    problem = diagnose_helper_pod(state, "", pod)
    return problem and f"Pod {pod.name} cannot read the backup's volume. {problem}"
