"""Evaluates the health of the members and the quorum from what etcd and Kubernetes report.

A member is healthy, down or unknown. An unknown member must never be treated as down (invariant 4 in ARCHITECTURE.md).
A member is down only if its pod is missing or not running, its port refuses connections, or it fails the operator's
health check and the kubelet has also found it unready for some time. A timeout or an election alone leaves the member
unknown.

A fence makes every pod unready, so an unready pod of a fenced cluster does not show that the member is down.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from typing import Literal

from etcd_operator.api.cluster.defragmentation import DefragmentingMember
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.diagnosis import (
    describe_start_delay,
    diagnose_claim,
    diagnose_pod,
    diagnose_pod_creation,
    has_been_ready,
    has_exited_without_file,
    has_only_unready_sidecars,
    is_running,
    member_problem,
)
from etcd_operator.controllers.cluster.state.disks import Disk
from etcd_operator.controllers.cluster.state.observation import UNAVAILABLE_NODE_STATES, Observation, Placement
from etcd_operator.controllers.cluster.state.records.cluster import read_cluster_record, replaced_ids
from etcd_operator.controllers.cluster.state.records.members import member_list
from etcd_operator.controllers.cluster.state.records.volumes import volume_record
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.fence import is_fence
from etcd_operator.core.etcd.model import Alarm, AlarmKind, Member, MemberList, MemberProbe, MemberReport, hex_id
from etcd_operator.core.kube.names import BOOTSTRAP_GUARD
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.problem import Problem, list_names, sentences

Role = Literal["Voter", "Learner"]

#: How long a running member must be unready before it counts as down. This avoids false reports of quorum loss: with
#: too little CPU, all members can miss a probe together (observed for 2.3 s), or an election can outlast our timeout.
UNREADY_GRACE_PERIOD = timedelta(seconds=5)


#: After this time, a member that is still being defragmented makes the cluster Degraded.
SLOW_DEFRAGMENTATION_AFTER = timedelta(minutes=10)


#: How far a member's applied index may lag behind the leader's index. etcd accepts a learner at 90% of the index,
#: which can be far behind on a long log.
MAX_LAG_ENTRIES = 1000
#: How long a pod may outlast its deletion timestamp before it counts as stuck.
POD_TERMINATION_TIMEOUT = timedelta(seconds=30)
#: A full quota rejects the new pod until the quota controller has noticed the deletion, so one failure is not enough.
POD_CREATION_TIMEOUT = timedelta(seconds=30)
IMPORTED_CLAIM_ADVICE = (
    "The data may be intact, because the PVC belongs to another member ID. If you imported the objects, do not force a "
    "recovery. Pause the cluster, delete its ConfigMap and StatefulSet, and resume it."
)


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberDefragmentation:
    """A request to defragment a member, which does not respond meanwhile. The member may be about to get it."""

    started_at: datetime
    message: str


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberState:
    """The evaluated state of one member.

    Attributes:
        list_entry: Its entry in etcd's member list, if known.
        down: It is proven to serve no requests. A member that is neither healthy nor down is unknown.
        foreign: It reports the ID of another etcd cluster.
        unhealthy_reason: A `Reason`, or "" if it is healthy.
        unhealthy_message: Complete sentences that explain the reason, or "" if it is healthy.
        problem: The diagnosis of its pod or volume, if any.
        start_delay: Why its pod is slow to start although it has not failed, or "".
        defragmentation: The request that the status records for it, unless it has failed for another reason.
        is_loading: It does not respond because it is loading its database, or catching up from the leader's snapshot.
    """

    name: str
    pod: Pod | None
    claim: Claim | None
    placement: Placement
    answer: MemberProbe | None
    list_entry: Member | None
    healthy: bool
    down: bool
    foreign: bool
    unhealthy_reason: str
    unhealthy_message: str
    problem: Problem | None
    start_delay: str
    defragmentation: MemberDefragmentation | None
    is_loading: bool
    disk: Disk

    @property
    def report(self) -> MemberReport | None:
        """The status that the member returned, if any."""
        return self.answer.status if self.answer else None

    @property
    def role(self) -> Role:
        return "Learner" if self.list_entry and self.list_entry.is_learner else "Voter"

    @property
    def member_id(self) -> str:
        """The ID in etcd's member list, in hex, or "" if the member is not known to be listed."""
        return hex_id(self.list_entry.id) if self.list_entry else ""

    @property
    def active_pod(self) -> Pod | None:
        """The pod, unless it is missing or terminating."""
        return self.pod if self.pod and not self.pod.is_terminating else None

    @property
    def is_pod_ready(self) -> bool:
        return self.pod is not None and self.pod.is_ready

    @property
    def unready_message(self) -> str:
        """Why the pod is not an endpoint of the Service. Meaningful only if it is not ready."""
        if self.pod is None or not has_only_unready_sidecars(self.pod):
            return f"Member {self.name} is not an endpoint of the Service yet."
        unready = [entry.name for entry in self.pod.containers if not entry.ready]
        return f"Pod {self.name} is not ready because of container {list_names(unready)}."

    @property
    def running_since(self) -> datetime | None:
        """When etcd started, on the clock of its node. This identifies the process. For durations, use `started_at`."""
        return _running_since(self.pod)

    def started_at(self, now: datetime) -> datetime | None:
        """Return when etcd started, or `None` if it is not running."""
        return self.pod.plausible_time(self.running_since, now) if self.pod and self.running_since else None

    @property
    def is_defragmenting(self) -> bool:
        """Whether it does not respond because it is being defragmented. It is neither healthy nor down."""
        return self.defragmentation is not None and not self.healthy

    def is_defragmentation_slow(self, now: datetime) -> bool:
        """Whether it still does not respond, although its defragmentation should have ended."""
        if self.healthy or self.defragmentation is None:
            return False
        return now >= self.defragmentation.started_at + SLOW_DEFRAGMENTATION_AFTER

    def has_problem(self, *reasons: Reason) -> bool:
        return self.problem is not None and self.problem.reason in reasons

    @property
    def lasting_problem(self) -> Problem | None:
        """The problem, unless Kubernetes' retries may still solve it."""
        return self.problem if self.problem and not self.problem.transient else None

    @property
    def cannot_start(self) -> bool:
        """Whether a known problem keeps etcd from running. False while the container runs, as between two crashes."""
        return self.problem is not None and not (self.pod and is_running(self.pod))

    @property
    def cannot_run(self) -> bool:
        """Whether etcd cannot start in a pod that exists and is not terminating."""
        return self.cannot_start and self.active_pod is not None

    @property
    def is_disk_full(self) -> bool:
        """Whether etcd exited because its volume is full, and has not recovered."""
        return not self.healthy and self.active_pod is not None and self.has_problem(Reason.DISK_FULL)

    @property
    def node(self) -> str | None:
        return self.pod.node if self.pod and self.pod.node else None


