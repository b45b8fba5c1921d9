"""A schemaless protobuf codec for varint and length-delimited fields, which are all that etcd's WAL needs."""

from collections.abc import Mapping
from typing import Any

_NUMBER, _BYTES = 0, 2


class DamagedError(Exception):
    """The bytes are not a valid message."""


def fields(encoded: bytes) -> dict[int, Any]:
    """Return the values by field number. Strings and nested messages stay bytes. Raises `DamagedError`."""
    values: dict[int, Any] = {}
    offset, end = 0, len(encoded)
    try:
        while offset < end:
            key, offset = _number(encoded, offset)
            value, offset = _number(encoded, offset)
            if key & 7 == _NUMBER:
                values[key >> 3] = value
            elif key & 7 == _BYTES:
                start, offset = offset, offset + value
                values[key >> 3] = encoded[start:offset]
            else:
                raise DamagedError(f"a field of type {key & 7}")
    except IndexError:
        offset = end + 1
    if offset > end:
        raise DamagedError("a field is cut short")
    return values


def _number(encoded: bytes, offset: int) -> tuple[int, int]:
    """Return the varint at `offset` and the offset after it."""
    byte = encoded[offset]
    value, shift = byte & 0x7F, 7
    while byte & 0x80:
        offset += 1
        byte = encoded[offset]
        value |= (byte & 0x7F) << shift
        shift += 7
    return value, offset + 1


def message(values: Mapping[int, int | bytes]) -> bytes:
    """Encode a message from its values by field number."""
    encoded = bytearray()
    for field, value in values.items():
        if isinstance(value, bytes):
            encoded += _encoded(field << 3 | _BYTES) + _encoded(len(value)) + value
        else:
            encoded += _encoded(field << 3 | _NUMBER) + _encoded(value)
    return bytes(encoded)


def _encoded(number: int) -> bytes:
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)
