"""Runs the recorder of a schedule, starts the extra bases that it needs, and explains why it does not record."""

from dataclasses import replace
from datetime import datetime, timedelta
from enum import Enum, auto
from itertools import pairwise, takewhile

from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.controllers.schedule.plan.catalog import find_pause
from etcd_operator.controllers.schedule.plan.runs import Run
from etcd_operator.controllers.schedule.plan.store_check import checked_catalog
from etcd_operator.controllers.schedule.resources import (
    destination_digest,
    recorder_deployment,
    recorder_name,
    recorder_policy,
    recorder_policy_name,
)
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, without
from etcd_operator.controllers.schedule.state.recording import (
    current_span,
    is_recording_restorable,
    outdated_base,
    precedes_step_back,
    reaches,
    recovery_windows,
    seconds_until_late,
    should_record,
)
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.helper.deployment import is_up_to_date
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.helper.settings import rejection_advice
from etcd_operator.core.helper.status import describe_start_problem
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import DIVERGED_TIMELINE, HELPER_FOR, SETTINGS_DIGEST
from etcd_operator.core.kube.pod_setup import describe_setup, setup_time
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS, Problem, sentences
from etcd_operator.core.steps import Apply, ApplyPolicy, Delete, MergePatch, Step
from etcd_operator.core.store.clocks import MAX_NODE_SKEW_MS
from etcd_operator.core.store.restore_history import (
    cluster_id_entries,
    forks,
    former_cluster_ids,
    request_entries,
    with_site,
)
from etcd_operator.core.store.segments import Span, timeline_id_in, to_milliseconds

#: At 8,000 to 30,000 revisions per second, a replay of this many takes up to two minutes.
MAX_REPLAY_REVISIONS = 1_000_000
#: A new cluster gets another base when its revision has grown by this factor.
MAX_REVISION_GROWTH = 10
#: The least time between an extra base and the previous one, and after a backup that failed.
EXTRA_BASE_INTERVAL, FAILED_BASE_INTERVAL = timedelta(minutes=1), timedelta(minutes=5)
MAX_BASE_DOUBLINGS = 8
#: Beyond `PROMPT_EXTRA_BASES` in this period, each extra base quadruples the interval, up to the maximum.
REPEATED_BASE_PERIOD, MAX_EXTRA_BASE_INTERVAL = timedelta(hours=12), timedelta(hours=1)
#: On a busy cluster, one round of maintenance can leave several gaps.
PROMPT_EXTRA_BASES = 6
#: After this many failures, the backup before an upgrade is retried only every `MAX_EXTRA_BASE_INTERVAL`.
PROMPT_UPGRADE_ATTEMPTS = 3
#: How long a new pod or a new timeline may take to be recorded before the schedule is Degraded.
START_GRACE_PERIOD = timedelta(minutes=1)
#: The same for a recorder that is late. With the default interval, it is then a minute behind.
LATE_GRACE_SECONDS = 45.0
#: How often the recorder is asked for its report while it is current, while it starts, and during a problem.
STEADY_POLL_SECONDS, STARTUP_POLL_SECONDS, BLOCKED_POLL_SECONDS = 20.0, 2.0, 10.0


class _Obstacle(Enum):
    """Why the recorder cannot be created."""

    NAME_CONFLICT = auto()
    UNKNOWN_IMAGE = auto()
    UNSHARED_CLAIM = auto()


def plan_recorder(observed: Observation) -> tuple[Step, ...]:
    """Create, update or delete the recorder. A foreign Deployment with its name is left alone."""
    recorder, schedule, live = observed.recorder, observed.schedule, observed.recorder.deployment
    if steps := stop_unwanted_recorder(observed):
        return steps
    if (live and live.is_terminating) or not should_record(observed):
        return ()
    if observed.cluster.bootstrap is None or _find_obstacle(observed):
        return ()
    entries = cluster_id_entries(observed.cluster.restore_history)
    history = with_site(entries, recorder.site, observed.known_cluster.timeline_id)
    deployment = recorder_deployment(schedule, observed.cluster, recorder.image, history)
    policy = recorder_policy(schedule, observed.cluster, recorder.operator_namespace)
    settings = digest({"deployment": deployment, "policy": policy})
    if is_up_to_date(live, settings):
        return ()
    deployment["metadata"]["annotations"][SETTINGS_DIGEST] = settings
    return ApplyPolicy(manifest=policy) if policy else _delete_policy(observed), Apply(manifest=deployment)