class Quorum(Enum):
    """Whether etcd has the quorum that it needs to accept writes."""

    HEALTHY = "healthy"
    LOST = "lost"
    UNKNOWN = "unknown"


@dataclass(frozen=True, kw_only=True, slots=True)
class Membership:
    """All members of a cluster. `list` is etcd's member list, and `confirmed` means that a quorum confirmed it."""

    members: tuple[MemberState, ...]
    list: MemberList | None
    confirmed: bool
    cluster_id: str

    @property
    def listed(self) -> tuple[Member, ...]:
        """The entries of etcd's member list. Empty if the list is unknown."""
        return self.list.members if self.list else ()

    @property
    def listed_ids(self) -> set[int]:
        return {member.id for member in self.listed}

    @property
    def voters(self) -> tuple[MemberState, ...]:
        return tuple(member for member in self.members if member.role == "Voter")

    @property
    def voter_count(self) -> int:
        """The number of voters, from etcd's member list if known. It includes voters without a pod."""
        if self.list is not None:
            return sum(not member.is_learner for member in self.list.members)
        return len(self.voters)

    @property
    def healthy(self) -> tuple[MemberState, ...]:
        return tuple(member for member in self.voters if member.healthy)

    @property
    def unhealthy(self) -> tuple[MemberState, ...]:
        """The unhealthy members, except learners that are starting normally or terminating."""
        return tuple(
            m
            for m in self.members
            if not m.healthy and (m.role == "Voter" or (m.lasting_problem and not (m.pod and m.pod.is_terminating)))
        )

    @property
    def start_delay(self) -> str:
        """Why the first member that is slow to start has not started, or ""."""
        return next((member.start_delay for member in self.members if member.start_delay), "")

    @property
    def learners(self) -> tuple[MemberState, ...]:
        return tuple(member for member in self.members if member.role == "Learner")

    @property
    def request_targets(self) -> tuple[MemberState, ...]:
        """The members that can receive requests: healthy voters that passed a linearizable read, the leader first."""
        candidates = [member for member in self.healthy if member.answer and member.answer.linearizable]
        return tuple(sorted(candidates, key=lambda member: member is not self.leader))

    def has_quorum_without(self, voter: MemberState) -> bool:
        """Whether the healthy voters would form a quorum after this voter's removal (invariant 1)."""
        remaining = self.voter_count - 1
        return sum(member.healthy for member in self.voters if member is not voter) >= remaining // 2 + 1

    def has_quorum_with(self, learner: MemberState) -> bool:
        """Whether the healthy voters would form a quorum after this learner's promotion (invariant 1)."""
        return learner.healthy and len(self.healthy) + 1 >= (self.voter_count + 1) // 2 + 1

    def is_caught_up(self, member: MemberState) -> bool:
        """Whether the member is within MAX_LAG_ENTRIES of the leader. False if either index is unknown."""
        leader = self.leader
        if leader is None or leader.report is None or member.report is None:
            return False
        return leader.report.raft_index - member.report.raft_applied_index <= MAX_LAG_ENTRIES

    def is_catching_up(self, member: MemberState) -> bool:
        """Whether the member has a leader but lags. It may be receiving a snapshot, which a restart would interrupt."""
        return member.report is not None and member.report.leader_id != 0 and not self.is_caught_up(member)

    @property
    def alarms(self) -> frozenset[Alarm]:
        """The active alarms. Only members that passed a linearizable read count, because others may lag."""
        reports = [m.report for m in self.members if m.answer and m.answer.linearizable and m.report]
        return frozenset(alarm for report in reports for alarm in report.alarms)

    @property
    def has_corruption_alarm(self) -> bool:
        """Whether a CORRUPT alarm other than a fence makes etcd reject writes."""
        return any(alarm.kind is AlarmKind.CORRUPT and not is_fence(alarm) for alarm in self.alarms)

    @property
    def fences(self) -> frozenset[str]:
        """The IDs of the active fences, in hex. Empty unless the member list is confirmed."""
        return frozenset(hex_id(alarm.member_id) for alarm in self.alarms if is_fence(alarm))

    @property
    def responding_count(self) -> int:
        """The number of members that returned their status."""
        return sum(member.report is not None for member in self.members)

    @property
    def quorum_size(self) -> int:
        return self.voter_count // 2 + 1

    @property
    def quorum(self) -> Quorum:
        # One linearizable read is enough, because it needs a quorum.
        if self.confirmed or len(self.healthy) >= self.quorum_size:
            return Quorum.HEALTHY
        possible = len(self.healthy) + sum(not member.down for member in self.voters if not member.healthy)
        return Quorum.UNKNOWN if possible >= self.quorum_size else Quorum.LOST

    @property
    def tolerated_failures(self) -> int:
        """How many more members may fail before writes stop."""
        return max(0, len(self.healthy) - self.quorum_size)

    @property
    def leader(self) -> MemberState | None:
        """The leader according to the healthy members. If they disagree, the newest term wins."""
        reports = [m.report for m in self.members if m.healthy and m.report]
        for report in sorted(reports, key=lambda report: report.raft_term, reverse=True):
            for member in self.members:
                if report.leader_id and member.list_entry and member.list_entry.id == report.leader_id:
                    return member
        return None


