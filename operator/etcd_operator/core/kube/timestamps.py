"""Timestamps in annotations. The API server does not validate them, so they can have any value."""

from datetime import datetime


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