def report_divergence(observed: Observation) -> tuple[Step, ...]:
    """Tell the cluster that the recorder has found another history. Its controller then starts a new timeline."""
    report = observed.recorder.report
    if report is None or not observed.timeline_id or timeline_id_in(report.diverged_timeline) != observed.timeline_id:
        return ()
    body = {"metadata": {"annotations": {DIVERGED_TIMELINE: observed.timeline_id}}}
    reference = observed.schedule.spec.cluster_ref
    return (MergePatch(kind=reference.kind, name=reference.name, body=body),)


def stop_unwanted_recorder(observed: Observation) -> tuple[Step, ...]:
    """Delete a recorder that should not run, or that has another store or other recipients.

    A rollout would keep its pod until a new one is ready. That pod could store plain text indefinitely.
    """
    live = observed.recorder.deployment
    if live is None or live.is_terminating or _has_name_conflict(observed):
        return ()
    has_destination = live.template.annotations.get(SETTINGS_DIGEST) == destination_digest(observed.schedule)
    if should_record(observed) and has_destination:
        return ()
    return _delete_policy(observed), Delete(kind="Deployment", name=live.name, uid=live.uid)


def _delete_policy(observed: Observation) -> Step:
    return Delete(kind="NetworkPolicy", name=recorder_policy_name(observed.schedule), is_optional=True)


def _has_name_conflict(observed: Observation) -> bool:
    live, schedule = observed.recorder.deployment, observed.schedule
    if live is None:
        return False
    if not live.owners:  # Velero drops the owners. Such a recorder must not keep recording the original's timeline.
        return live.annotations.get(HELPER_FOR) != f"{schedule.kind}/{schedule.metadata.name}"
    return all(owner.get("uid") != schedule.metadata.uid for owner in live.owners)


def _find_obstacle(observed: Observation) -> _Obstacle | None:
    recorder = observed.recorder
    if _has_name_conflict(observed):
        return _Obstacle.NAME_CONFLICT
    if not recorder.image:
        return _Obstacle.UNKNOWN_IMAGE
    is_claim_shared = recorder.claim is not None and "ReadWriteMany" in recorder.claim.spec.get("accessModes", ())
    if observed.schedule.spec.store.volume and not is_claim_shared:
        return _Obstacle.UNSHARED_CLAIM
    return None


def _describe_obstacle(schedule: EtcdBackupSchedule, obstacle: _Obstacle) -> str:
    match obstacle:
        case _Obstacle.NAME_CONFLICT:
            return f"Deployment {recorder_name(schedule)} belongs to something else. Delete it."
        case _Obstacle.UNKNOWN_IMAGE:
            return "The operator cannot determine the image for helper pods. Set AGENT_IMAGE in its Deployment."
        case _Obstacle.UNSHARED_CLAIM:
            volume = schedule.spec.store.volume
            assert volume is not None
            return (
                f"The recorder and the backups use PersistentVolumeClaim {volume.claim_name} at the same time. Use a"
                " PVC with the access mode ReadWriteMany, or an object store."
            )


def find_extra_base(observed: Observation) -> Run | None:
    """Return a backup if the recording has no sufficient base, the last one is lost, or a restore has ended.

    The same applies before an upgrade, and once the user has corrected the settings that made the last backup fail.
    """
    replaced = tuple(backup for backup in observed.misconfigured_backups if backup.running and not backup.terminating)
    if any(not _is_of_earlier_data(observed, item) for item in without(observed.running_backups, replaced)):
        return None
    if not _needs_base(observed):
        return None
    not_before = next_base_time(observed)
    is_due = not_before is None or not_before <= observed.at
    return Run(scheduled_at=observed.at, replaces=replaced, is_extra=True) if is_due else None


