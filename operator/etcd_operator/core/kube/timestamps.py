"""Timestamps in metadata. The API server does not validate those in annotations, so they can have any value."""

from datetime import datetime

from etcd_operator.api.base import ObjectMeta


def timestamp(moment: datetime | None) -> str:
    """Format a UTC time in whole seconds, as Kubernetes does. Return "" for `None`."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ") if moment else ""


def parse_timestamp(text: str) -> datetime:
    """Parse an RFC 3339 timestamp. Raises ValueError if it is invalid or has no time zone."""
    time = datetime.fromisoformat(text)
    if time.tzinfo is None:
        raise ValueError(f"{text} has no time zone")
    return time


def timestamp_or(text: str | None, default: datetime) -> datetime:
    """Parse an RFC 3339 timestamp. Return `default` if it is missing, is invalid or has no time zone."""
    try:
        return parse_timestamp(text or "")
    except ValueError:
        return default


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
