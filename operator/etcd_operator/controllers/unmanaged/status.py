"""Derives the status and the events of an UnmanagedEtcd. The status has no field that changes with etcd's writes."""

from datetime import UTC, datetime, timedelta
from typing import Final

from etcd_operator.api.units import Quantity
from etcd_operator.api.unmanaged import MAX_STATUS_ENTRIES, UnmanagedEtcdStatus, UnmanagedInternal, UnmanagedMember
from etcd_operator.controllers.unmanaged.resources import monitor_name
from etcd_operator.controllers.unmanaged.state import Observation, find_new_timeline, known_timelines
from etcd_operator.core.backup.etcd_access import endpoints_of
from etcd_operator.core.backup.replay_support import describe_unsupported_replay
from etcd_operator.core.helper.monitor import FENCE_ALARM, EtcdFacts, MonitorReport, UnmanagedReason
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.helper.settings import helper_problems, rejection_advice
from etcd_operator.core.helper.status import describe_start_problem
from etcd_operator.core.kube.conditions import ConditionState, Event, Status, conditions, transition_events
from etcd_operator.core.kube.pod_setup import describe_setup
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS, Problem, list_names, sentences

#: kubeadm's client certificates last a year.
CERTIFICATE_WARNING_PERIOD: Final = timedelta(days=30)
#: The status keeps the last report for this long while the monitor does not respond, as when its pod is replaced.
SILENCE_GRACE_SECONDS: Final = 60.0
_SIZE_STEP_FRACTION: Final = 0.1


def build_status(observed: Observation, rejection: str = "") -> UnmanagedEtcdStatus:
    """`rejection` says why the monitor's Deployment could not be written, or is ""."""
    etcd, report = observed.etcd, observed.report
    was_reported = etcd.status.phase in ("Ready", "Degraded", "Unavailable")
    is_same_spec = etcd.status.observed_generation == etcd.metadata.generation
    if report is None and was_reported and is_same_spec and observed.silent_seconds < SILENCE_GRACE_SECONDS:
        return etcd.status
    status = _with_facts(observed, report.facts) if report and report.facts else _without_facts(observed)
    if report:
        expiry = datetime.fromtimestamp(report.certificate_expiry, UTC) if report.certificate_expiry else None
        status = status.model_copy(update={"certificate_expires_at": expiry})
    problem = _find_degradation(observed, status)
    ready = _ready_condition(observed, status, rejection)
    degraded = ConditionState("Degraded", "False" if ready.status == "True" else "Unknown", ready.reason, "")
    if problem:
        degraded = ConditionState("Degraded", "True", problem.reason, problem.message)
    update = {
        "observed_generation": etcd.metadata.generation,
        "phase": _phase(ready, is_degraded=problem is not None),
        "message": sentences(ready.message, degraded.message),
        "helpers": observed.agent,
        "conditions": conditions(
            (ready, degraded), etcd.status.conditions, generation=etcd.metadata.generation, at=observed.at
        ),
    }
    return status.model_copy(update=update)


def _with_facts(observed: Observation, facts: EtcdFacts) -> UnmanagedEtcdStatus:
    previous = observed.etcd.status
    timelines, timeline_id, data_id = previous.internal.timelines, previous.timeline_id, previous.internal.data_id
    if found := find_new_timeline(observed, facts):
        start, _ = found
        timelines = tuple(dict.fromkeys(item.entry for item in (*known_timelines(observed), start)))
        timelines = timelines[-MAX_STATUS_ENTRIES:]
        timeline_id = start.timeline_id
        data_id = None
    members = sorted(facts.members, key=lambda member: member.name)[:MAX_STATUS_ENTRIES]
    voters = [member for member in members if member.is_voter]
    return UnmanagedEtcdStatus(
        cluster_id=facts.cluster_id,
        timeline_id=timeline_id,
        version=facts.version,
        quorum=f"{sum(member.url is not None for member in voters)}/{len(voters)}",
        members=tuple(UnmanagedMember(name=m.name, url=m.url, role=m.role, version=m.version) for m in members),
        db_size=_rounded_size(facts.size_bytes, previous.db_size),
        quota=Quantity.from_bytes(facts.quota_bytes) if facts.quota_bytes else None,
        alarms=facts.alarms,
        internal=UnmanagedInternal(
            timelines=timelines,
            data_id=facts.data_id or data_id,
            discovered_endpoints=_discovered_endpoints(observed, facts),
            discovered_through=observed.etcd.spec.endpoints,
        ),
    )


def _without_facts(observed: Observation) -> UnmanagedEtcdStatus:
    """Keep what backups need. They can succeed without a quorum, and while the monitor is down.

    The alarms stay too, because nothing has shown that they were disarmed.
    """
    return observed.etcd.status.model_copy(update={"quorum": None, "members": ()})


def _rounded_size(size_bytes: int, previous: Quantity | None) -> Quantity:
    if previous and abs(size_bytes - previous.bytes) <= _SIZE_STEP_FRACTION * previous.bytes:
        return previous
    return Quantity.from_bytes(size_bytes)


def _discovered_endpoints(observed: Observation, facts: EtcdFacts) -> tuple[str, ...]:
    """A URL stays while its member is in the list, so that an outage of that member replaces no pod."""
    known = {*endpoints_of(observed.etcd), *(member.url for member in facts.members)}
    given = {url.removesuffix("/") for url in observed.etcd.spec.endpoints}
    scheme = observed.etcd.spec.endpoints[0].partition(":")[0]
    advertised = {url for member in facts.members if member.is_voter for url in member.client_urls}
    usable = (url for url in advertised & known - given if url.startswith(f"{scheme}:"))
    return tuple(sorted(usable)[:MAX_STATUS_ENTRIES])


