"""The type in which all controllers report why something does not work."""

from collections.abc import Sequence
from dataclasses import dataclass

#: A webhook can reject a write with a message of any length.
MAX_CAUSE_CHARACTERS = 800


@dataclass(frozen=True, kw_only=True, slots=True)
class Problem:
    """Why an object does not work or an operation cannot proceed.

    Attributes:
        reason: CamelCase code for a condition or an event. Decisions use the reason, never the message.
        message: Complete sentences that give the state, the cause and the action.
        transient: Whether the problem can resolve without user action.
        requeue_after: Seconds until time alone may change the problem, or None if it does not depend on time.
    """

    reason: str
    message: str
    transient: bool = False
    requeue_after: float | None = None


def sentences(*parts: str | None) -> str:
    """Join messages, skipping empty and repeated ones. Add the final period that errors of other programs may lack."""
    texts = filter(None, (part.strip() for part in parts if part))
    return " ".join(dict.fromkeys(text if text.endswith((".", "?", "!")) else f"{text}." for text in texts))


def count_of(count: int, noun: str) -> str:
    """Return a count with its noun: "1 key" or "2 keys"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def list_names(names: Sequence[str], *, limit: int = 5) -> str:
    """Join at most `limit` names for a message, and count the rest: "a, b and 3 more"."""
    omitted = len(names) - limit
    return ", ".join(names[:limit]) + (f" and {omitted} more" if omitted > 0 else "")
