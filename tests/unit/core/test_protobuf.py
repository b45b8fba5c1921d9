"""Tests for the schemaless protobuf reader."""

import pytest

from etcd_operator.core.protobuf import DamagedError, decode_fields, encode_fields, has_more_fields


def test_largest_number_is_read() -> None:
    assert decode_fields(encode_fields({1: 2**64 - 1})) == {1: 2**64 - 1}


def test_number_of_more_than_ten_bytes_is_rejected() -> None:
    with pytest.raises(DamagedError, match="too long"):
        decode_fields(b"\x08" + b"\xff" * 10 + b"\x01")


@pytest.mark.parametrize("encoded", [b"\x08", b"\x08\x80", b"\x0a\x02a"])
def test_truncated_field_is_rejected(encoded: bytes) -> None:
    with pytest.raises(DamagedError, match="truncated"):
        decode_fields(encoded)


def test_counting_stops_after_the_limit() -> None:
    encoded = encode_fields({1: 1, 2: b"\xff", 3: b""})
    assert not has_more_fields(encoded, 3)
    assert has_more_fields(encoded + b"\xff", 2)