def _is_of_earlier_data(observed: Observation, backup: BackupRecord) -> bool:
    """A backup that failed in the outage, or still retries, must not leave the restored data without a base."""
    recorded_at = observed.cluster.bootstrap.recorded_at if observed.cluster.bootstrap else None
    return recorded_at is not None and backup.created_at < recorded_at <= observed.at


def _needs_base(observed: Observation) -> bool:
    return _is_awaited_by_upgrade(observed) or _lacks_base(observed)


def _lacks_base(observed: Observation) -> bool:
    if _has_unstored_history(observed) or _has_unstored_choice(observed):
        return True
    can_run = not observed.is_suspended and observed.cluster.exists
    if can_run and any(backup in observed.misconfigured_backups for backup in observed.backups[-1:]):
        return True
    if span := current_span(observed):
        has_base = any(_is_sufficient(observed, backup, span) for backup in observed.base_backups)
        return not has_base or outdated_base(observed) is not None
    return can_run and any(backup.is_missing or backup.is_damaged for backup in observed.backups[-1:])


def _is_awaited_by_upgrade(observed: Observation) -> bool:
    attempts = _upgrade_attempts(observed)
    return attempts is not None and not any(backup.good for backup in attempts)


def _upgrade_attempts(observed: Observation) -> list[BackupRecord] | None:
    """Return the backups since an upgrade requested one, or None if there is no request that can be served."""
    cluster = observed.cluster.managed
    since = cluster.status.internal.backup_requested_at if cluster else None
    if since is None or observed.is_suspended or not observed.cluster.is_available:
        return None
    return [backup for backup in observed.backups if backup.created_at >= since and not backup.terminating]


def _has_unstored_history(observed: Observation) -> bool:
    """Whether an EtcdRestore has ended, or a copy of the volumes has started a timeline.

    Only a backup takes that to the store. Until then, disaster recovery can return earlier data or has to ask,
    and lets a failed restore from Git run after all.
    """
    history = observed.cluster.restore_history
    if observed.is_suspended or not observed.cluster.is_available:
        return False
    completed = [backup for backup in observed.backups if backup.completed]
    has_own_timeline_id = observed.timeline_id != observed.cluster.cluster_id
    # A first base backup from before the recorder's start would need another one after it.
    awaits_recorder = should_record(observed) and not observed.backups
    if (
        has_own_timeline_id
        and not awaits_recorder
        and all(backup.timeline_id != observed.timeline_id for backup in completed)
    ):
        return True
    requests = set(request_entries(history)).difference(*(backup.contents.history for backup in completed))
    return bool(requests) and not _may_share_store_with_original(observed)


def _has_unstored_choice(observed: Observation) -> bool:
    """Whether the user has chosen between the store's candidates, and no backup has recorded that choice."""
    if observed.is_suspended or not observed.cluster.is_available:
        return False
    has_backup = any(backup.completed and backup.timeline_id == observed.timeline_id for backup in observed.backups)
    pause = find_pause(observed)
    return not has_backup and bool(pause) and pause.is_unconfirmed


def _may_share_store_with_original(observed: Observation) -> bool:
    """Whether a first backup could add the history of a short-lived copy to the store of its original.

    That would pause the original's retention, and make its disaster recovery ask for a choice.
    """
    if observed.backups:
        return False
    cluster, catalog = observed.known_cluster, checked_catalog(observed)
    own_ids = {cluster.timeline_id, *former_cluster_ids(cluster.history)}
    if catalog and all(head.cluster_id in own_ids for head in catalog.histories or ()):
        return False
    own_forks = forks(cluster.history)
    return len(own_forks) <= 1 and not any(fork.is_import or fork.parent in own_ids for fork in own_forks)