def evaluate_membership(observed: Observation, applied: AppliedCluster) -> Membership:
    """Evaluate each member of `applied` against the observation."""
    etcd_list, confirmed = member_list(observed, applied.cluster_id)
    by_name = {member.name: member for member in etcd_list.members} if etcd_list else {}
    by_url = {url: member for member in (etcd_list.members if etcd_list else ()) for url in member.peer_urls}
    members = tuple(
        _evaluate_member(observed, applied, name, by_url.get(applied.peer_url(name)) or by_name.get(name))
        for name in applied.members
    )
    return Membership(
        members=members,
        list=etcd_list,
        confirmed=confirmed,
        cluster_id=hex_id(etcd_list.cluster_id) if etcd_list else "",
    )


def _evaluate_member(
    observed: Observation, applied: AppliedCluster, name: str, list_entry: Member | None
) -> MemberState:
    pod, answer = observed.objects.pods.get(name), observed.answers.get(name)
    foreign = _is_foreign(answer, applied.cluster_id)
    problem = _find_problem(observed, applied, name, list_entry)
    cause = _diagnose_health(
        name, pod, answer, foreign=foreign, list_entry=list_entry, problem=problem, now=observed.at
    )
    if observed.is_dns_failing and problem is None and cause and pod and _may_lack_peers(pod, cause):
        cause = problem = _peers_unreachable(observed, cause.message)
    loading = None
    if pod and cause and cause.reason == Reason.HEALTH_CHECK_FAILED and problem is None and answer:
        loading = _describe_loading(observed, pod, answer, list_entry)
        cause = member_problem(Reason.POD_STARTING, loading) if loading else cause
    attempt = defragmenting_member(observed)
    defragmentation = None
    if attempt and attempt.name == name and (cause is None or _is_defragmenting(observed, attempt, pod, answer)):
        defragmentation = MemberDefragmentation(
            started_at=attempt.started_at, message=describe_defragmenting_member(name)
        )
    if cause and defragmentation:
        cause = member_problem(Reason.DEFRAGMENTING, defragmentation.message)
    return MemberState(
        name=name,
        pod=pod,
        claim=observed.claim_of(name),
        placement=observed.placement_of(name),
        answer=answer,
        list_entry=list_entry,
        healthy=cause is None,
        down=cause is not None and defragmentation is None and _is_down(observed, name, pod, answer),
        foreign=foreign,
        unhealthy_reason=cause.reason if cause else "",
        unhealthy_message=cause.message if cause else "",
        problem=problem,
        start_delay=describe_start_delay(pod, problem, observed.at) if cause else "",
        defragmentation=defragmentation,
        is_loading=loading is not None,
        disk=observed.disks.get(list_entry.id, Disk()) if list_entry else Disk(),
    )


