"""The fingerprints of revisions."""

import pytest

from etcd_operator.core.etcd.fingerprint import can_be_same_revision, fingerprint_of

PUT, DELETION = fingerprint_of([b"key"], [], 5), fingerprint_of([], [b"key"], 5)
COMPACTED = fingerprint_of([], [], 5)


def test_fingerprints_are_those_that_stored_segments_have() -> None:
    assert fingerprint_of([b"first", b"second"], [b"key"], 5) == 5 << 32 | 493157375
    assert fingerprint_of([], [b"first", b"second"], 5) == 5 << 32 | 493157375


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (PUT, fingerprint_of([b"other"], [], 5), False),
        (PUT, fingerprint_of([b"key"], [b"deleted"], 5), True),
        (PUT, COMPACTED, True),
        (DELETION, fingerprint_of([], [b"other"], 5), False),
        (DELETION, fingerprint_of([], [b"earlier", b"key"], 5), False),
        (DELETION, COMPACTED, True),
        (PUT, fingerprint_of([b"key"], [], 4), False),
        (DELETION, fingerprint_of([], [], 4), False),
    ],
)
def test_only_what_a_compaction_removes_may_differ(first: int, second: int, expected: bool) -> None:
    assert (can_be_same_revision(first, second), can_be_same_revision(second, first)) == (expected, expected)
