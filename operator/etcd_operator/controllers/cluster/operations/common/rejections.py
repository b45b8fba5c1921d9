"""Writes that the API server or etcd rejected, and when to retry them.

A rejection is a failed write that is not, or is no longer, considered transient. The controller keeps rejections in
memory only. After an operator restart, each write is attempted again.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple, assert_never

from etcd_operator.controllers.cluster.operations.common import steps
from etcd_operator.controllers.cluster.resources.secrets import ca_secret_name
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.problem import Problem

RETRY_BACKOFF = Backoff(minimum=2.0, maximum=30.0)
#: How long a possibly transient error, such as a 500, must persist before it counts as a rejection.
TRANSIENT_SECONDS = 5.0
#: The same limit for errors from etcd, which routinely refuses membership changes for 5 s after any voter connects.
ETCD_TRANSIENT_SECONDS = 30.0
#: The retry delay is at least this many times the duration of the failed write, which is long if a webhook times out.
SLOW_FAILURE_FACTOR = 4


class Write(NamedTuple):
    """Identifies a write across reconciles: the rule that planned it, what it does, and its UID precondition."""

    rule: str
    action: str
    uid: str = ""


STATUS_WRITE = Write(rule="", action="update the status of the EtcdCluster")


@dataclass(frozen=True, kw_only=True, slots=True)
class Rejection:
    """The reason why a write was rejected, and whether it is time to retry it."""

    problem: Problem
    retry_due: bool


Rejections = Mapping[Write, Rejection]


@dataclass(frozen=True, kw_only=True, slots=True)
class _Failure:
    problem: Problem
    first_attempt_at: float
    retry_at: float
    #: Zero while the failure may be transient.
    backoff_seconds: float


class FailedWrites:
    """The failed writes of one version of an EtcdCluster's spec. Times are seconds on a monotonic clock."""

    def __init__(self, generation: int = 0) -> None:
        self.generation = generation
        self._failures: dict[Write, _Failure] = {}

    def record(self, write: Write, problem: Problem, *, grace_seconds: float, started_at: float, now: float) -> bool:
        """Record a failed attempt, and return whether it is a rejection: a failure that lasted `grace_seconds`."""
        previous = self._failures.get(write)
        if previous and not previous.backoff_seconds and started_at - previous.retry_at > RETRY_BACKOFF.maximum:
            previous = None  # An isolated failure long ago says nothing about this one.
        first_attempt_at = previous.first_attempt_at if previous else started_at
        backoff = 0.0
        delay = 0.0
        if (previous and previous.backoff_seconds) or now - first_attempt_at >= grace_seconds:
            backoff = RETRY_BACKOFF.after(previous.backoff_seconds if previous else 0.0)
            delay = max(backoff, SLOW_FAILURE_FACTOR * (now - started_at))
        self._failures[write] = _Failure(
            problem=problem, first_attempt_at=first_attempt_at, retry_at=now + delay, backoff_seconds=backoff
        )
        return backoff > 0

    def forget(self, write: Write) -> None:
        """Forget a write that succeeded or is no longer needed."""
        self._failures.pop(write, None)

    def rejections(self, now: float) -> Rejections:
        """Return the failures that count as rejections, oldest first."""
        return {
            write: Rejection(problem=failure.problem, retry_due=now >= failure.retry_at)
            for write, failure in self._failures.items()
            if failure.backoff_seconds
        }


def summarize(rejections: Rejections) -> Problem | None:
    """Combine the first rejection of each rule into one problem for the status.

    A rejected status update is left out, because the status cannot report it.
    """
    by_rule: dict[str, Problem] = {}
    for write, rejection in rejections.items():
        if write != STATUS_WRITE:
            by_rule.setdefault(write.rule, rejection.problem)
    problems = list(dict.fromkeys(by_rule.values()))
    if not problems:
        return None
    return Problem(reason=problems[0].reason, message=" ".join(problem.message for problem in problems))


def write_of(rule: str, step: steps.Step | steps.Check) -> Write:
    """Return the identity of the write that a step makes."""
    return Write(rule=rule, action=_action(step), uid=getattr(step, "uid", ""))


def _action(step: steps.Step | steps.Check) -> str:
    """Describe a step in words that can follow "Cannot"."""
    match step:
        case steps.Apply() | steps.CopySecret():
            return f"apply {step.manifest['kind']} {step.manifest['metadata']['name']}"
        case steps.CreateMarker():
            return f"create ConfigMap {step.manifest['metadata']['name']} in the operator's namespace"
        case steps.IssueCA():
            return f"apply Secret {ca_secret_name(step.desired, step.side)}"
        case steps.IssueLeaf():
            return f"apply Secret {step.request.secret}"
        case steps.StoreRequestKeys():
            return f"apply Secret {step.desired.names.request_keys}"
        case steps.RequestCertificate():
            return f"create a CertificateRequest for Secret {step.request.leaf.secret}"
        case steps.Annotate() | steps.SetOwners():
            return f"patch {step.kind} {step.name}"
        case steps.ExpandVolume():
            return f"patch PersistentVolumeClaim {step.claim}"
        case steps.RetainVolume():
            return f"patch PersistentVolume {step.volume}"
        case steps.Delete():
            return f"delete {step.kind} {step.name}"
        case steps.CheckDeletion():
            return f"delete {step.old['kind']} {step.old['metadata']['name']} (dry run)"
        case steps.CheckReplacement():
            return f"replace {step.old['kind']} {step.old['metadata']['name']} (a dry run was rejected)"
        case steps.CheckApply():
            return f"apply {step.manifest['kind']} {step.manifest['metadata']['name']} (dry run)"
        case steps.DeleteCopy():
            return f"delete Secret {'/'.join(step.target)}"
        case steps.RecordBootstrap() | steps.SetFinalizers():
            return "update the EtcdCluster"
        case _:
            return _etcd_action(step)


def _etcd_action(step: steps.EtcdStep) -> str:
    match step:
        case steps.AddMember():
            return f"add member {step.member}"
        case steps.RemoveMember():
            return f"remove member {step.member}"
        case steps.PromoteMember():
            return f"promote learner {step.member}"
        case steps.MoveLeader():
            return f"transfer leadership from {step.via_member}"
        case steps.DisarmAlarm():
            return f"disarm the {step.alarm.kind} alarm"
        case steps.Defragment():
            return f"defragment member {step.member}"
        case steps.CommitDatabase():
            return "measure the free space in the database"
        case steps.ChangeAuth():
            return "update etcd's users and roles"
        case steps.FillLog():
            return "trigger the Raft snapshot that the upgrade needs"
        case steps.EnableDowngrade():
            return f"enable the downgrade to {step.version}"
        case steps.CancelDowngrade():
            return "cancel the downgrade"
        case _:
            assert_never(step)