def _find_problem(
    observed: Observation, applied: AppliedCluster, name: str, list_entry: Member | None
) -> Problem | None:
    """Diagnose the member's pod and volume. Some exits mean something else before a member has had data."""
    pod = observed.objects.pods.get(name)
    problem = _diagnose_foreign_volume(observed, applied, name) or _diagnose_member(observed, name, pod)
    if problem and problem.reason == Reason.CONFIGURATION_OUTDATED:
        # A learner's pod can be older than its member. See `AppliedCluster.next_member`.
        is_early = list_entry and list_entry.is_learner and pod and has_exited_without_file(pod)
        return None if is_early else problem
    if problem is None or problem.reason != Reason.DATA_MISSING:
        return problem
    if applied.awaits_backup:
        return None  # The member is meant to exit until the backup has been restored to its volume.
    record = None if applied.bootstrapped else read_cluster_record(observed.stateful_set)
    if record and record.bootstrap_id != applied.bootstrap_id:
        return None  # The pod is from an abandoned bootstrap, which may have waited for a backup.
    if applied.member_record(name).joining and not (pod and pod.annotations.get(BOOTSTRAP_GUARD)):
        # A new member has no data yet. It logs the same error as one that lost its data if it reaches no peer.
        return _peers_unreachable(observed, f"The new member {name} has not reached the other members yet.")
    if list_entry is None and has_claim_of_other_member(observed, applied, name):
        return replace(problem, message=sentences(problem.message, IMPORTED_CLAIM_ADVICE))
    return problem


