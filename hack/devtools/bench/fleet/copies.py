"""Copies a simulated cluster to other namespaces, directly in the API server's etcd.

Creating a cluster through the API takes seconds of CPU time, mostly in the control plane. A copy takes milliseconds.
Most objects are stored as protobuf, so every substitution must keep the length of what it replaces.
"""

import ipaddress
import re
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import grpc
from aetcd import rpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from devtools.bench.fleet.digests import Digests, Secrets
from devtools.bench.fleet.tenants import Tenant
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.names import CLIENT_PORT
from localcluster.host.addresses import SERVICES
from localcluster.nodes.node import Node

_UID = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_ADDRESSES = b"/registry/ipaddresses/"
#: Cluster-scoped objects that belong to the namespace that they mention.
_DEPENDENT_PREFIXES = (b"/registry/persistentvolumes/", _ADDRESSES)
TIMEOUT_SECONDS = 60.0

Substitutions = dict[bytes, bytes]


class Storage:
    """The etcd of a control plane node. Its methods raise grpc.RpcError."""

    def __init__(self, node: Node) -> None:
        files = ("etcd/ca.crt", "apiserver-etcd-client.key", "apiserver-etcd-client.crt")
        credentials = grpc.ssl_channel_credentials(*((node.kubernetes / "pki" / file).read_bytes() for file in files))
        options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
        self._kv = rpc.KVStub(grpc.secure_channel(f"{node.address}:{CLIENT_PORT}", credentials, options))

    def read(self, prefix: bytes) -> dict[bytes, bytes]:
        response = self._kv.Range(rpc.RangeRequest(key=prefix, range_end=prefix + b"\xff"), timeout=TIMEOUT_SECONDS)
        return {pair.key: pair.value for pair in response.kvs}

    def write(self, values: Mapping[bytes, bytes]) -> None:
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)) for key, value in values.items()]
        self._kv.Txn(rpc.TxnRequest(success=puts), timeout=TIMEOUT_SECONDS)


@dataclass(frozen=True, kw_only=True, slots=True)
class Original:
    """A Ready cluster to copy. `stored` has the keys and values of its namespace in etcd, without events."""

    namespace: str
    service_ip: str
    secrets: Secrets
    digests: Digests
    tenant: Tenant
    client_secret: str
    stored: Mapping[bytes, bytes]

    def compute_digests(self, namespace: str, uids: Mapping[str, str], secrets: Secrets) -> list[str]:
        """Return the hashes in a copy with this namespace, these UIDs and Secrets, always in the same order."""
        return self.digests.compute(namespace, uids, secrets) + self.tenant.digests(
            namespace, secrets[self.client_secret]
        )


def read_original(storage: Storage, observed: Observation, tenant: Tenant) -> Original:
    namespace = observed.names.namespace.encode()
    stored = {
        key: value
        for key, value in storage.read(b"/registry/").items()
        if namespace in key or (key.startswith(_DEPENDENT_PREFIXES) and namespace in value)
        if not key.startswith(b"/registry/events/")
    }
    (service_ip,) = (key.removeprefix(_ADDRESSES) for key in stored if key.startswith(_ADDRESSES))
    return Original(
        namespace=observed.names.namespace,
        service_ip=service_ip.decode(),
        secrets={name: secret.data for name, secret in observed.objects.secrets.items()},
        digests=Digests(observed),
        tenant=tenant,
        client_secret=observed.names.client_access,
        stored=stored,
    )


def write_copies(storage: Storage, original: Original, namespaces: Mapping[int, str]) -> None:
    """Write one copy for each unique number and its namespace. No controller may run meanwhile.

    Raises AssertionError if no Service address of the original's length is left.
    """
    addresses = _free_addresses(storage, length=len(original.service_ip))
    uids = {uid for value in original.stored.values() for uid in _UID.findall(value)}
    old_digests = original.compute_digests(original.namespace, {}, original.secrets)
    for number, namespace in namespaces.items():
        address = next(addresses)
        names = {
            original.namespace.encode(): namespace.encode(),
            _address_in_certificate(original.service_ip): _address_in_certificate(address),
        }
        certificates = rename_certificates(original.secrets, names)
        new_uids = {uid: uid[:-12] + b"%012x" % number for uid in uids}
        secrets = {
            name: {key: certificates.get(value, value) for key, value in data.items()}
            for name, data in original.secrets.items()
        }
        decoded_uids = {old.decode(): new.decode() for old, new in new_uids.items()}
        new_digests = original.compute_digests(namespace, decoded_uids, secrets)
        texts = dict(zip(old_digests, new_digests, strict=True))
        texts[original.service_ip] = address
        texts[original.namespace] = namespace  # This comes last, because the origin contains the namespace.
        substitutions = certificates | new_uids | {old.encode(): new.encode() for old, new in texts.items()}
        storage.write(
            {substitute(key, substitutions): substitute(value, substitutions) for key, value in original.stored.items()}
        )


def substitute(data: bytes, substitutions: Substitutions) -> bytes:
    """Apply the substitutions in order. Raises ValueError if one would change the length."""
    for old, new in substitutions.items():
        if len(old) != len(new):
            raise ValueError(f"Cannot replace {old!r} with {new!r}, which has another length.")
        data = data.replace(old, new)
    return data


def rename_certificates(secrets: Secrets, names: Substitutions) -> Substitutions:
    """Return, for each PEM certificate in the Secrets, one with the new names. The keys stay the same."""
    pairs = [data for data in secrets.values() if "tls.crt" in data]
    certificates = [x509.load_pem_x509_certificate(pair["tls.crt"]) for pair in pairs]
    keys = {certificate.subject: pair["tls.key"] for certificate, pair in zip(certificates, pairs, strict=True)}
    renamed = {}
    for certificate, pair in zip(certificates, pairs, strict=True):
        content = certificate.tbs_certificate_bytes
        new_content = substitute(content, names)
        signature = _sign(new_content, keys[certificate.issuer], length=len(certificate.signature))
        encoded = certificate.public_bytes(serialization.Encoding.DER)
        encoded = substitute(encoded, {content: new_content, certificate.signature: signature})
        renamed[pair["tls.crt"]] = ssl.DER_cert_to_PEM_cert(encoded).encode()
    return renamed


def _address_in_certificate(address: str) -> bytes:
    """Return an IPv4 address as a subject alternative name in DER: tag, length and value (RFC 5280, 4.2.1.6)."""
    return b"\x87\x04" + ipaddress.IPv4Address(address).packed


def _sign(content: bytes, key_pem: bytes, *, length: int) -> bytes:
    """Sign until the signature has the given length. ECDSA signatures are random, and most have 70 to 72 bytes."""
    key = serialization.load_pem_private_key(key_pem, password=None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    while True:
        signature = key.sign(content, ec.ECDSA(hashes.SHA256()))
        if len(signature) == length:
            return signature


def _free_addresses(storage: Storage, *, length: int) -> Iterator[str]:
    used = {key.removeprefix(_ADDRESSES).decode() for key in storage.read(_ADDRESSES)}
    for address in map(str, ipaddress.ip_network(SERVICES).hosts()):
        if len(address) == length and address not in used:
            yield address
    raise AssertionError(f"No free Service address has {length} characters. Run the benchmark again.")
