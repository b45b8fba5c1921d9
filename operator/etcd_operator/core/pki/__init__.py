"""Issues and inspects CAs and leaf certificates, and decides when to renew them.

Callers pass in the time. The interface uses PEM bytes, so other packages do not depend on `cryptography` types.
"""

from etcd_operator.core.pki.inspection import CertInfo, PKIError, bundle, inspect, key_matches, signed_by, split_bundle
from etcd_operator.core.pki.issuing import Authority, Leaf, issue, new_authority
from etcd_operator.core.pki.renewal import needs_renewal

__all__ = [
    "Authority",
    "CertInfo",
    "Leaf",
    "PKIError",
    "bundle",
    "inspect",
    "issue",
    "key_matches",
    "needs_renewal",
    "new_authority",
    "signed_by",
    "split_bundle",
]