def _describe_loading(observed: Observation, pod: Pod, answer: MemberProbe, list_entry: Member | None) -> str | None:
    """Describe the work that keeps a running member from responding, or return `None` if none is known.

    etcd passes its startup probe when it has loaded its database. The kubelet limits how long that may take.
    """
    if observed.placement_of(pod.name).is_unavailable:
        return None  # The container's status is out of date.
    if transfer := observed.snapshot_transfers.get(list_entry.id) if list_entry else None:
        reports = (other.status for other in observed.answers.values() if other.status)
        sizes = (report.db_size for report in reports if report.member_id == report.leader_id)
        return transfer.describe(pod.name, max(sizes, default=0))
    if answer.status is None and not pod.container("etcd").started:
        return f"Member {pod.name} is starting."
    return None


def _may_lack_peers(pod: Pod, cause: Problem) -> bool:
    """Whether the symptom fits a member that finds no peer. Until it has had a leader, it answers no request."""
    return cause.reason == Reason.NO_LEADER or (cause.reason == Reason.HEALTH_CHECK_FAILED and not has_been_ready(pod))


def _peers_unreachable(observed: Observation, symptom: str) -> Problem:
    advice = "If that lasts, check the cluster's DNS, and that the members can connect to each other on port 2380."
    if observed.is_dns_failing:
        advice = (
            f"The members need the name {observed.names.peer_domain}, which the operator cannot resolve. Check DNS."
        )
    return Problem(reason=Reason.PEERS_UNREACHABLE, message=sentences(symptom, advice))


def describe_unavailable_node(member: MemberState) -> str | None:
    """Describe the member's unavailable node, or return `None` if there is none."""
    placement = member.placement
    if placement.pod_node_state in UNAVAILABLE_NODE_STATES:
        return f"Its node {member.node} is {placement.pod_node_state.value}."
    if placement.volume_node_state in UNAVAILABLE_NODE_STATES:
        return f"Its volume is on {placement.volume_nodes}, which is {placement.volume_node_state.value}."
    return None


def is_termination_overdue(pod: Pod, now: datetime) -> bool:
    return pod.deleted_at is not None and now - pod.deleted_at > POD_TERMINATION_TIMEOUT


def _describe_termination(pod: Pod, now: datetime) -> str:
    if not is_termination_overdue(pod, now):
        return f"Pod {pod.name} is terminating."
    if finalizers := pod.metadata.get("finalizers"):
        return f"Pod {pod.name} is still terminating. It has the finalizers {list_names(finalizers)}."
    return (
        f"Pod {pod.name} is still terminating. Check node {pod.node}. If the member's disk hangs, run "
        f"'kubectl etcd replace {pod.name}'."
    )


def _running_since(pod: Pod | None) -> datetime | None:
    running = pod.container("etcd").running if pod else None
    return running.started_at if running else None


def defragmenting_member(observed: Observation) -> DefragmentingMember | None:
    """Return the member whose defragmentation the status records as started. It may have ended since."""
    status = observed.cluster.status.defragmentation
    return status.run.current_member if status and status.run else None


def _is_defragmenting(
    observed: Observation, attempt: DefragmentingMember, pod: Pod | None, answer: MemberProbe | None
) -> bool:
    """Whether the member's Status request timed out because the member is being defragmented.

    etcd blocks Status until a defragmentation ends. The etcd process must be the one that was asked to defragment.
    """
    if pod is None or pod.is_terminating or not is_running(pod):
        return False
    if _running_since(pod) != attempt.process_started_at or observed.placement_of(attempt.name).is_unavailable:
        return False
    result = observed.result_of(attempt)
    if answer is None or answer.status is not None or (result and result.error is None):
        return False
    return answer.error is not None and answer.error.kind == ErrorKind.TIMEOUT


def describe_defragmenting_member(name: str) -> str:
    return f"Member {name} is being defragmented, and serves no requests until it finishes."


def _diagnose_foreign_volume(observed: Observation, applied: AppliedCluster, name: str) -> Problem | None:
    """Return a problem if the member's claim records the data of another etcd cluster."""
    claim = observed.claim_of(name)
    record = volume_record(claim, name) if claim else None
    if record is None or not applied.cluster_id or record.cluster_id == applied.cluster_id:
        return None
    if record.cluster_id in replaced_ids(observed):
        return None  # A restore, a rollback or a quorum recovery updates the claims last.
    return Problem(
        reason=Reason.FOREIGN_DATA,
        message=f"PersistentVolumeClaim {observed.names.claim(name)} holds the data of another etcd cluster "
        f"({record.cluster_id}). Replace it with the volume of member {name}.",
    )


