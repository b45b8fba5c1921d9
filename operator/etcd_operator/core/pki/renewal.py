"""Decides when a certificate must be reissued."""

import ipaddress
from collections.abc import Collection, Iterable
from datetime import datetime, timedelta

from etcd_operator.core.pki.inspection import CertInfo, inspect, signed_by


def needs_renewal(
    info: CertInfo, *, desired_names: Collection[str], now: datetime, renew_before: timedelta, ca: bytes
) -> str | None:
    """Return a user-facing reason to reissue the certificate, or None if there is none.

    A certificate that expires with its CA is not renewed for age. Each replacement would be due sooner, and the
    constant renewals would starve the CA rotation. This caused a quorum loss in an experiment.

    Args:
        desired_names: DNS names and IP addresses. A missing or an extra name requires renewal.
        renew_before: Time before expiry. It is capped at half the lifetime, so that a new certificate is never due.
        ca: PEM certificate of the current signing CA, against which the signature is verified.
    """
    due = info.not_after - min(renew_before, (info.not_after - info.not_before) / 2)
    if now >= due and info.not_after < inspect(ca).not_after:
        return f"{'expired' if now >= info.not_after else 'expires'} at {info.not_after:%Y-%m-%d %H:%M} UTC"
    if now < info.not_before:
        return f"not valid before {info.not_before:%Y-%m-%d %H:%M} UTC"
    if not signed_by(info.pem, ca):
        return "signed by another authority"
    actual, desired = _normalize_names(info.names), _normalize_names(desired_names)
    if missing := sorted(desired - actual):
        return f"does not name {', '.join(missing)}"
    if surplus := sorted(actual - desired):
        return f"still names {', '.join(surplus)}"
    return None


def _normalize_names(names: Iterable[str]) -> frozenset[str]:
    """Canonicalize IP addresses and lowercase DNS names for comparison."""
    return frozenset(_address(name) or name.lower() for name in names)


def _address(name: str) -> str | None:
    try:
        return str(ipaddress.ip_address(name))
    except ValueError:
        return None