def _ready_condition(observed: Observation, status: UnmanagedEtcdStatus, rejection: str) -> ConditionState:
    if report := observed.report:
        return _describe_report(report, status)
    if cause := rejection or _describe_monitor(observed):
        return ConditionState("Ready", "Unknown", UnmanagedReason.NOT_MONITORED, sentences("Cannot check etcd.", cause))
    setup = describe_setup(observed.pod, observed.warnings, observed.at)
    return ConditionState("Ready", "Unknown", UnmanagedReason.STARTING, setup or "Waiting for the first check of etcd.")


def _describe_report(report: MonitorReport, status: UnmanagedEtcdStatus) -> ConditionState:
    if report.facts is None:
        return ConditionState("Ready", "False", report.reason, report.message[:MAX_CAUSE_CHARACTERS])
    return ConditionState("Ready", "True", UnmanagedReason.AS_EXPECTED, f"etcd {status.version} can be backed up.")


def _describe_monitor(observed: Observation) -> str:
    """Return why there is no report, or "" while the monitor starts normally."""
    name, pod = monitor_name(observed.etcd), observed.pod
    if observed.agent is None:
        return "The operator cannot determine the image for helper pods. Set AGENT_IMAGE in its Deployment."
    if observed.deployment and (failure := observed.deployment.condition("ReplicaFailure")).status == "True":
        cause = f"Deployment {name} cannot create its pod: {failure.message[:MAX_CAUSE_CHARACTERS]}"
        return sentences(cause, rejection_advice("the UnmanagedEtcd"))
    if pod and (cause := describe_start_problem(pod, observed.warnings, observed.at)):
        return cause
    if observed.silent_seconds < SILENCE_GRACE_SECONDS or describe_setup(pod, observed.warnings, observed.at):
        return ""
    return f"Deployment {name} does not respond on port {PROGRESS_PORT}. Check its pod and the NetworkPolicies."


def _find_degradation(observed: Observation, status: UnmanagedEtcdStatus) -> Problem | None:
    etcd, expiry = observed.etcd, status.certificate_expires_at
    if FENCE_ALARM in status.alarms:  # This comes first, because `etcdctl alarm disarm` clears every alarm.
        message = (
            "An EtcdMigration blocks writes to this etcd. Do not disarm its alarm: the migration's target may have "
            "newer data. If the migration has completed, suspend the backup schedules of this UnmanagedEtcd."
        )
        return Problem(reason=UnmanagedReason.FENCED, message=message)
    if status.alarms:
        message = f"etcd has the alarm {list_names(status.alarms)}. Remove its cause, and run etcdctl alarm disarm."
        return Problem(reason=UnmanagedReason.ALARM, message=message)
    if expiry and expiry - observed.at < _warning_period(observed.report) and etcd.spec.tls_ref:
        verb = "expired" if expiry < observed.at else "expires"
        message = f"The client certificate {verb} at {timestamp(expiry)}. Renew it in Secret {etcd.spec.tls_ref.name}."
        return Problem(reason=UnmanagedReason.CERTIFICATE_EXPIRING, message=message)
    if silent := [member.name for member in status.members if member.url is None]:
        message = (
            f"Member {list_names(silent)} does not respond. Check that it runs, and that spec.endpoints has a URL for "
            "it that pods can reach."
        )
        return Problem(reason=UnmanagedReason.MEMBER_UNREACHABLE, message=message)
    if message := describe_unsupported_replay(status.version):
        return Problem(reason=UnmanagedReason.UNSUPPORTED_SERVER, message=message)
    if problems := helper_problems(etcd.spec.helpers, "spec.helpers"):
        return Problem(reason=UnmanagedReason.INVALID_SPEC, message=sentences(*problems, "The template is ignored."))
    if observed.has_namesake:
        message = (
            f"EtcdCluster {etcd.metadata.name} has the same name, so a store cannot tell their backups apart, and "
            "the kubectl plugin addresses only the EtcdCluster. Give one of them another name."
        )
        return Problem(reason=UnmanagedReason.NAME_CONFLICT, message=message)
    return None


def _warning_period(report: MonitorReport | None) -> timedelta:
    """A certificate that is renewed often must not always warn. cert-manager renews with a third of the time left."""
    if report is None or report.certificate_expiry is None:
        return timedelta()
    return min(CERTIFICATE_WARNING_PERIOD, timedelta(seconds=report.certificate_expiry - report.certificate_start) / 4)


def _phase(ready: ConditionState, *, is_degraded: bool) -> str:
    if ready.reason == UnmanagedReason.STARTING:
        return "Pending"
    phases: dict[Status, str] = {"True": "Degraded" if is_degraded else "Ready", "False": "Unavailable"}
    return phases.get(ready.status, "Unknown")


def status_events(observed: Observation, status: UnmanagedEtcdStatus) -> list[Event]:
    before, facts = observed.etcd.status.conditions, observed.report.facts if observed.report else None
    is_fine = status.phase in ("Pending", "Ready", "Degraded")
    events = transition_events(before, status.conditions, "Ready", warning=not is_fine)
    active = [condition for condition in status.conditions if condition.status == "True"]
    events += transition_events(before, active, "Degraded", warning=True)
    start, cause = (find_new_timeline(observed, facts) if facts else None) or (None, "")
    if start and cause:
        message = f"{cause} New backups belong to timeline {start.timeline_id}."
        events.append(Event(type="Warning", reason="NewTimeline", message=message))
    return events
