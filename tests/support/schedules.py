"""Builders for EtcdBackupSchedule observations."""

from datetime import UTC, datetime, timedelta
from typing import Any

from etcd_operator.api import EtcdBackupSchedule
from etcd_operator.controllers.schedule.state.observation import Made, Observation

#: The default schedule runs every 30 minutes. It is created at 08:30 and observed at 09:01.
BORN = datetime(2026, 11, 21, 8, 30, tzinfo=UTC)
NOW = datetime(2026, 11, 21, 9, 1, tzinfo=UTC)


def manifest(*, status: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    defaults = {"clusterRef": {"name": "a"}, "schedule": "*/30 * * * *", "store": {"volume": {"claimName": "backups"}}}
    metadata = {"name": "a", "namespace": "ns", "uid": "u-a", "generation": 1, "resourceVersion": "1"}
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdBackupSchedule",
        "metadata": {**metadata, "creationTimestamp": BORN.strftime("%Y-%m-%dT%H:%M:%SZ")},
        "spec": {**defaults, **spec},
        "status": status or {},
    }


def seen(*backups: Made, at: datetime = NOW, status: dict[str, Any] | None = None, **spec: Any) -> Observation:
    raw = manifest(status=status, **spec)
    return Observation(schedule=EtcdBackupSchedule.model_validate(raw), raw=raw, at=at, backups=backups)


def made(scheduled: datetime = BORN, *, state: str = "good", **other: Any) -> Made:
    """Build a scheduled backup. `state` is "good", "failed" or "running"."""
    name = f"a-{scheduled:%Y%m%d-%H%M}"
    defaults = {"uid": f"u-{name}", "version": "1", "etcd": "e1", "bytes": 2**20}
    fields = {
        "running": state == "running",
        "good": state == "good",
        "why": "the store is away" if state == "failed" else "",
    }
    return Made(**{"name": name, "scheduled": scheduled, "created": scheduled, **defaults, **fields, **other})


def row(
    count: int, *, every: timedelta = timedelta(minutes=30), last: datetime = NOW, **other: Any
) -> tuple[Made, ...]:
    """Build `count` evenly spaced backups, oldest first."""
    return tuple(made(last - number * every, **other) for number in reversed(range(count)))
