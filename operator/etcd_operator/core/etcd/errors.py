"""Classifies failed gRPC calls as `EtcdError`, the only error that etcd requests raise.

etcd's own messages are matched first (api/v3rpc/rpctypes/error.go, the same in 3.5, 3.6 and 3.7), then connection
errors. Only `refused` proves that nothing listens at an address. A timeout proves nothing.
"""

import re
from enum import StrEnum, auto


class ErrorKind(StrEnum):
    """Why an etcd request failed."""

    TIMEOUT = auto()  # the member may be healthy, and the request may have been applied
    REFUSED = auto()  # the host is up, but nothing listens on the port
    UNREACHABLE = auto()  # the name does not resolve or there is no route, so the member's state is unknown
    TLS = auto()  # one side rejected the other's certificate or does not use TLS
    UNAVAILABLE = auto()  # the connection broke, or the member is stopping
    NO_LEADER = auto()  # etcd reported no leader, or timed out waiting for consensus
    LEADER_CHANGED = auto()  # an election interrupted a read (never reported for writes); retry
    UNHEALTHY_CLUSTER = auto()  # a membership change needs all voters to be connected for 5 s; retry
    NOT_ENOUGH_STARTED = auto()  # the change would leave too few started voters
    NOT_FOUND = auto()  # no such member (or lease)
    ALREADY_EXISTS = auto()  # a member with that ID or peer URL is in the list
    LEARNER_NOT_READY = auto()  # not in sync with the leader yet
    NOT_A_LEARNER = auto()  # the member to promote is already a voter
    TOO_MANY_LEARNERS = auto()
    IS_LEARNER = auto()  # a learner does not serve this call
    NOT_LEADER = auto()  # only the leader serves this call
    BAD_TRANSFEREE = auto()  # leadership cannot move to that member
    NO_SPACE = auto()  # the quota is used up
    CORRUPT = auto()  # a corruption alarm is raised
    COMPACTED = auto()
    AUTH = auto()  # credentials or permissions are missing
    OTHER = auto()


CONNECTION_ERROR_KINDS = frozenset(
    {ErrorKind.TIMEOUT, ErrorKind.REFUSED, ErrorKind.UNREACHABLE, ErrorKind.TLS, ErrorKind.UNAVAILABLE}
)

#: Error texts are copied to conditions, events and logs.
MAX_DETAIL_CHARS = 1024

#: Substrings of etcd's error messages. The first match wins.
SERVER_ERROR_PATTERNS: tuple[tuple[str, ErrorKind], ...] = (
    ("which is in sync with leader", ErrorKind.LEARNER_NOT_READY),
    ("can only promote a learner member", ErrorKind.NOT_A_LEARNER),
    ("too many learner members", ErrorKind.TOO_MANY_LEARNERS),
    ("rpc not supported for learner", ErrorKind.IS_LEARNER),
    ("unhealthy cluster", ErrorKind.UNHEALTHY_CLUSTER),
    ("not enough started members", ErrorKind.NOT_ENOUGH_STARTED),
    ("member not found", ErrorKind.NOT_FOUND),
    ("requested lease not found", ErrorKind.NOT_FOUND),
    ("member ID already exist", ErrorKind.ALREADY_EXISTS),
    ("Peer URLs already exists", ErrorKind.ALREADY_EXISTS),
    ("no leader", ErrorKind.NO_LEADER),
    ("etcdserver: request timed out", ErrorKind.NO_LEADER),
    ("not leader", ErrorKind.NOT_LEADER),
    ("bad leader transferee", ErrorKind.BAD_TRANSFEREE),
    ("database space exceeded", ErrorKind.NO_SPACE),
    ("corrupt cluster", ErrorKind.CORRUPT),
    ("has been compacted", ErrorKind.COMPACTED),
    ("permission denied", ErrorKind.AUTH),
    ("invalid auth token", ErrorKind.AUTH),
    ("user name is empty", ErrorKind.AUTH),
    ("user name not found", ErrorKind.AUTH),
    ("user not found", ErrorKind.AUTH),  # the auth store's own wording, which some calls pass on unchanged
    ("authentication failed", ErrorKind.AUTH),
    ("leader changed", ErrorKind.LEADER_CHANGED),
    ("server stopped", ErrorKind.UNAVAILABLE),
)

