"""Limits for etcd's responses. A member runs an image that the user chose, so it can send anything.

gRPC enforces the limits in bytes while it receives and decompresses a message. Such a limit is an option of the
gRPC channel, so the client opens one channel for each limit.
"""

from collections.abc import Sized
from typing import Any

from google.protobuf.message import DecodeError

from etcd_operator.core.budget import KIB, MIB
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.protobuf import DamagedError, has_more_fields

#: The member list of seven members has about 2 KiB.
MAX_RESPONSE_BYTES = 32 * KIB
#: For a page of keys or a part of a snapshot. etcd's default limit for a value is 1.5 MiB.
MAX_DATA_BYTES = 4 * MIB
#: For a single key in a migration, whose source may allow larger values. It applies only in helper pods.
MAX_MIGRATED_VALUE_BYTES = 32 * MIB
#: For the list of all leases. A lease takes up to 13 bytes.
MAX_LEASE_LIST_BYTES = 2 * MIB
#: For the headers or the trailers of a response, which include the error message.
MAX_METADATA_BYTES = 16 * KIB
#: For the members, the alarms or the errors in one response. The operator runs at most seven members.
MAX_ENTRIES = 32
MAX_URLS_PER_MEMBER = 8
MAX_VERSION_CHARS = 64
#: For the names of all users or all roles, including those that the operator did not create.
MAX_NAME_LIST_BYTES = 256 * KIB
#: For the operator's users and roles, which stay in memory. A restored backup can have more than the spec.
MAX_MANAGED_USERS = 512
MAX_AUTH_STORE_BYTES = 1 * MIB
#: The approximate memory of a permission or a role name, apart from its text.
AUTH_ENTRY_OVERHEAD_BYTES = 200
#: gRPC parses the credentials for every channel. An RSA key of 4096 bits has 3.3 KiB.
MAX_CREDENTIAL_CERTIFICATE_BYTES = 128 * KIB
MAX_CREDENTIAL_KEY_BYTES = 4 * KIB

#: The fields of a RangeResponse other than its keys: header, more and count.
_OTHER_RANGE_FIELDS = 3


def invalid_response(problem: str) -> EtcdError:
    """Return the error for a response that etcd would not send. `problem` is a phrase such as "is malformed"."""
    return EtcdError(ErrorKind.OTHER, f"the member's response {problem}")


def check_count(entries: Sized, limit: int, what: str) -> None:
    """Raise `EtcdError` if a repeated field or a string is too long."""
    if len(entries) > limit:
        raise invalid_response(f"has more than {limit} {what}")


def check_identity(identity: TLSIdentity) -> None:
    """Raise `EtcdError` if the TLS credentials, which come from Secrets that users can edit, are too large."""
    certificate_bytes = max(len(identity.ca or b""), len(identity.cert or b""))
    if certificate_bytes > MAX_CREDENTIAL_CERTIFICATE_BYTES or len(identity.key or b"") > MAX_CREDENTIAL_KEY_BYTES:
        raise EtcdError(ErrorKind.TLS, "the client's certificates are larger than 128 KiB, or its key exceeds 4 KiB")


def parse_response(response_type: Any, content: bytes) -> Any:
    """Parse a protobuf message. Raises `EtcdError`."""
    try:
        return response_type.FromString(content)
    except DecodeError:
        raise invalid_response("is malformed") from None


def check_key_count(content: bytes, limit: int) -> None:
    """Raise `EtcdError` if an encoded RangeResponse has more fields than `limit` keys can account for.

    This runs before parsing. An empty key takes only two bytes, so a response within the byte limit could otherwise
    expand to millions of objects.
    """
    try:
        if has_more_fields(content, limit + _OTHER_RANGE_FIELDS):
            raise invalid_response(f"has more than {limit} keys")
    except DamagedError:
        raise invalid_response("is malformed") from None
