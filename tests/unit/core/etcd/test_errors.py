"""Tests for classifying etcd errors. The messages were observed with grpcio 1.85 and etcd 3.7."""

import pytest

from etcd_operator.core.etcd.errors import ErrorKind, EtcdError, error_from

CONNECTING = "failed to connect to all addresses; last error: "


@pytest.mark.parametrize(
    ("code", "detail", "kind", "words"),
    [
        ("DEADLINE_EXCEEDED", "Deadline Exceeded", ErrorKind.TIMEOUT, "the request timed out"),
        ("DEADLINE_EXCEEDED", "Stream removed (Deadline Exceeded)", ErrorKind.TIMEOUT, "the request timed out"),
        (
            "UNAVAILABLE",
            f"{CONNECTING}UNKNOWN: ipv4:127.0.0.1:1: Failed to connect to remote host: Connection refused",
            ErrorKind.REFUSED,
            "connection refused",
        ),
        (
            "UNAVAILABLE",
            f"{CONNECTING}UNKNOWN: ipv4:10.0.0.1:1: Failed to connect to remote host: No route to host",
            ErrorKind.UNREACHABLE,
            "no route to host",
        ),
        (
            "UNAVAILABLE",
            "errors resolving no.such.test:2379: [field:hostname lookup error:address lookup failed for "
            "no.such.test:2379: Domain name not found]",
            ErrorKind.UNREACHABLE,
            "the host name does not resolve",
        ),
        (
            "UNAVAILABLE",
            f"{CONNECTING}UNKNOWN: ipv4:127.0.0.1:2: Tls handshake failed (TSI_PROTOCOL_FAILURE): SSL_ERROR_SSL: "
            "error:1000007d:SSL routines:OPENSSL_internal:CERTIFICATE_VERIFY_FAILED: unable to get local issuer",
            ErrorKind.TLS,
            "the member's certificate is not signed by the expected CA",
        ),
        (
            "UNAVAILABLE",
            f"{CONNECTING}UNAVAILABLE: ipv4:127.0.0.1:2: Unwrap failed (TSI_DATA_CORRUPTED)",
            ErrorKind.TLS,
            "the member rejected the client certificate",
        ),
        (
            "UNAVAILABLE",
            f"{CONNECTING}UNKNOWN: ipv4:127.0.0.1:2: Custom verification check failed with error: UNAUTHENTICATED: "
            "Hostname Verification Check failed.",
            ErrorKind.TLS,
            "the member's certificate does not match its host name",
        ),
        (
            "UNAVAILABLE",
            f"{CONNECTING}UNAVAILABLE: ipv4:127.0.0.1:2: Socket closed",
            ErrorKind.UNAVAILABLE,
            "the connection was lost",
        ),
        (
            "CANCELLED",
            "Stream removed (RST_STREAM (Received RST_STREAM with error code 8))",
            ErrorKind.TIMEOUT,
            "the request timed out",
        ),
        ("UNAVAILABLE", "etcdserver: no leader", ErrorKind.NO_LEADER, "no leader"),
        (
            "UNAVAILABLE",
            "etcdserver: request timed out",
            ErrorKind.NO_LEADER,
            "the request timed out while waiting for a quorum",
        ),
        ("NOT_FOUND", "etcdserver: requested lease not found", ErrorKind.NOT_FOUND, "no such lease"),
        (
            "UNAVAILABLE",
            "etcdserver: leader changed",
            ErrorKind.LEADER_CHANGED,
            "the leader changed during the request",
        ),
        ("UNAVAILABLE", "etcdserver: server stopped", ErrorKind.UNAVAILABLE, "the connection was lost"),
        (
            "UNAVAILABLE",
            "etcdserver: unhealthy cluster",
            ErrorKind.UNHEALTHY_CLUSTER,
            "etcd requires all voters to be connected for 5 seconds before a membership change",
        ),
        ("NOT_FOUND", "etcdserver: member not found", ErrorKind.NOT_FOUND, "no such member"),
        (
            "FAILED_PRECONDITION",
            "etcdserver: can only promote a learner member which is in sync with leader",
            ErrorKind.LEARNER_NOT_READY,
            "the learner is not in sync with the leader yet",
        ),
        (
            "FAILED_PRECONDITION",
            "etcdserver: can only promote a learner member",
            ErrorKind.NOT_A_LEARNER,
            "the member is already a voter",
        ),
        (
            "RESOURCE_EXHAUSTED",
            "etcdserver: mvcc: database space exceeded",
            ErrorKind.NO_SPACE,
            "the database quota is exceeded",
        ),
        ("UNAUTHENTICATED", "etcdserver: invalid auth token", ErrorKind.AUTH, "etcd denied access"),
        ("FAILED_PRECONDITION", "etcdserver: user name not found", ErrorKind.AUTH, "etcd denied access: user name not"),
        ("UNKNOWN", "auth: user not found", ErrorKind.AUTH, "etcd denied access: auth: user not found"),
        (
            "INVALID_ARGUMENT",
            "etcdserver: too many operations in txn request",
            ErrorKind.OTHER,
            "etcd returned: too many operations",
        ),
        ("INTERNAL", "", ErrorKind.OTHER, "the call failed (INTERNAL)"),
    ],
)
def test_grpc_error_is_classified(code: str, detail: str, kind: ErrorKind, words: str) -> None:
    error = error_from(code, detail)
    assert error.kind == kind
    assert error.message.startswith(words)
    assert error.detail == detail
    assert str(error) == error.message


@pytest.mark.parametrize(
    ("kind", "detail", "answered", "uncertain"),
    [
        (ErrorKind.TIMEOUT, "", False, True),
        (ErrorKind.UNAVAILABLE, "", False, True),
        (ErrorKind.OTHER, "", False, True),
        (ErrorKind.REFUSED, "", False, False),
        (ErrorKind.NO_LEADER, "etcdserver: no leader", True, False),
        (ErrorKind.NO_LEADER, "etcdserver: request timed out", True, True),
        (ErrorKind.LEADER_CHANGED, "", True, False),
        (ErrorKind.NOT_FOUND, "", True, False),
    ],
)
def test_error_indicates_whether_outcome_is_uncertain(
    kind: ErrorKind, detail: str, answered: bool, uncertain: bool
) -> None:
    """The caller must check an uncertain outcome before it retries the command or treats it as failed."""
    error = EtcdError(kind, "words", detail=detail)
    assert (error.answered, error.uncertain) == (answered, uncertain)
