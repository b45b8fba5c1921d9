"""Protobuf messages of numbers and bytes, without their definitions: enough for etcd's log. Pure."""

from collections.abc import Mapping
from typing import Any

_NUMBER, _BYTES = 0, 2


class DamagedError(Exception):
    """These bytes are no such message."""


def fields(encoded: bytes) -> dict[int, Any]:
    """The fields by their number: an int, or bytes for text and messages. Raises `DamagedError`."""
    found: dict[int, Any] = {}
    at, end = 0, len(encoded)
    try:
        while at < end:
            key, at = _number(encoded, at)
            value, at = _number(encoded, at)
            if key & 7 == _NUMBER:
                found[key >> 3] = value
            elif key & 7 == _BYTES:
                start, at = at, at + value
                found[key >> 3] = encoded[start:at]
            else:
                raise DamagedError(f"a field of type {key & 7}")
    except IndexError:
        at = end + 1
    if at > end:
        raise DamagedError("a field is cut short")
    return found


def _number(encoded: bytes, at: int) -> tuple[int, int]:
    """The number that begins there, and where it ends."""
    byte = encoded[at]
    value, shift = byte & 0x7F, 7
    while byte & 0x80:
        at += 1
        byte = encoded[at]
        value |= (byte & 0x7F) << shift
        shift += 7
    return value, at + 1


def message(values: Mapping[int, int | bytes]) -> bytes:
    """The message with these fields."""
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
