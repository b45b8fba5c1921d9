"""Dates a user's request from `metadata.managedFields`."""

from datetime import datetime

from etcd_operator.api.base import ObjectMeta
from etcd_operator.core.kube.timestamps import timestamp_or


def field_set_at(metadata: ObjectMeta, *path: str, now: datetime) -> datetime:
    """Return the latest time at which a field can have received its value, on the API server's clock.

    The time in a managedFields entry is that of the manager's last change to any field. It dates a change that was made
    while the operator was down. Without an entry, the result is `now`, which must be the API server's time.
    """
    times = [now]
    for entry in metadata.managed_fields:
        fields = entry.get("fieldsV1")
        for name in path:
            fields = fields.get(f"f:{name}") if isinstance(fields, dict) else None
        if fields is not None:
            times.append(timestamp_or(entry.get("time"), now))
    return min(times)
