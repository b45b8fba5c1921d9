"""Builds cert-manager CertificateRequests, and the Secret that holds their private keys until they are answered.

The operator requests certificates for its own keys instead of creating cert-manager Certificates. This lets the
operator withhold a certificate from a new CA until the members trust that CA. With a Certificate, cert-manager would
write the new certificate to the mounted Secret at once.
"""

import base64
from dataclasses import dataclass

from etcd_operator.api.cluster.tls import IssuerReference
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster, owned_metadata, with_extra_metadata
from etcd_operator.controllers.cluster.resources.secrets import LeafRequest
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import Manifest

CERTIFICATE_REQUEST = "CertificateRequest"


@dataclass(frozen=True, kw_only=True, slots=True)
class IssuerRequest:
    """A certificate that an issuer must sign. In the Secret of private keys, its entry is named `leaf.secret`.

    Attributes:
        lifetime: The requested validity, as a Go duration.
        context: A hash that is part of the request's name, so that a change forces a new request. It covers the
            certificate that the issuer last signed for the operator itself. For the request that discovers the issuer's
            CA, it also covers the annotation that starts a CA rotation.
        is_probe: The request only reveals the issuer's CA. It is for a key that is discarded, so nobody can use the
            certificate. The stored key only makes the request's name unique.
    """

    leaf: LeafRequest
    issuer: IssuerReference
    lifetime: str
    context: str
    is_probe: bool = False

    def name(self, key_pem: bytes) -> str:
        """Return the name of the CertificateRequest. Its spec is immutable, so each change gives another name."""
        leaf = self.leaf
        content = [key_pem.decode(), leaf.common_name, leaf.dns_names, leaf.ip_addresses]
        terms = [self.issuer.model_dump(), self.lifetime, self.context]
        return f"{leaf.secret}-{digest({'content': content, 'terms': terms})[:10]}"


def certificate_request(applied: AppliedCluster, request: IssuerRequest, *, name: str, csr_pem: bytes) -> Manifest:
    usages = ["digital signature", "client auth", *(["server auth"] if request.leaf.server else [])]
    return {
        "apiVersion": "cert-manager.io/v1",
        "kind": CERTIFICATE_REQUEST,
        "metadata": with_extra_metadata(applied, CERTIFICATE_REQUEST, owned_metadata(applied, name)),
        "spec": {
            "issuerRef": request.issuer.model_dump(),
            "request": base64.b64encode(csr_pem).decode(),
            "duration": request.lifetime,
            "usages": usages,
        },
    }
