"""Tracks the controller's recent requests to one etcd cluster.

Callers pass the time in monotonic seconds. Persistent failures are tracked with all other writes in `rejections`.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import assert_never

from etcd_operator.controllers.cluster.plan.common import steps
from etcd_operator.controllers.cluster.state.members import Membership
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.errors import EtcdError

#: Pause in all requests after a failure that may be transient. Rules that do not need etcd run in the meantime.
PAUSE_SECONDS = 0.5
#: Delay before a member is defragmented again. Each attempt blocks the member and can fill its volume.
DEFRAGMENT_RETRY_SECONDS = 600.0


class RecentRequests:
    """Paces requests, and finds out whether a request without a clear response took effect."""

    def __init__(self) -> None:
        self._paused_until = 0.0
        self._pause_reason = ""
        self._unconfirmed: list[steps.EtcdStep] = []
        #: By member, the time of the last defragmentation and its error.
        self._defragmentations: dict[str, tuple[float, EtcdError | None]] = {}

    def add_to(self, observed: Observation, now: float) -> Observation:
        """Return the observation with the results of recent requests."""
        defragmented = {
            member: error
            for member, (attempted_at, error) in self._defragmentations.items()
            if now - attempted_at < DEFRAGMENT_RETRY_SECONDS
        }
        refusal = self._pause_reason if now < self._paused_until else ""
        return replace(observed, membership_refusal=refusal, defragmented=defragmented)

    def pause(self, error: EtcdError, now: float) -> None:
        """Hold back all requests for PAUSE_SECONDS."""
        self._paused_until = now + PAUSE_SECONDS
        self._pause_reason = error.message

    def record_failures(self, failures: Sequence[tuple[steps.Step, BaseException]], now: float) -> None:
        """Remember the failed requests that etcd may have executed anyway."""
        for step, error in failures:
            if isinstance(step, steps.EtcdStep) and isinstance(error, EtcdError) and error.uncertain:
                self._unconfirmed.append(step)
                if isinstance(step, steps.Defragment):
                    self._defragmentations[step.member] = (now, error)

    def record_success(self, planned: Sequence[steps.Step], now: float) -> None:
        """Record steps that were executed."""
        for step in planned:
            if isinstance(step, steps.Defragment):
                self._defragmentations[step.member] = (now, None)
            elif isinstance(step, steps.DisarmAlarm):
                self._defragmentations.clear()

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
        case steps.Defragment() | steps.CommitDatabase() | steps.FillLog():
            return False  # One observation cannot prove these.
        case _:
            assert_never(step)
