"""Turns what a helper pod reports into the progress of its task.

A task is a list of stages that count equally. The pod's status shows which container runs. An agent also reports its
phase, and how much of that is done (see `agent.common.progress`). Progress is only shown, and no decision may rest on
it. The one exception is `controllers.backup.plan.stalls`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from etcd_operator.core.helper.protocol import PROGRESS_PORT, Phase
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.network_policy import allow_from, operator_pods
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.percentage import format_percentage

#: The seconds between reconciles while a pod reports its progress.
PROGRESS_POLL_SECONDS = 2.0


@dataclass(frozen=True, kw_only=True, slots=True)
class ProgressReport:
    """An agent's phase, and how much of it is done. The unit depends on the phase."""

    phase: str
    done: int
    total: int


class NoProgress(Enum):
    """Why a request for a pod's progress had no result."""

    #: The pod accepted the connection but sent nothing. Its process is frozen, or blocked in a system call.
    SILENT = auto()
    #: The request says nothing about the process, for example because a NetworkPolicy blocked it.
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True)
class Stage:
    """A part of a task. `activity` is a sentence without its period. `phase` is None if the container reports none."""

    container: str
    activity: str
    phase: Phase | None = None


@dataclass(frozen=True, order=True, slots=True)
class TaskProgress:
    """The fraction of a task that is done, from 0 to 1, and the activity of its current stage."""

    fraction: float
    activity: str

    def __str__(self) -> str:
        return f"{self.activity} {format_percentage(self.fraction, 1)}."


def is_reporting(stages: Sequence[Stage], pod: Pod) -> bool:
    """Whether a container runs that serves its progress."""
    return bool(pod.ip) and any(stage.phase and pod.container(stage.container).running for stage in stages)


def measure_progress(stages: Sequence[Stage], pod: Pod, report: ProgressReport | None) -> TaskProgress | None:
    """Return the progress, or None before the first stage, after the last one, and while a container has failed."""
    for index, stage in enumerate(stages):
        status = pod.container(stage.container)
        if status.terminated and status.terminated.exit_code == 0:
            continue
        if status.terminated or status.is_stuck or (index == 0 and not status.running):
            return None
        for later_index, later in enumerate(stages[index:], index):
            if report and (later.container, later.phase) == (stage.container, report.phase):
                done = min(max(report.done, 0), report.total) / report.total if report.total > 0 else 0.0
                return TaskProgress((later_index + done) / len(stages), later.activity)
        return TaskProgress(index / len(stages), stage.activity)
    return None


def allow_progress_reads(operator_namespace: str) -> Manifest:
    """Build the ingress rule of a NetworkPolicy that lets the operator read the reports of a helper pod."""
    return allow_from([operator_pods(operator_namespace)], PROGRESS_PORT)
