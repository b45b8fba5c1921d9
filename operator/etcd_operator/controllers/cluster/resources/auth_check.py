"""Builds the HAProxy rules that check whether a member demands a login.

The check is an anonymous MoveLeader request without a target. It changes nothing, because no member has the ID 0. The
more obvious requests have side effects. etcd logs each refused read of a key, and each anonymous request to its JSON
gateway. etcd 3.5 counts a refused HashKV as a server error, which common alerts report.

HAProxy's HTTP checks cannot send the zero bytes of a gRPC message, so the rules send the frames of HTTP/2 (RFC 9113).
"""

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _SETTINGS = 0x0, 0x1, 0x4
_END_STREAM, _END_HEADERS = 0x1, 0x4

_REQUEST_HEADERS = {
    ":method": "POST",
    ":scheme": "https",
    ":authority": "etcd",
    ":path": "/etcdserverpb.Maintenance/MoveLeader",
    "content-type": "application/grpc",
}
#: A gRPC message that is not compressed and has the length 0.
_EMPTY_MESSAGE = bytes(5)

#: "grpc-status" and "etcdserver: user name is empty" in the Huffman code of HPACK (RFC 7541, appendix B).
_STATUS_HEADER = "9acac8b21234da8f"
_REFUSAL = "2a49220b6772d9714b505b14a87495432142d35a7d7f"


def auth_check_rules(port: int) -> str:
    """Return `tcp-check` rules that pass only if the member on this gRPC port demands a login."""
    # Without `min-recv`, the check would wait for a refusal until it times out.
    return f"""\
  tcp-check connect port {port} ssl alpn h2 linger
  tcp-check send-binary {_request().hex()}
  tcp-check expect binary {_STATUS_HEADER}
  tcp-check expect min-recv 1 on-error "authentication is not confirmed" binary {_REFUSAL}
"""


def _request() -> bytes:
    headers = b"".join(_literal_header(name, value) for name, value in _REQUEST_HEADERS.items())
    return (
        _PREFACE
        + _frame(_SETTINGS, flags=0, stream=0, payload=b"")
        + _frame(_HEADERS, flags=_END_HEADERS, stream=1, payload=headers)
        + _frame(_DATA, flags=_END_STREAM, stream=1, payload=_EMPTY_MESSAGE)
    )


def _frame(frame_type: int, *, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([frame_type, flags]) + stream.to_bytes(4) + payload


def _literal_header(name: str, value: str) -> bytes:
    """Encode a header without indexing (RFC 7541, section 6.2.2). Each part must have fewer than 127 characters."""
    return bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