def has_claim_of_other_member(observed: Observation, applied: AppliedCluster, name: str) -> bool:
    """Whether the data may only seem to be missing. Without a member list, nothing shows which record is outdated."""
    claim, member_id = observed.claim_of(name), applied.member_record(name).member_id
    record = volume_record(claim, name) if claim else None
    return record is not None and record.cluster_id == applied.cluster_id and member_id not in ("", record.member_id)


def _diagnose_member(observed: Observation, name: str, pod: Pod | None) -> Problem | None:
    claim = observed.claim_of(name)
    claim_problem = diagnose_claim(claim, observed.warning_events, observed.at) if claim else None
    return claim_problem or (
        diagnose_pod(pod, observed.warning_events, observed.at)
        if pod
        else diagnose_pod_creation(observed.warning_events)
    )


def _is_foreign(answer: MemberProbe | None, cluster_id: str) -> bool:
    return bool(cluster_id and answer and answer.status and hex_id(answer.status.cluster_id) != cluster_id)


def _diagnose_health(
    name: str,
    pod: Pod | None,
    answer: MemberProbe | None,
    *,
    foreign: bool,
    list_entry: Member | None,
    problem: Problem | None,
    now: datetime,
) -> Problem | None:
    """Return why a member is unhealthy, or `None` if it is healthy. `problem` is the diagnosis of its pod or volume."""
    if pod is None:
        return problem or member_problem(Reason.POD_MISSING, f"Pod {name} is missing.")
    if pod.is_terminating:  # It may still respond, but no decision may rely on it.
        return member_problem(Reason.POD_TERMINATING, _describe_termination(pod, now))
    if answer is None and not is_running(pod):
        message = describe_start_delay(pod, problem, now) or f"Pod {name} is starting."
        return problem or member_problem(Reason.POD_STARTING, message)
    if answer is None:
        return problem or member_problem(Reason.HEALTH_CHECK_FAILED, f"The operator could not query member {name}.")
    report = answer.status
    if report and foreign:
        cause = f"Member {name} serves the data of another etcd cluster (ID {hex_id(report.cluster_id)})."
        message = f"{cause} Check that its PVC is bound to the member's own volume."
        return problem or member_problem(Reason.FOREIGN_DATA, message)
    if report and list_entry and report.member_id != list_entry.id:
        return member_problem(Reason.CONFIGURATION_OUTDATED, f"Pod {name} still runs a member that was removed.")
    if report and Alarm(member_id=report.member_id, kind=AlarmKind.CORRUPT) in report.alarms:
        return member_problem(Reason.CORRUPTION_ALARM, f"The data of member {name} differs from that of the others.")
    if answer.linearizable:
        return None
    if report and not report.leader_id:
        return problem or member_problem(Reason.NO_LEADER, f"Member {name} has no leader.")
    if report and list_entry and list_entry.is_learner:
        return None  # A learner serves no linearizable reads.
    cause = answer.error.message if answer.error else "it cannot reach a quorum"
    return problem or member_problem(Reason.HEALTH_CHECK_FAILED, f"Member {name} failed its health check: {cause}")


def _is_down(observed: Observation, name: str, pod: Pod | None, answer: MemberProbe | None) -> bool:
    """Whether an unhealthy member is proven down, as the module docstring defines.

    The readiness probe needs a quorum, so a member that cannot reach one also becomes unready and counts as down.
    """
    if pod is None or pod.is_terminating or not is_running(pod):
        return True
    if answer and answer.error and answer.error.kind == ErrorKind.REFUSED:
        return True
    # On an unavailable node, the kubelet no longer updates the container statuses.
    stale = observed.placement_of(name).pod_node_state in UNAVAILABLE_NODE_STATES
    if pod.is_ready or (has_only_unready_sidecars(pod) and not stale):
        return False
    if observed.cluster.status.fences and not stale:
        return answer is not None and answer.status is not None and not answer.status.leader_id
    changed_at = pod.condition("Ready").changed_at
    # A future time comes from a node whose clock is ahead, so it gives no duration.
    return changed_at is None or not timedelta(0) <= observed.at - changed_at < UNREADY_GRACE_PERIOD
