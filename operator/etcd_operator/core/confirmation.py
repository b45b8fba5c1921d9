"""Consent by repeating an ID that the status shows, for a quorum recovery and for the cutover of a migration.

A confirmation expires, but a spec does not say when it was written. The operator therefore remembers when it last read
the object without the confirmation, and counts from then. A confirmation that was written during a long absence of the
operator has expired when it is first seen.
"""

from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api.base import ObjectMeta
from etcd_operator.core.kube.compare import digest

_PREFIX_CHARS = 6


@dataclass(frozen=True, kw_only=True, slots=True)
class Unconfirmed:
    """The last live read in which the spec did not confirm the ID. A cached object could be older than `at`."""

    id: str
    at: datetime


def new_confirmation_id(metadata: ObjectMeta, fresh_id: str) -> str:
    """Return an ID that is valid only for this object. `fresh_id` must be random."""
    return _prefix(metadata) + fresh_id


def is_issued_for(metadata: ObjectMeta, confirmation_id: str) -> bool:
    """Whether the ID belongs to this object. A backup tool can recreate an object with the status of an earlier one."""
    return confirmation_id.startswith(_prefix(metadata))


def _prefix(metadata: ObjectMeta) -> str:
    return digest({"uid": metadata.uid})[:_PREFIX_CHARS]


def earliest_confirmation(confirmation_id: str, unconfirmed: Unconfirmed | None) -> datetime | None:
    """Return the earliest time at which the ID can have been confirmed, or None if this process does not know."""
    return unconfirmed.at if unconfirmed and unconfirmed.id == confirmation_id else None
