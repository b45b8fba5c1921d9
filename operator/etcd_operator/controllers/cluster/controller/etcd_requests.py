"""Tracks the controller's recent requests to one etcd cluster.

Callers pass the time in monotonic seconds. Persistent failures are tracked with all other writes in `core.rejections`.
"""

from dataclasses import replace
from datetime import timedelta

from etcd_operator.controllers.cluster.operations.common.steps import EtcdStep, MoveLeader, Step
from etcd_operator.controllers.cluster.state.members import Membership
from etcd_operator.controllers.cluster.state.observation import (
    LEADER_MOVE_MEMORY,
    LeaderMove,
    Observation,
    RequestResult,
)
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError

#: Pause in all requests after a failure that may be transient. Rules that do not need etcd run in the meantime.
PAUSE_SECONDS = 0.5
#: How soon after a move of the leadership a member that can reach the new leader hears from it.
NEW_LEADER_TIMEOUT = timedelta(seconds=3)


class RecentRequests:
    """Paces requests, and finds out whether a request without a clear response took effect."""

    def __init__(self) -> None:
        self._paused_until = 0.0
        self._pause_reason = ""
        self._refused_changes = 0
        self._unconfirmed: list[EtcdStep] = []
        self._last_result: RequestResult | None = None
        self._leader_moves: tuple[LeaderMove, ...] = ()

    def add_to(self, observed: Observation, now: float) -> Observation:
        """Return the observation with the results of recent requests."""
        pause = self._pause_reason if now < self._paused_until else ""
        self._leader_moves = tuple(
            _with_result(move, observed) for move in self._leader_moves if observed.at - move.at < LEADER_MOVE_MEMORY
        )
        return replace(
            observed,
            etcd_request_pause=pause,
            refused_changes=self._refused_changes,
            last_result=self._last_result,
            leader_moves=self._leader_moves,
        )

    def pause(self, error: EtcdError, now: float) -> None:
        """Hold back all requests for PAUSE_SECONDS."""
        self._paused_until = now + PAUSE_SECONDS
        self._pause_reason = error.message

    def record(self, step: Step, error: Exception | None) -> None:
        """Record the result of a step. `error` is None on success."""
        if not isinstance(step, EtcdStep):
            return
        if isinstance(error, EtcdError) and error.kind == ErrorKind.UNHEALTHY_CLUSTER:
            self._refused_changes += 1
        if error is not None:
            if not (isinstance(error, EtcdError) and error.uncertain):
                return  # etcd did not execute the request.
            self._unconfirmed.append(step)
        else:
            self._refused_changes = 0
            self._remember_move(step)
        if step.attempt is not None:
            self._last_result = RequestResult(attempt=step.attempt, error=error)

    def pop_confirmed(self, membership: Membership) -> tuple[EtcdStep, ...]:
        """Return, once, the requests with an unknown outcome whose effect a quorum now confirms."""
        if not membership.confirmed:
            return ()
        confirmed = tuple(step for step in self._unconfirmed if step.took_effect(membership))
        self._unconfirmed = []
        for step in confirmed:
            self._remember_move(step)
        return confirmed

    def _remember_move(self, step: EtcdStep) -> None:
        if isinstance(step, MoveLeader):
            self._leader_moves = (*self._leader_moves, step.move)


def _with_result(move: LeaderMove, observed: Observation) -> LeaderMove:
    """Record whether the member for which the leadership was moved has a leader now."""
    reports = (answer.status for answer in observed.answers.values() if answer.status)
    report = next((report for report in reports if report.member_id == move.unreached_id), None)
    if report is None:
        return move
    if report.leader_id:
        return replace(move, unreached_id=0)
    return replace(move, fault="follower") if observed.at - move.at >= NEW_LEADER_TIMEOUT else move
