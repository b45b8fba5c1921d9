"""What one round saw of a schedule: everything that its rules may judge by, and nothing else.

Pure.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal
from zlib import crc32

from etcd_operator.api import EtcdBackupSchedule
from etcd_operator.core.kube.names import Manifest

#: So far may the clock of the API server be ahead of the operator's.
CLOCKS_DIFFER = timedelta(minutes=10)


@dataclass(frozen=True, kw_only=True, slots=True)
class Made:
    """An EtcdBackup of the schedule.

    scheduled: the moment that it was made for; created: as the API server has it. running: it has not ended; waiting:
    what keeps it from beginning; good: it is whole and was read back; confirmed: besides, a quorum vouched that it
    lacks nothing, and where it was to be restored for a trial, it was (untried: why not). etcd: the cluster ID of the
    etcd that it is of; revision: that etcd's when it was made; bytes: its size, unpacked. replaces: the names of those
    whose place it took before they had ended. policy: what becomes of its data when it is deleted; finalizers: what it
    stays for until then. why: what kept it from being good.
    """

    name: str
    uid: str
    version: str
    scheduled: datetime
    created: datetime
    running: bool
    good: bool
    waiting: str = ""
    confirmed: bool = True
    untried: str = ""
    going: bool = False
    etcd: str = ""
    revision: int = 0
    bytes: int = 0
    replaces: frozenset[str] = frozenset()
    policy: Literal["Retain", "Delete"] = "Retain"
    finalizers: tuple[str, ...] = ()
    why: str = ""
    #: The object refers to a backup that was stored earlier. `created` is then the time of that backup.
    recreated: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """One observation of a schedule."""

    schedule: EtcdBackupSchedule
    raw: Manifest
    at: datetime
    #: Its EtcdBackups, the oldest first, see `backups.in_order`.
    backups: tuple[Made, ...] = ()

    @property
    def delay(self) -> timedelta:
        """How long after its moment a run begins: within that minute, at a second of each schedule's own.

        A thousand that say `0 * * * *` would else start a thousand pods at once.
        """
        return timedelta(seconds=crc32(self.schedule.metadata.uid.encode()) % 60)

    @property
    def good(self) -> tuple[Made, ...]:
        """Those that an etcd can be restored from, the oldest first.

        Without a quorum a member may have been asked that was behind for days: what has less than an earlier one does
        not pass for the last.
        """
        found, furthest = list[Made](), dict[str, int]()
        for each in self.backups:
            if not each.good or each.going:
                continue
            if each.confirmed or each.revision >= furthest.get(each.etcd, 0):
                found.append(each)
            furthest[each.etcd] = max(each.revision, furthest.get(each.etcd, 0))
        return tuple(found)

    @property
    def last_good(self) -> Made | None:
        """The backup that a restore by `scheduleRef` uses. It is unknown while a newer one is being looked up."""
        if not self.good:
            return None
        last = self.good[-1]
        newer = self.backups[self.backups.index(last) + 1 :]
        return None if any(backup.recreated and backup.running and not backup.going for backup in newer) else last

    @property
    def running(self) -> tuple[Made, ...]:
        """Unfinished runs. A recreated EtcdBackup is not a run: replacing it would delete a complete backup."""
        return tuple(each for each in self.backups if each.running and not each.going and not each.recreated)

    @property
    def replaced(self) -> tuple[Made, ...]:
        """Those that have not ended, though others have taken their place; but for those that are whole already."""
        names = {name for each in self.backups for name in each.replaces}
        return tuple(each for each in self.running if each.name in names and not each.revision)
