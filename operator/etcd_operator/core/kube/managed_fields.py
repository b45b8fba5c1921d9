"""Dates a user's request from `metadata.managedFields`.

The time in an entry is that of the manager's last change to any field, on the API server's clock. It dates a change
that was made while the operator was down. Cached objects have no entries.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta

from etcd_operator.api.base import ObjectMeta
from etcd_operator.core.kube.timestamps import timestamp_or

#: A running operator reads a new request within this time.
PROMPT_READ = timedelta(seconds=5)


def field_set_at(metadata: ObjectMeta, *path: str, now: datetime) -> datetime:
    """Return the latest time at which a field can have received its value.

    Without an entry, the result is `now`, which must be the API server's time.
    """
    return min((now, *_manager_times(metadata, path, now)))


def may_have_missed_spec(metadata: ObjectMeta, requested_at: datetime, now: datetime) -> bool:
    """Whether an object may have had another spec at `requested_at`, if the operator first reads that request `now`.

    A request that is read promptly counts as made with the current spec, because one `kubectl apply` can change both.
    """
    if now - requested_at <= PROMPT_READ:
        return False
    return any(time >= requested_at for time in _manager_times(metadata, ("spec",), now))


def _manager_times(metadata: ObjectMeta, path: tuple[str, ...], now: datetime) -> Iterator[datetime]:
    """Yield the time of each manager that owns the field or a part of it. `kubectl scale` records none."""
    for entry in metadata.managed_fields:
        fields = entry.get("fieldsV1")
        for name in path:
            fields = fields.get(f"f:{name}") if isinstance(fields, dict) else None
        if fields is not None and entry.get("time"):
            yield timestamp_or(entry["time"], now)
