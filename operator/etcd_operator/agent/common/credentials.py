"""Reads an etcd certificate and password from mounted Secrets. Errors never quote the Secrets' content."""

import os
import ssl
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.clients.etcd.keyspace import parse_endpoint
from etcd_operator.core.etcd.model import Endpoint, Login, TLSIdentity
from etcd_operator.core.helper.protocol import SYSTEM_ROOTS, ErrorCode


@dataclass(frozen=True, slots=True)
class Credentials:
    """The credentials for all members of one cluster."""

    tls: TLSIdentity
    login: Login | None

    @classmethod
    def read(cls, certificate: str, password: str) -> Self:
        """Read and validate the files. See `read_endpoint` for the arguments. Raises `AgentError`."""
        tls = TLSIdentity(ca=b"") if certificate in ("", SYSTEM_ROOTS) else _read_tls(Path(certificate))
        login = _read_login(Path(password)) if password else None
        if not tls.ca and (system_roots := ssl.get_default_verify_paths().cafile):
            # gRPC would otherwise use the roots that were bundled with it.
            os.environ.setdefault("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", system_roots)
        return cls(tls, login)

    def endpoint(self, url: str) -> Endpoint:
        """Return the endpoint for a client URL. Raises `EtcdError` if the URL is invalid."""
        return replace(parse_endpoint(url, self.tls), login=self.login)


def read_endpoint(address: str, certificate: str, password: str = "") -> Endpoint:
    """Return the endpoint for `host:port` with the current credentials. Raises `AgentError`.

    Args:
        certificate: Directory with ca.crt, or tls.crt and tls.key, or all three. `SYSTEM_ROOTS`, or "" without TLS.
        password: Directory with the files username and password, or "".
    """
    credentials = Credentials.read(certificate, password)
    return Endpoint(address=address, tls=credentials.tls if certificate else None, login=credentials.login)


def _read_tls(folder: Path) -> TLSIdentity:
    ca, cert, key = (_read_optional(folder / name) for name in ("ca.crt", "tls.crt", "tls.key"))
    if bool(cert) != bool(key) or not (ca or cert):
        raise _invalid(
            "The TLS Secret is missing or incomplete. It needs ca.crt, or both tls.crt and tls.key, or all three."
        )
    # gRPC reports invalid files only as a failed connection.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if ca:
            context.load_verify_locations(folder / "ca.crt")
    except ssl.SSLError:
        raise _invalid("The key ca.crt of the TLS Secret is invalid. It must contain certificates in PEM.") from None
    try:
        if cert:
            context.load_cert_chain(folder / "tls.crt", folder / "tls.key", password="")
    except ssl.SSLError:
        raise _invalid(
            "The client certificate in the TLS Secret is invalid."
            " The keys tls.crt and tls.key must contain a certificate and its unencrypted private key in PEM."
        ) from None
    return TLSIdentity(ca=ca, cert=cert or None, key=key or None)


def _read_login(folder: Path) -> Login:
    try:
        # A Secret that was created from files usually has a final line break.
        user, password = (_read_optional(folder / name).decode().rstrip("\r\n") for name in ("username", "password"))
    except UnicodeDecodeError:
        raise _invalid("The password Secret is invalid. Its keys username and password must contain UTF-8.") from None
    if not user or not password:
        raise _invalid("The password Secret is missing or incomplete. It needs the keys username and password.")
    return Login(user=user, password=password)


def _read_optional(path: Path) -> bytes:
    return path.read_bytes() if path.exists() else b""


def _invalid(message: str) -> AgentError:
    return AgentError(ErrorCode.INVALID_ARGUMENT, message, retryable=False)
