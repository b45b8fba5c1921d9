"""Short digests that show whether a process uses the current certificates."""

import hashlib
from collections.abc import Mapping


def authority_digest(trusted: bytes) -> str:
    """By which a process that reads its authorities when it starts is told to be behind: of a ca.crt."""
    return hashlib.sha256(trusted).hexdigest()[:16]


def certificate_digest(access: Mapping[str, bytes]) -> str:
    """By which somebody who has a copy of a client Secret is told to be behind."""
    return hashlib.sha256(access.get("tls.crt", b"")).hexdigest()[:16]
