"""Translates errno values, and the S3, GCS and Azure codes in obstore's error text, into user-facing messages."""

import errno
import re
from collections.abc import Iterator
from contextlib import contextmanager

from obstore.exceptions import BaseError

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.helper.protocol import ErrorCode

_NO_CREDENTIALS = "No credentials are set for the store, and the pod has no cloud identity. Configure one of them."
#: Messages by substring of the error. The first match wins. Other codes are reported with the server's message.
_KNOWN_ERRORS = {
    "<Code>NoSuchBucket<": "The bucket does not exist. Create it, or correct its name.",
    "<Code>ContainerNotFound<": "The Azure container does not exist. Create it, or correct its name.",
    "<Code>InvalidAccessKeyId<": "The access key is unknown (InvalidAccessKeyId). Correct AWS_ACCESS_KEY_ID.",
    "<Code>SignatureDoesNotMatch<": "The secret key is wrong (SignatureDoesNotMatch). Correct AWS_SECRET_ACCESS_KEY.",
    "<Code>InvalidToken<": "The session token is invalid (InvalidToken). Correct AWS_SESSION_TOKEN.",
    "<Code>ExpiredToken<": "The credentials have expired (ExpiredToken). Renew AWS_SESSION_TOKEN and its keys.",
    "<Code>AccessDenied<": "The store denied access (AccessDenied). Check the permissions of the credentials.",
    "Server failed to authenticate": "Azure rejected the credentials. Check them and the storage account name.",
    "169.254.169.254": _NO_CREDENTIALS,
    "metadata.google.internal": _NO_CREDENTIALS,
    "UnknownIssuer": "The store's certificate is signed by an unknown CA. Add the CA to the store settings.",
    "NotValidForName": "The store's certificate is not valid for its host name. Check the endpoint.",
    "InvalidCertificate": "The store's certificate is invalid.",
    "dns error": "The store's host name cannot be resolved. Check the endpoint.",
    "Connection refused": "The store refused the connection. Check the endpoint.",
    "TimedOut": "The request to the store timed out.",
}
#: Only the first line of a message is used, because Azure appends the request ID and time.
_CODE, _MESSAGE = re.compile(r"<Code>(\w+)</Code>"), re.compile(r"<Message>([^<\n]*)")
#: Codes for a missing object, as opposed to a missing bucket or container.
_MISSING_OBJECT_CODES = ("NoSuchKey", "BlobNotFound", "")
_MAX_MESSAGE_CHARS = 300


class StoreError(AgentError):
    """A store operation failed."""

    def __init__(self, message: str, *, retryable: bool = True) -> None:
        super().__init__(ErrorCode.STORE_ERROR, message, retryable=retryable)


class ObjectNotFoundError(StoreError):
    """The store is accessible, but the object does not exist."""


@contextmanager
def translate_store_errors(path: str) -> Iterator[None]:
    """Convert obstore and file system errors into a `StoreError` about `path`."""
    try:
        yield
    except (BaseError, OSError) as error:
        code = _CODE.search(str(error))
        if isinstance(error, FileNotFoundError) and (code[1] if code else "") in _MISSING_OBJECT_CODES:
            raise ObjectNotFoundError(f"The file {path} does not exist.") from error
        raise StoreError(_describe_error(error, path)) from error


def _describe_error(error: Exception, path: str) -> str:
    """Return the user-facing message. It omits the path if the error affects the whole store."""
    if isinstance(error, OSError) and error.errno is not None:
        full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        return "The volume is full." if full else f"Cannot access {path}: {error.strerror or error}."
    text = str(error)
    if known := next((description for part, description in _KNOWN_ERRORS.items() if part in text), ""):
        return known
    if (code := _CODE.search(text)) and (message := _MESSAGE.search(text)):
        return f"Cannot access {path}: {message[1].rstrip('.')} ({code[1]})."[:_MAX_MESSAGE_CHARS]
    return f"Cannot access {path}: {summarize_error(error)}."[:_MAX_MESSAGE_CHARS]


def summarize_error(error: Exception) -> str:
    """Return obstore's message on one line, without the debug dump that follows it."""
    return re.sub(r"\s+", " ", str(error).strip().split("\n\n")[0]).rstrip(".")
