"""A compact encoding that tells the operator which backups are still in a store.

A backup is *present* if a listing shows both its manifest and its data file, and no damage. Its *fingerprint* is a
digest of the data file's name. The recorder reports all fingerprints. A backup pod receives the expected fingerprints
and returns a bitmask, because a termination message is limited to 4 KiB.
"""

import hashlib
import re
from collections.abc import Collection, Sequence
from typing import Final

from etcd_operator.core.store.metadata import manifest_name

#: The most fingerprints that a backup's pod looks for, and that a recorder reports.
MAX_EXPECTED: Final = 1000
MAX_REPORTED: Final = 5000
#: See `core.helper.protocol.data_name`.
DATA_NAME: Final = re.compile(r"([a-z0-9.-]+)\.[^.]+\.db\.zst(\.age)?")
_UPLOAD_NUMBER: Final = re.compile(r"(\.[0-9a-f]{8})-[0-9]+(\.db\.zst(\.age)?)$")


def first_upload_name(data_file: str) -> str:
    """Return the name of a data file without the number of its upload."""
    return _UPLOAD_NUMBER.sub(r"\1\2", data_file)


def fingerprint(data_file: str) -> str:
    return hashlib.sha256(first_upload_name(data_file).encode()).hexdigest()[:8]


def present_backups(files: Collection[str], damaged: Collection[str] = ()) -> frozenset[str]:
    """Return the fingerprints of the backups that are present. `damaged` has names of backups."""
    matches = (match for match in map(DATA_NAME.fullmatch, files) if match and match[1] not in damaged)
    return frozenset(fingerprint(match[0]) for match in matches if manifest_name(match[1]) in files)


def encode_missing(expected: Sequence[str], present: Collection[str]) -> str:
    """Return a hexadecimal number that has a bit set for each expected backup that is missing."""
    return f"{sum(1 << index for index, item in enumerate(expected) if item not in present):x}"


def decode_presence(expected: Sequence[str], missing: object) -> dict[str, bool]:
    """Return whether each expected backup is present, or {} if `missing` is not a result of `encode_missing`."""
    if not isinstance(missing, str) or not re.fullmatch(f"[0-9a-f]{{1,{MAX_EXPECTED // 4}}}", missing):
        return {}
    bits = int(missing, 16)
    return {item: not bits >> index & 1 for index, item in enumerate(expected)}
