"""Tracks the controller's recent requests to one etcd cluster.

Callers pass the time in monotonic seconds. Persistent failures are tracked with all other writes in `rejections`.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import assert_never

from etcd_operator.controllers.cluster.operations.common import steps
from etcd_operator.controllers.cluster.state.members import Membership
from etcd_operator.controllers.cluster.state.observation import DefragmentResult, Observation
from etcd_operator.core.etcd.errors import EtcdError

#: Pause in all requests after a failure that may be transient. Rules that do not need etcd run in the meantime.
PAUSE_SECONDS = 0.5


class RecentRequests:
    """Paces requests, and finds out whether a request without a clear response took effect."""

    def __init__(self) -> None:
        self._paused_until = 0.0
        self._pause_reason = ""
        self._unconfirmed: list[steps.EtcdStep] = []
        self._defragment_result: DefragmentResult | None = None

    def add_to(self, observed: Observation, now: float) -> Observation:
        """Return the observation with the results of recent requests."""
        refusal = self._pause_reason if now < self._paused_until else ""
        return replace(observed, membership_refusal=refusal, defragment_result=self._defragment_result)

    def pause(self, error: EtcdError, now: float) -> None:
        """Hold back all requests for PAUSE_SECONDS."""
        self._paused_until = now + PAUSE_SECONDS
        self._pause_reason = error.message

    def record_failures(self, failures: Sequence[tuple[steps.Step, BaseException]]) -> None:
        """Remember the failed requests that etcd may have executed anyway."""
        for step, error in failures:
            if isinstance(step, steps.EtcdStep) and isinstance(error, EtcdError) and error.uncertain:
                self._unconfirmed.append(step)
                if isinstance(step, steps.Defragment):
                    self._defragment_result = DefragmentResult(attempt=step.attempt, error=error)

    def record_success(self, planned: Sequence[steps.Step]) -> None:
        """Record steps that were executed."""
        for step in planned:
            if isinstance(step, steps.Defragment):
                self._defragment_result = DefragmentResult(attempt=step.attempt, error=None)

    def pop_confirmed(self, membership: Membership) -> tuple[steps.EtcdStep, ...]:
        """Return, once, the requests with an unknown outcome whose effect a quorum now confirms."""
        if not membership.confirmed:
            return ()
        confirmed = tuple(step for step in self._unconfirmed if _took_effect(step, membership))
        self._unconfirmed = []
        return confirmed


def _took_effect(step: steps.EtcdStep, membership: Membership) -> bool:
    match step:
        case steps.AddMember():
            return any(step.peer_url in member.peer_urls for member in membership.listed)
        case steps.RemoveMember():
            return all(member.id != step.member_id for member in membership.listed)
        case steps.PromoteMember():
            return any(member.id == step.member_id and not member.is_learner for member in membership.listed)
        case steps.MoveLeader():
            return membership.leader is not None and membership.leader.name == step.member
        case steps.DisarmAlarm():
            return step.alarm not in membership.alarms
        case steps.EnableDowngrade() | steps.CancelDowngrade():
            is_enabled = any(member.report and member.report.downgrade_target for member in membership.healthy)
            return is_enabled == isinstance(step, steps.EnableDowngrade)
        case steps.Defragment() | steps.CommitDatabase() | steps.FillLog() | steps.ChangeAuth():
            return False  # One observation cannot prove these.
        case _:
            assert_never(step)
