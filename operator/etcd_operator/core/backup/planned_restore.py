"""What a safety snapshot stores about its EtcdRestore. Until the next backup, the store has no other trace of it."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Self

#: A switch that begins just before the expiry takes some time, and clocks differ.
_SWITCH_TOLERANCE = timedelta(minutes=5)
_FORMAT = re.compile(r"([a-z0-9.-]{1,80}(?:/rollback)?)/([a-z0-9.-]{0,253})/(\d{1,19})/(\d{1,11})", re.ASCII)


@dataclass(frozen=True, kw_only=True, slots=True)
class PlannedRestore:
    """A restore or rollback that was about to replace the data. Its text is "REQUEST/BACKUP/REVISION/UNIX_SECONDS".

    Attributes:
        request: Its entry in the restore history.
        backup: The stored backup that it starts from, or "" for an imported snapshot or a rollback.
        revision: The revision that it restores, or 0 for that of the backup.
        expires_at: No switch of the members begins after this time.
    """

    request: str
    backup: str
    revision: int
    expires_at: datetime

    @property
    def is_rollback(self) -> bool:
        return self.request.endswith("/rollback")

    def may_switch_after(self, time: datetime) -> bool:
        return time <= self.expires_at + _SWITCH_TOLERANCE

    def __str__(self) -> str:
        return f"{self.request}/{self.backup}/{self.revision}/{int(self.expires_at.timestamp())}"

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Return None if the text is empty or invalid."""
        if (match := _FORMAT.fullmatch(text)) is None:
            return None
        expires_at = datetime.fromtimestamp(int(match[4]), UTC)
        return cls(request=match[1], backup=match[2], revision=int(match[3]), expires_at=expires_at)