#: etcd's gRPC server resets a stream with the HTTP/2 code CANCEL when the call's deadline expires. If the reset arrives
#: just before the client's own timer fires, the status is not DEADLINE_EXCEEDED (observed with grpcio 1.85).
_SERVER_DEADLINE_PATTERN = "RST_STREAM with error code 8"
_DNS_ERROR_PATTERNS = ("DNS resolution failed", "Domain name not found")

#: gRPC reports this as UNAUTHENTICATED, without sending the request, if an IP address is only in the common name.
_CALL_HOST_PATTERN = "call host does not match SSL server name"
_UNKNOWN_CA = "the member's certificate is not signed by the expected CA"
_NAME_MISMATCH = "the member's certificate does not match its host name"
#: Messages by substring of gRPC's text, as observed with grpcio 1.85.
_TLS_MESSAGES = {
    "certificate has expired": "the member's certificate or its CA has expired",
    "certificate is not yet valid": "the member's certificate or its CA is not yet valid",
    "unable to get local issuer": _UNKNOWN_CA,
    "self signed certificate": _UNKNOWN_CA,
    "certificate signature failure": _UNKNOWN_CA,
    "Hostname Verification": _NAME_MISMATCH,
    _CALL_HOST_PATTERN: _NAME_MISMATCH,
    "TSI_DATA_CORRUPTED": "the member rejected the client certificate",
    "WRONG_VERSION_NUMBER": "the member does not use TLS on this port",
    "HANDSHAKE_FAILURE": "the member requires a client certificate, or has an unsupported key type or cipher suite",
    "Failed to create security handshaker": "the CA, the client certificate or its key cannot be read",
}
_VERIFICATION_FAILURE = re.compile(r"CERTIFICATE_VERIFY_FAILED: ([^:]+)")

#: Substrings of connection errors from gRPC core.
CONNECTION_ERROR_PATTERNS: tuple[tuple[str, ErrorKind], ...] = (
    ("Connection refused", ErrorKind.REFUSED),
    ("handshake failed", ErrorKind.TLS),
    ("TSI_", ErrorKind.TLS),  # includes a rejected client certificate, which TLS 1.3 reports after the handshake
    ("Hostname Verification Check failed", ErrorKind.TLS),
    ("SSL_ERROR", ErrorKind.TLS),
    ("Failed to create security handshaker", ErrorKind.TLS),
    ("No route to host", ErrorKind.UNREACHABLE),
    ("Network is unreachable", ErrorKind.UNREACHABLE),
    ("Host is unreachable", ErrorKind.UNREACHABLE),
    *((text, ErrorKind.UNREACHABLE) for text in _DNS_ERROR_PATTERNS),
    ("timed out", ErrorKind.TIMEOUT),
    ("FD shutdown", ErrorKind.TIMEOUT),
    ("Timeout occurred", ErrorKind.TIMEOUT),
)

MESSAGES_BY_KIND: dict[ErrorKind, str] = {
    ErrorKind.TIMEOUT: "the request timed out",
    ErrorKind.REFUSED: "connection refused",
    ErrorKind.UNREACHABLE: "no route to host",
    ErrorKind.TLS: "the TLS handshake failed",  # refined by `_describe_tls_error`
    ErrorKind.UNAVAILABLE: "the connection was lost",
    ErrorKind.NO_LEADER: "no leader",
    ErrorKind.LEADER_CHANGED: "the leader changed during the request",
    ErrorKind.UNHEALTHY_CLUSTER: "etcd requires all voters to be connected for 5 seconds before a membership change",
    ErrorKind.NOT_ENOUGH_STARTED: "too few voters have started for this change",
    ErrorKind.NOT_FOUND: "no such member",
    ErrorKind.ALREADY_EXISTS: "the member already exists",
    ErrorKind.LEARNER_NOT_READY: "the learner is not in sync with the leader yet",
    ErrorKind.NOT_A_LEARNER: "the member is already a voter",
    ErrorKind.TOO_MANY_LEARNERS: "the cluster has the maximum number of learners",
    ErrorKind.IS_LEARNER: "a learner cannot serve this request",
    ErrorKind.NOT_LEADER: "only the leader can serve this request",
    ErrorKind.BAD_TRANSFEREE: "leadership cannot be transferred to the member",
    ErrorKind.NO_SPACE: "the database quota is exceeded",
    ErrorKind.CORRUPT: "etcd has raised a CORRUPT alarm",
    ErrorKind.COMPACTED: "the revision has been compacted",
    ErrorKind.AUTH: "etcd denied access",
}


