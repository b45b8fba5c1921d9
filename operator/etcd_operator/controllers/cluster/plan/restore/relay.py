"""The relay of a restore whose backup lies on a volume: when it is made, when it goes, and what holds it up.

Pure. It only reads, so it may go at any moment, without a word from its kubelet: who was reading from it tries again.
"""

from datetime import datetime, timedelta

from etcd_operator.api import BackupLocation
from etcd_operator.controllers.cluster.plan.common.helper_pods import has_failed, held_up, relay_of, statuses
from etcd_operator.controllers.cluster.plan.common.steps import Apply, Delete, Step
from etcd_operator.controllers.cluster.plan.restore.request import Fill, fill_of, retries_at
from etcd_operator.controllers.cluster.resources.helpers.relay_pod import relay_access, relay_pod
from etcd_operator.controllers.cluster.resources.restore_records import Restore
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import ready_changed
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.backup.store_access import StoreAccess, store_access
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.views import is_ready

#: How long its node may be away. Kubernetes would never evict it where members, whose tolerations it has, are to stay.
SILENT = timedelta(seconds=60)


def access_to(state: ClusterState, location: BackupLocation) -> StoreAccess | None:
    """How pods on the members' nodes reach a backup; `None` while it is on a volume and no relay is ready."""
    if location.store.volume is None:
        return store_access(location.store, location.name)
    pod = relay_of(state)
    if pod is None or not is_ready(pod) or is_terminating(pod):
        return None
    return relay_access(state.desired, pod, location.name)


def make_relay(state: ClusterState, restore: Restore, location: BackupLocation) -> tuple[Step, ...]:
    """The step that makes it, unless it is on its way."""
    if relay_of(state) is not None:
        return ()
    pod = relay_pod(state.desired, location, image=state.observed.agent_image, incarnation=restore.incarnation)
    reason = "the backup is read from its volume, for members on all nodes"
    return (Apply(manifest=with_hash(pod), absent=True, reason=reason),)


def take_away_relay(state: ClusterState) -> tuple[Step, ...]:
    """The step that ends it, where it is of no more use."""
    pod = relay_of(state)
    reason = _why_it_goes(state, pod) if pod else ""
    if pod is None or not reason or pod["metadata"].get("deletionGracePeriodSeconds") == 0:
        return ()
    return (Delete.of("Pod", pod, reason, grace=0),)


def _why_it_goes(state: ClusterState, pod: n.Manifest) -> str:
    """Also between two tries: the volume is free for backups meanwhile, and the next relay has fresh certificates."""
    restore = state.desired.restore
    if restore is None or restore.state != "Filling" or annotations(pod).get(n.RELAYS) != restore.incarnation:
        return "its backup is not read any more"
    ended = pod.get("status", {}).get("phase") in ("Failed", "Succeeded")  # evicted, or its node was shut down
    if is_terminating(pod) or (ended and state.observed.at >= retries_at(pod, restore)):
        return "it was ended, and another one takes its place"
    if _fell_silent(pod, state.observed.at):
        return f"its node {pod['spec'].get('nodeName')} does not answer"
    needed = any(_is_to_read(state, fill_of(state, restore, member)) for member in restore.members)
    return "" if needed else "nobody reads the backup just now"


def _fell_silent(pod: n.Manifest, now: datetime) -> bool:
    """It has no readiness probe: once started, only the loss of its node makes it unready."""
    since, started = ready_changed(pod), any(each.get("started") for each in statuses(pod))
    return started and not is_ready(pod) and since is not None and now - since > SILENT


def _is_to_read(state: ClusterState, fill: Fill) -> bool:
    if fill.pod is None:
        return not state.observed.cluster.spec.paused
    return not (fill.done or fill.facts or has_failed(fill.pod))


def relay_trouble(state: ClusterState) -> str:
    """Why the backup cannot be read from its volume, in words; empty where nothing is known against it."""
    pod = relay_of(state)
    if pod is None or is_ready(pod):
        return ""
    problem = held_up(state, "", pod)[0].rpartition("nodes are available: ")[2]  # so that the cause fits a column
    return problem and f"the backup's volume: {problem} (pod {pod['metadata']['name']})"
