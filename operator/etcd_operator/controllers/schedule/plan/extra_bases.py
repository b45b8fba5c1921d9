"""Decides which extra bases expire before their time. Unlike scheduled backups, nothing else limits their number."""

from collections.abc import Collection, Iterator
from itertools import pairwise

from etcd_operator.api.schedule import MAX_RECOVERY_WINDOWS
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, without
from etcd_operator.controllers.schedule.state.recording import base_of, replayable_recording
from etcd_operator.core.store.retention import Limits

#: With only `keepLast`, that many bases that follow a gap are kept, but at least this many. It must exceed
#: `PROMPT_EXTRA_BASES`, which counts the bases that remain.
MIN_BASES_AFTER_GAPS = 9


def surplus_bases(observed: Observation, limits: Limits, expired: Collection[BackupRecord]) -> list[BackupRecord]:
    """Return the extra bases that no window needs, and the oldest ones if the recording has very many gaps."""
    if not any(backup.is_extra for backup in observed.backups):
        return []
    exempt_names = observed.succession.deficient | observed.succession.references
    kept = without(observed.base_backups, expired)
    bases = [backup for backup in kept if backup.confirmed and backup.name not in exempt_names]
    last_revisions = {backup.timeline_id: backup.revision for backup in sorted(bases, key=lambda item: item.revision)}
    # The last backup of a version is the way back from an upgrade.
    last_names = {(backup.timeline_id, backup.etcd_version): backup.name for backup in bases}
    extra = [
        backup
        for backup in bases
        if backup.is_extra
        and backup.name != last_names[backup.timeline_id, backup.etcd_version]
        and backup.revision < last_revisions[backup.timeline_id]
    ]
    reachable_names = {backup.name for backup in _reachable_bases(observed, bases)}
    reachable = [backup for backup in extra if backup.name in reachable_names]
    has_period = (limits.window or limits).max_age_seconds is not None
    limit = max(limits.keep_last or 0, MAX_RECOVERY_WINDOWS if has_period else MIN_BASES_AFTER_GAPS)
    # One kind at a time, because the base from which another is reachable can be one of the oldest.
    return reachable or extra[:-limit]


def _reachable_bases(observed: Observation, bases: list[BackupRecord]) -> Iterator[BackupRecord]:
    """Yield the bases that a replay from the previous one reaches, with the same keys, users and roles."""
    recording = replayable_recording(observed)
    if recording is None or observed.recorder.report is None:
        return
    for earlier, later in pairwise(bases):
        is_alike = (earlier.timeline_id, set(earlier.recipients)) == (later.timeline_id, set(later.recipients))
        reach = base_of(observed, earlier).reach(recording)
        if is_alike and earlier.auth_version == later.auth_version and earlier.revision <= later.revision <= reach:
            yield later
