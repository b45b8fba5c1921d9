"""A schemaless protobuf codec for varint and length-delimited fields.

etcd's files and the metadata of Kubernetes objects need no other types.
"""

from collections.abc import Iterator, Mapping
from typing import Any

_WIRE_VARINT, _WIRE_BYTES = 0, 2


class DamagedError(Exception):
    """The bytes are not a valid message."""


def decode_fields(encoded: bytes) -> dict[int, Any]:
    """Return the values by field number. Strings and nested messages stay bytes. Raises `DamagedError`."""
    return dict(_fields(encoded))


def decode_repeated(encoded: bytes, number: int) -> list[Any]:
    """Return all values of a repeated field of strings or messages. Raises `DamagedError`."""
    return [value for field, value in _fields(encoded) if field == number]


def _fields(encoded: bytes) -> Iterator[tuple[int, Any]]:
    offset, end = 0, len(encoded)
    try:
        while offset < end:
            key, offset = _decode_varint(encoded, offset)
            value, offset = _decode_varint(encoded, offset)
            if key & 7 == _WIRE_VARINT:
                yield key >> 3, value
            elif key & 7 == _WIRE_BYTES:
                start, offset = offset, offset + value
                yield key >> 3, encoded[start:offset]
            else:
                raise DamagedError(f"a field has the unsupported wire type {key & 7}")
    except IndexError:
        offset = end + 1
    if offset > end:
        raise DamagedError("a field is truncated")


def _decode_varint(encoded: bytes, offset: int) -> tuple[int, int]:
    """Return the varint at `offset` and the offset after it."""
    byte = encoded[offset]
    value, shift = byte & 0x7F, 7
    while byte & 0x80:
        offset += 1
        byte = encoded[offset]
        value |= (byte & 0x7F) << shift
        shift += 7
    return value, offset + 1


def encode_fields(values: Mapping[int, int | bytes]) -> bytes:
    """Encode a message from its values by field number."""
    encoded = bytearray()
    for field, value in values.items():
        if isinstance(value, bytes):
            encoded += _encode_varint(field << 3 | _WIRE_BYTES) + _encode_varint(len(value)) + value
        else:
            encoded += _encode_varint(field << 3 | _WIRE_VARINT) + _encode_varint(value)
    return bytes(encoded)


def without_field(encoded: bytes, *path: int) -> bytes:
    """Remove a field, given the numbers of the messages around it and then its own. Raises `DamagedError`."""
    number, *inner = path
    return b"".join(
        encode_fields({field: without_field(value, *inner) if field == number else value})
        for field, value in _fields(encoded)
        if field != number or inner
    )


def _encode_varint(number: int) -> bytes:
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)
