"""Decides which backups of a schedule have expired.

A good backup is complete and verified (see `BackupRecord`).

A backup ages only while newer backups succeed. Nothing expires while backups fail or the operator is down, and the
first success afterward does not expire all older backups at once. A clock that jumps by years deletes nothing.
"""

from collections.abc import Iterator
from datetime import timedelta

from etcd_operator.api.schedule import Retention
from etcd_operator.controllers.schedule.state.observation import BackupRecord
from etcd_operator.core.backup.succession import Succession
from etcd_operator.core.timetable import Timetable


def expired_backups(
    backups: tuple[BackupRecord, ...], retention: Retention | None, timetable: Timetable, succession: Succession
) -> tuple[BackupRecord, ...]:
    """Return the backups to delete. Both the input and the result are sorted oldest first.

    For each etcd cluster ID, the last good backup and the one with the highest revision are always kept. They differ if
    a clock was wrong or etcd lost writes. Grouping by cluster ID keeps the writes that a restore has discarded.

    A backup taken without a quorum causes no other backup to expire, because its member may have been days behind.
    """
    if retention is None or succession.held:
        return ()
    good = [record for record in backups if record.good and not record.terminating]
    confirmed = [record for record in good if record.confirmed]
    by_revision = sorted(good, key=lambda record: record.revision)
    protected_names = {
        record.name
        for group in (good, confirmed, by_revision)
        for record in {record.cluster_id: record for record in group}.values()
    }
    # Keep a recreated EtcdBackup whose stored data could not be found or verified. That data may still be the last good
    # backup of an earlier etcd cluster.
    protected_names |= {backup.name for backup in backups if backup.recreated and not backup.good}
    protected_names |= succession.references
    return tuple(
        record
        for record, newer_count, age in reversed(list(_with_ages(backups, timetable, succession.deficient)))
        if newer_count
        and not record.running
        and record.name not in protected_names
        and _is_expired(newer_count, age, retention)
    )


def _with_ages(
    backups: tuple[BackupRecord, ...], timetable: Timetable, deficient: frozenset[str]
) -> Iterator[tuple[BackupRecord, int, timedelta]]:
    """Yield (backup, number of newer good backups, age), newest first. Those named in `deficient` do not count as good.

    The age is measured back from the newest good backup. A gap between backups counts for at most the longest scheduled
    interval encountered so far, so that an outage does not make the backups before it expire.
    """
    newer_count, successor_age, max_interval = 0, timedelta(), timedelta()
    successor: BackupRecord | None = None
    for record in reversed(backups):
        age = successor_age
        if successor is not None:
            gap = max(successor.created_at - record.created_at, timedelta())
            if gap > max_interval:
                max_interval = max(max_interval, timetable.interval(record.scheduled_at))
            age += min(gap, max_interval)
        yield record, newer_count, age
        if record.good and record.confirmed and not record.terminating and record.name not in deficient:
            # Extra bases can be frequent, and must not shorten the period that `keepLast` covers.
            newer_count, successor_age, successor = newer_count + (not record.is_extra), age, record


def _is_expired(newer_count: int, age: timedelta, retention: Retention) -> bool:
    """Return whether a backup exceeds every configured retention limit."""
    exceeds_count = retention.keep_last is None or newer_count >= retention.keep_last
    exceeds_age = retention.max_age is None or age.total_seconds() > retention.max_age.total_seconds()
    return exceeds_count and exceeds_age