def next_base_time(observed: Observation) -> datetime | None:
    """Return the earliest time for an extra base, or None if none is needed or nothing delays it."""
    last = observed.backups[-1] if observed.backups else None
    if last is None or not _needs_base(observed):
        return None
    if _is_of_earlier_data(observed, last) or last in observed.misconfigured_backups:
        return None
    if not last.good:
        # Retention keeps a backup that is stored but corrupt or unverified. Repeating it would fill the store.
        unusable = takewhile(lambda item: not item.good, observed.backups[::-1])
        stored_in_vain = sum(backup.completed for backup in unusable)
        interval = FAILED_BASE_INTERVAL * (1 << min(stored_in_vain, MAX_BASE_DOUBLINGS))
        if len(_upgrade_attempts(observed) or ()) >= PROMPT_UPGRADE_ATTEMPTS and not _lacks_base(observed):
            interval = max(interval, MAX_EXTRA_BASE_INTERVAL)
        return last.created_at + interval
    if not last.is_extra or last.timeline_id != observed.timeline_id:
        return None
    return last.created_at + _extra_base_interval(observed)


def _extra_base_interval(observed: Observation) -> timedelta:
    """Slow down if gaps or changes of users keep coming, because each needs a base of its own.

    The bases for changed users or for many revisions must not delay the base after a gap, without which no later write
    can be restored.
    """
    bases = [backup for backup in observed.base_backups if backup.timeline_id == observed.timeline_id]
    if not is_recording_restorable(observed):
        bases[1:] = [later for earlier, later in pairwise(bases) if _may_follow_gap(earlier, later)]
    count = sum(backup.is_extra and observed.at - backup.created_at < REPEATED_BASE_PERIOD for backup in bases)
    excess = min(max(count - PROMPT_EXTRA_BASES, 0), MAX_BASE_DOUBLINGS)
    return min(EXTRA_BASE_INTERVAL * (1 << 2 * excess), MAX_EXTRA_BASE_INTERVAL)


def _may_follow_gap(earlier: BackupRecord, later: BackupRecord) -> bool:
    return later.auth_version == earlier.auth_version and later.revision < earlier.revision + MAX_REPLAY_REVISIONS


def _is_sufficient(observed: Observation, backup: BackupRecord, span: Span) -> bool:
    """Whether a short replay from this backup reaches the present, and needs only the present keys."""
    # Retention and `latest` notice lost data by comparing backups. The data of a new cluster must soon be in one.
    is_recent = span.last_revision < min(MAX_REVISION_GROWTH * backup.revision, backup.revision + MAX_REPLAY_REVISIONS)
    has_present_keys = set(backup.recipients) == set(observed.schedule.spec.recipients)
    is_usable = is_recent and has_present_keys and reaches(observed, backup, span)
    return is_usable and not precedes_step_back(observed, backup)


def find_recording_problem(observed: Observation) -> Problem | None:
    """Return why the latest writes cannot be restored, or None if they can be, or need not be."""
    if not observed.schedule.spec.continuous.enabled or observed.is_suspended or not observed.cluster.exists:
        return None
    if not should_record(observed):
        return _waiting(f"Waiting for {observed.schedule.spec.cluster_ref} to serve clients.")
    if span := current_span(observed):
        problem = _describe_skew(observed, span) or _describe_missing_base(observed)
    else:
        problem = _describe_recorder(observed)
    return problem and replace(problem, message=sentences(problem.message, describe_last_window(observed)))


def _describe_skew(observed: Observation, idle: Span) -> Problem | None:
    """A clock that was already wrong when the recorder started shows only in a comparison with another node."""
    report = observed.recorder.report
    assert report is not None, "the recorder must be current"
    skew_ms = idle.until_ms + report.lag_seconds * 1000 - to_milliseconds(observed.at)
    if abs(skew_ms) <= MAX_NODE_SKEW_MS:
        return None
    message = (
        f"The recorder's clock differs from the operator's by {skew_ms / 1000:+.0f} s, so recorded times may be wrong. "
        "Restore by revision, and check the time synchronization of both nodes."
    )
    return replace(not_recording(""), message=message)


