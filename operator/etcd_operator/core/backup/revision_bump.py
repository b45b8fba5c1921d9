"""How far the revision advances in a restore, a rollback or a quorum recovery.

Clients treat a higher revision as newer, so the restored data must start above every revision that they have seen. The
last revision of a deleted cluster or a lost member is unknown. The data therefore starts at the clock
revision: the seconds since `CLOCK_EPOCH` times `CLOCK_REVISIONS_PER_SECOND`. That value grows faster than the revision
of an etcd under sustained writes.
"""

from datetime import UTC, datetime

#: With these values, revisions stay below 1e14 until 2088. lua-cjson, which APISIX uses, encodes only 14 digits.
CLOCK_EPOCH = datetime(2025, 1, 1, tzinfo=UTC)
CLOCK_REVISIONS_PER_SECOND = 50_000
#: The new revision is at least this far above the highest known one. The clock revision gains this in 20 s.
MIN_GAP_REVISIONS = 1_000_000
#: Used instead if the highest known revision is far above the clock revision. etcd's disaster recovery guide uses it.
FALLBACK_GAP_REVISIONS = 1_000_000_000


def revision_bump(*, source: int, highest: int, now: datetime) -> int:
    """Return the value for `etcdutl snapshot restore --bump-revision`.

    Args:
        source: Revision of the data to restore, or a lower bound for it.
        highest: Highest revision that the cluster is known to have reached.
        now: Current time.
    """
    highest = max(highest, source)
    clock = int((now - CLOCK_EPOCH).total_seconds() * CLOCK_REVISIONS_PER_SECOND)
    if highest > clock + 10 * MIN_GAP_REVISIONS:
        return highest + FALLBACK_GAP_REVISIONS - source
    return max(clock, highest + MIN_GAP_REVISIONS) - source
