"""The rules for verifying a certificate with `ssl`, which are the same for every Python version."""

import ssl


def accept_cas_like_go(context: ssl.SSLContext) -> None:
    """Accept the CAs that kubectl and etcd accept. The chain, the dates and the host name are still verified.

    From 3.13, Python by default rejects a CA without key usage or key identifiers, which older MicroK8s and EKS
    clusters have. Before 3.13, it rejects a trusted CA that is not a root.
    """
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
