"""The observed state of an UnmanagedEtcd, and the timeline that its data belongs to.

A reinstall or a manual restore can keep the etcd cluster ID, which follows from the peer URLs and a token. As for an
EtcdCluster, evidence of other data starts a timeline. Without evidence, the timeline continues.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.api.cluster.status import HelpersStatus
from etcd_operator.api.unmanaged import UnmanagedEtcd
from etcd_operator.core.backup.restore_history import TimelineStart, timeline_starts
from etcd_operator.core.helper.monitor import EtcdFacts, MonitorReport
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.views import Pod, Workload
from etcd_operator.core.kube.warning_events import WarningEvent


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """The objects that one reconcile read.

    Attributes:
        agent: None if the operator cannot determine the image of helper pods.
        pod, warnings: The monitor's newest pod, and its Warning events if it has not started.
        report: The latest finished check of the present spec, or None if no pod has one.
        silent_seconds: For how long there has been no such report.
        backup_revision: The highest revision of the present timeline's EtcdBackups from before that check, or 0.
        has_diverged: The recorder has found another history on that timeline before that check.
        backup_timelines: Until the status has a timeline, those in the history of the newest EtcdBackup.
        has_namesake: An EtcdCluster has the same name.
    """

    etcd: UnmanagedEtcd
    at: datetime
    agent: HelpersStatus | None = None
    operator_namespace: str = ""
    deployment: Workload | None = None
    pod: Pod | None = None
    warnings: tuple[WarningEvent, ...] = ()
    report: MonitorReport | None = None
    silent_seconds: float = 0.0
    backup_revision: int = 0
    has_diverged: bool = False
    backup_timelines: tuple[TimelineStart, ...] = ()
    has_namesake: bool = False


def find_new_timeline(observed: Observation, facts: EtcdFacts) -> tuple[TimelineStart, str] | None:
    """Return the timeline that starts now, and the cause, which is "" for the first. Return None if none starts."""
    metadata, earlier = observed.etcd.metadata, timeline_starts(observed.etcd.status.internal.timelines)
    cause = _describe_other_data(observed, facts) if earlier else ""
    if earlier and not cause:
        return None
    # An object that is deleted and applied again gets the same ID, and so continues its timeline.
    timeline_id = digest({"name": [metadata.namespace, metadata.name], "data": [facts.cluster_id, facts.data_id]})
    if not earlier and (resumed := _find_successor(observed.backup_timelines, timeline_id, facts)):
        return resumed, ""
    if earlier and (not _has_other_identity(observed, facts) or timeline_id in (item.timeline_id for item in earlier)):
        # A restore can rewind this object too. The time keeps a second restore from getting the same ID.
        timeline_id = digest({"at": observed.at.isoformat(), "after": earlier[-1].timeline_id})
    time = max((observed.at, *(start.time + timedelta(seconds=1) for start in earlier)))
    return TimelineStart(timeline_id=timeline_id, cluster_id=facts.cluster_id, time=time), cause


def _find_successor(starts: Sequence[TimelineStart], timeline_id: str, facts: EtcdFacts) -> TimelineStart | None:
    """Return the last timeline of this etcd cluster if a restore with the same identity has ended `timeline_id`."""
    own = [start for start in starts if start.cluster_id == facts.cluster_id]
    return own[-1] if any(start.timeline_id == timeline_id for start in own[:-1]) else None


def _has_other_identity(observed: Observation, facts: EtcdFacts) -> bool:
    status = observed.etcd.status
    return facts.cluster_id != status.cluster_id or facts.data_id not in ("", status.internal.data_id)


def _describe_other_data(observed: Observation, facts: EtcdFacts) -> str:
    status = observed.etcd.status
    if facts.cluster_id != status.cluster_id:
        return f"etcd has the new cluster ID {facts.cluster_id}, as after a restore."
    if facts.data_id and status.internal.data_id not in (None, facts.data_id):
        return "The namespace kube-system in etcd has a new UID, as after a reinstall."
    if facts.revision < observed.backup_revision:
        return f"etcd is behind revision {observed.backup_revision} of a backup."
    if observed.has_diverged:
        return "etcd no longer has the last write that continuous backup has stored."
    return ""
