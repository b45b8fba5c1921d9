"""The fingerprints of revisions."""

import pytest

from etcd_operator.core.etcd.fingerprint import can_be_same_revision, fingerprint_of

PUT, DELETION = fingerprint_of([b"key"], []), fingerprint_of([], [b"key"])
COMPACTED = fingerprint_of([], [])


def test_fingerprints_are_those_that_stored_segments_have() -> None:
    assert fingerprint_of([b"first", b"second"], [b"key"]) == 493157375
    assert fingerprint_of([], [b"first", b"second"]) == 493157374


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (PUT, fingerprint_of([b"other"], []), False),
        (PUT, fingerprint_of([b"key"], [b"deleted"]), True),
        (PUT, DELETION, False),
        (PUT, COMPACTED, False),
        (DELETION, fingerprint_of([], [b"other"]), False),
        (DELETION, fingerprint_of([], [b"earlier", b"key"]), False),
        (DELETION, COMPACTED, True),
    ],
)
def test_only_what_a_compaction_removes_may_differ(first: int, second: int, expected: bool) -> None:
    assert (can_be_same_revision(first, second), can_be_same_revision(second, first)) == (expected, expected)
