"""TLS probes that determine which certificate a member presents and which CA it trusts.

etcd loads its CAs at startup and has no API that reports them, so a handshake is the only evidence. A probe sends only
a version request. It does not verify the server, and returns the certificate for the caller to evaluate.
"""

# ruff: noqa: ASYNC109 - the timeout applies to each member separately

import asyncio
import contextlib
import ssl
from collections.abc import Mapping
from typing import TypeVar

from etcd_operator.clients.etcd.limits import check_identity
from etcd_operator.clients.memory_file import memory_file
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Handshake, TLSIdentity
from etcd_operator.core.pki.inspection import PKIError, load_key

K = TypeVar("K")

#: Every etcd HTTP listener answers this request. In TLS 1.3, a client learns whether the server accepted its
#: certificate only from the first response.
_REQUEST = b"GET /version HTTP/1.0\r\n\r\n"

#: A member that rejects a certificate may reset the connection before we read its alert. A member that shuts down also
#: resets it, but only once. This many resets, each after a complete handshake, count as a rejection.
_MAX_ATTEMPTS = 3

#: Size limit for the member's certificate in DER. OpenSSL itself ends a handshake whose chain is larger than 100 KiB.
MAX_CERTIFICATE_BYTES = 16 * 1024


async def probe_tls(targets: Mapping[K, tuple[str, TLSIdentity]], *, timeout: float) -> dict[K, Handshake]:
    """Probe each `host:port` with its client identity for up to `timeout` seconds. Omit inconclusive results."""
    results = await asyncio.gather(
        *(_probe_address(address, identity, timeout) for address, identity in targets.values())
    )
    return {key: result for key, result in zip(targets, results, strict=True) if result is not None}


async def _probe_address(address: str, identity: TLSIdentity, timeout: float) -> Handshake | None:
    try:
        context = _ssl_context(identity)
    except (PKIError, EtcdError):
        return None
    with contextlib.suppress(OSError, EOFError, TimeoutError):  # ssl.SSLError is an OSError
        async with asyncio.timeout(timeout):
            for attempt in range(_MAX_ATTEMPTS):
                result, is_final = await _attempt_handshake(address, context)
                if is_final or attempt == _MAX_ATTEMPTS - 1:
                    return result
    return None


async def _attempt_handshake(address: str, context: ssl.SSLContext) -> tuple[Handshake | None, bool]:
    """Return the result of one handshake, and whether it is final or needs a retry to confirm it."""
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host.strip("[]"), int(port))
    try:
        # Start TLS separately. If a TLS open_connection() is canceled, asyncio performs a TLS shutdown. If the member
        # rejects us at that moment, SSL_shutdown() leaks the alert to the thread's next connection (observed).
        await writer.start_tls(context)
        return await _read_result(reader, writer)
    finally:
        writer.transport.abort()


async def _read_result(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> tuple[Handshake | None, bool]:
    certificate_der = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    if not certificate_der or len(certificate_der) > MAX_CERTIFICATE_BYTES:
        return None, True
    certificate = ssl.DER_cert_to_PEM_cert(certificate_der).encode()
    try:
        writer.write(_REQUEST)
        await writer.drain()
        answered = bool(await reader.read(1))
    except ssl.SSLError:
        return Handshake(certificate=certificate, accepted=False), True
    except ConnectionError:
        return Handshake(certificate=certificate, accepted=False), False
    return Handshake(certificate=certificate, accepted=True) if answered else None, True


def _ssl_context(identity: TLSIdentity) -> ssl.SSLContext:
    """Return a client context. Raises `PKIError` or `EtcdError` for an invalid key or oversized credentials."""
    check_identity(identity)
    load_key(identity.key or b"")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with memory_file(identity.cert or b"") as certificate_path, memory_file(identity.key or b"") as key_path:
        context.load_cert_chain(certificate_path, key_path)
    return context
