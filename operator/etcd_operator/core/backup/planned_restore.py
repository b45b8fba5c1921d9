"""What a safety snapshot stores about its EtcdRestore. Until the next backup, the store has no other trace of it."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Self

_FORMAT = re.compile(r"([a-z0-9.-]{1,80})/([a-z0-9.-]{0,253})/(\d{1,19})/(\d{1,11})", re.ASCII)


@dataclass(frozen=True, kw_only=True, slots=True)
class PlannedRestore:
    """A restore that was about to replace the data. Its text is "REQUEST/BACKUP/REVISION/UNIX_SECONDS".

    Attributes:
        request: Its ID in the restore history.
        backup, revision: The point that it restores. They are "" and 0 for an imported snapshot.
        expires_at: The members do not switch after this time.
    """

    request: str
    backup: str
    revision: int
    expires_at: datetime

    def __str__(self) -> str:
        return f"{self.request}/{self.backup}/{self.revision}/{int(self.expires_at.timestamp())}"

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Return None if the text is empty or invalid."""
        if (match := _FORMAT.fullmatch(text)) is None:
            return None
        expires_at = datetime.fromtimestamp(int(match[4]), UTC)
        return cls(request=match[1], backup=match[2], revision=int(match[3]), expires_at=expires_at)
