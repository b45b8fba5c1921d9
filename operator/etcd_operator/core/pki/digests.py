"""Short digests that show whether a process uses the current certificates."""

import hashlib
from collections.abc import Mapping


def ca_bundle_digest(ca_bundle: bytes) -> str:
    """Hash a ca.crt, to detect a process that started with an outdated CA bundle."""
    return hashlib.sha256(ca_bundle).hexdigest()[:16]


def certificate_digest(access: Mapping[str, bytes]) -> str:
    """Hash the certificate in a client Secret's data, to detect an outdated copy."""
    return hashlib.sha256(access.get("tls.crt", b"")).hexdigest()[:16]
