"""Builders for clusters with fragmented databases."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from etcd_operator.controllers.cluster.state.observation import Observation
from support.builders import NOW, observation

MI = 2**20


def with_reports(observed: Observation, *members: str, **changes: Any) -> Observation:
    """Change the status responses of these members, or of all."""
    answers = dict(observed.answers)
    for name in members or answers:
        report = answers[name].status
        assert report is not None
        answers[name] = replace(answers[name], status=replace(report, **changes))
    return replace(observed, answers=answers)


def cluster(size: int = 1700, in_use: int = 500, *, recorded: dict[str, Any] | None = None, **spec: Any) -> Observation:
    """Build a cluster with these sizes in MiB. By default, its space has been unused for an hour."""
    status = {"fragmentedSince": NOW - timedelta(hours=1), **(recorded or {})}
    observed = observation(status={"phase": "Ready", "observedGeneration": 1, "defragmentation": status}, **spec)
    return with_reports(observed, db_size=size * MI, db_size_in_use=in_use * MI)