class EtcdError(Exception):
    """An etcd request failed.

    Code branches on `kind`. `message` is for users. `detail` is the original etcd or gRPC text, for logs.
    """

    def __init__(self, kind: ErrorKind, message: str, *, detail: str = "") -> None:
        super().__init__(message)
        self.kind: ErrorKind = kind
        self.message = message
        self.detail = detail

    @property
    def original_message(self) -> str:
        """etcd's own text if etcd answered. Otherwise `message`, because gRPC's text has addresses that change."""
        return self.detail if self.answered and self.detail else self.message

    @property
    def answered(self) -> bool:
        """Whether etcd itself returned the error, which proves that the member is running and reachable."""
        return self.kind not in CONNECTION_ERROR_KINDS and self.kind != ErrorKind.OTHER

    @property
    def uncertain(self) -> bool:
        """Whether the request may have been applied despite the error. This includes etcd's own timeouts."""
        return self.kind in (ErrorKind.TIMEOUT, ErrorKind.UNAVAILABLE, ErrorKind.OTHER) or (
            self.kind == ErrorKind.NO_LEADER and "timed out" in self.detail
        )

    @property
    def needs_token(self) -> bool:
        """Whether logging in again may help. etcd rejects a JSON Web Token after any change of a user or role."""
        outdated = ("revision of auth store is old", "revision in header is old")
        return self.kind == ErrorKind.AUTH or any(text in self.detail for text in outdated)

    def __repr__(self) -> str:
        return f"EtcdError({self.kind!r}, {self.message!r})"


def error_from(code: str, detail: str) -> EtcdError:
    """Build the error for a gRPC status. `code` is the status name, such as `UNAVAILABLE`."""
    detail = detail[:MAX_DETAIL_CHARS]
    kind = _classify(code, detail)
    message = MESSAGES_BY_KIND.get(kind)
    if kind == ErrorKind.TLS:
        message = _describe_tls_error(detail)
    elif kind == ErrorKind.UNREACHABLE and any(text in detail for text in _DNS_ERROR_PATTERNS):
        message = "the host name does not resolve"
    elif kind == ErrorKind.NO_LEADER and "timed out" in detail:
        message = "the request timed out while waiting for a quorum"
    elif kind == ErrorKind.NOT_FOUND and "lease" in detail:
        message = "no such lease"
    elif kind == ErrorKind.AUTH and detail:
        message = f"{message}: {detail.removeprefix('etcdserver: ')}"
    elif message is None:
        message = f"etcd returned: {detail.removeprefix('etcdserver: ')}" if detail else f"the call failed ({code})"
    return EtcdError(kind, message, detail=detail)


def _classify(code: str, detail: str) -> ErrorKind:
    for text, kind in SERVER_ERROR_PATTERNS:
        if text in detail:
            return kind
    if code == "DEADLINE_EXCEEDED" or _SERVER_DEADLINE_PATTERN in detail:
        return ErrorKind.TIMEOUT
    if code in ("UNAUTHENTICATED", "PERMISSION_DENIED"):
        return ErrorKind.TLS if _CALL_HOST_PATTERN in detail else ErrorKind.AUTH
    if code in ("UNAVAILABLE", "INTERNAL", "UNKNOWN"):
        for text, kind in CONNECTION_ERROR_PATTERNS:
            if text in detail:
                return kind
    return ErrorKind.UNAVAILABLE if code in ("UNAVAILABLE", "CANCELLED") else ErrorKind.OTHER


def _describe_tls_error(detail: str) -> str:
    for text, message in _TLS_MESSAGES.items():
        if text in detail:
            return message
    if cause := _VERIFICATION_FAILURE.search(detail):
        return f"the member's certificate is invalid ({cause[1]})"
    return MESSAGES_BY_KIND[ErrorKind.TLS]