def _describe_missing_base(observed: Observation) -> Problem | None:
    if any(window.end is None for window in recovery_windows(observed)):
        return None
    if is_recording_restorable(observed):
        return _waiting("Waiting for the recorder to store its next segment.")
    not_before = None if observed.running_backups else next_base_time(observed)
    if not_before and not_before > observed.at and _extra_base_interval(observed) > EXTRA_BASE_INTERVAL:
        metadata, cluster = observed.schedule.metadata, observed.schedule.spec.cluster_ref.name
        message = (
            "The latest writes cannot be restored, because continuous backup has had repeated gaps. "
            f"The next base backup starts at {not_before:%Y-%m-%d %H:%M} UTC. To take it now, run "
            f"`kubectl etcd backup -n {metadata.namespace} {cluster} --schedule {metadata.name}`."
        )
        return replace(not_recording(""), message=message)
    return _waiting("Continuous backup is waiting for a base backup.")


def describe_last_window(observed: Observation) -> str:
    """State the recovery window of the cluster's present data. Return "" if it has none."""
    windows = [window for window in recovery_windows(observed) if window.cluster_id == observed.timeline_id]
    if not windows or not should_record(observed):
        return ""
    start, end = windows[-1].start, windows[-1].end
    return f"The recovery window is from {timestamp(start)} until {timestamp(end) if end else 'now'}."


def next_report_seconds(observed: Observation) -> float:
    """Return when to ask the recorder again, so that the status closes the window soon after the recording stops."""
    if current_span(observed) is None:
        return STEADY_POLL_SECONDS
    return min(seconds_until_late(observed) + STARTUP_POLL_SECONDS, STEADY_POLL_SECONDS)


def _describe_recorder(observed: Observation) -> Problem:
    recorder, name = observed.recorder, recorder_name(observed.schedule)
    pod, report = recorder.pod, recorder.report
    if obstacle := _find_obstacle(observed):
        return not_recording(_describe_obstacle(observed.schedule, obstacle))
    if recorder.deployment and (failure := recorder.deployment.condition("ReplicaFailure")).status == "True":
        cause = f"Deployment {name} cannot create its pod: {failure.message[:MAX_CAUSE_CHARACTERS]}"
        return not_recording(sentences(cause, rejection_advice("the schedule")))
    if pod and not report and (cause := describe_start_problem(pod, recorder.warnings, observed.at)):
        return not_recording(cause)
    if not report and (setup := describe_setup(pod, recorder.warnings, observed.at)):
        return _waiting(setup)
    grace_period = START_GRACE_PERIOD + (setup_time(pod, observed.at) if pod else timedelta())
    newest = pod or recorder.deployment
    is_starting = newest is None or newest.age(observed.at) < grace_period
    if report is None and not is_starting:
        return not_recording(
            f"The operator cannot read the state of Deployment {name} on port {PROGRESS_PORT}. Check its pod and the"
            f" NetworkPolicies. To restart it, run `kubectl rollout restart deployment/{name}`."
        )
    if report is None or seconds_until_late(observed) > -LATE_GRACE_SECONDS:
        cause = report.problem[:MAX_CAUSE_CHARACTERS] if report else ""
        return _waiting(sentences("Waiting for the recorder to catch up.", cause))
    return not_recording(
        report.problem[:MAX_CAUSE_CHARACTERS] or "The recorder is too slow. Raise its CPU in spec.helpers.resources."
    )


def not_recording(cause: str) -> Problem:
    message = sentences("Continuous backup is not saving the latest writes.", cause)
    return Problem(reason=ScheduleReason.NOT_RECORDING, message=message, requeue_after=BLOCKED_POLL_SECONDS)


def _waiting(message: str) -> Problem:
    return replace(not_recording(""), message=message, transient=True, requeue_after=STARTUP_POLL_SECONDS)
