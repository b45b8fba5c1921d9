"""Parses and compares the versions of etcd."""

import re


def minor(version: str) -> str:
    """Return the minor version, such as `3.6` for `3.6.18`."""
    return ".".join(version.split(".")[:2])


def minor_number(version: str) -> tuple[int, int]:
    """Return (major, minor) for comparisons."""
    first, second = version_number(version)[:2]
    return first, second


def version_number(version: str) -> tuple[int, ...]:
    """Return up to three numbers for comparisons, without a suffix such as `-alpha.0`. The text can be anything."""
    return tuple(int(number) for number in re.findall("[0-9]{1,9}", version)[:3])


def needs_all_voters_to_add_member(version: str) -> bool:
    """Whether this etcd adds a member only while it is connected to every voter (mayAddMember in server/etcdserver)."""
    number = version_number(version)
    return number < (3, 5, 30) or (3, 6) <= number < (3, 6, 11)
