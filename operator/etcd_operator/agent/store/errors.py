"""Translates errno values, and the S3, GCS and Azure codes in obstore's error text, into user-facing messages."""

import errno
import re
from collections.abc import Iterator
from contextlib import contextmanager

from obstore.exceptions import BaseError

from etcd_operator.agent.common.outcome import FailedError

#: (substring of the error, message). The first match wins. Other codes are reported with the server's message.
_KNOWN_ERRORS: tuple[tuple[str, str], ...] = (
    ("<Code>NoSuchBucket<", "the bucket does not exist"),
    ("<Code>ContainerNotFound<", "the container does not exist"),
    ("<Code>InvalidAccessKeyId<", "the access key is not known there (InvalidAccessKeyId): correct AWS_ACCESS_KEY_ID"),
    (
        "<Code>SignatureDoesNotMatch<",
        "the secret key is wrong (SignatureDoesNotMatch): correct AWS_SECRET_ACCESS_KEY",
    ),
    ("<Code>InvalidToken<", "the session token is wrong (InvalidToken): correct AWS_SESSION_TOKEN"),
    (
        "<Code>ExpiredToken<",
        "the credentials have expired (ExpiredToken): renew AWS_SESSION_TOKEN and the keys that belong to it",
    ),
    ("<Code>AccessDenied<", "the credentials do not allow it (AccessDenied): give them that right at the store"),
    ("Server failed to authenticate", "Azure does not accept the credentials: correct them, or the account's name"),
    ("169.254.169.254", "no credentials: the store names none, and the pod has no identity at the cloud"),
    ("metadata.google.internal", "no credentials: the store names none, and the pod has no identity at the cloud"),
    ("UnknownIssuer", "the server's certificate is signed by nobody who is trusted: name its authority"),
    ("NotValidForName", "the server's certificate does not carry its name"),
    ("InvalidCertificate", "the server's certificate is not valid"),
    ("dns error", "the server's name is not known"),
    ("Connection refused", "connection refused: nothing listens there"),
    ("TimedOut", "the store gave no answer in time"),
)
#: Only the first line of a message is used, because Azure appends the request ID and time.
_CODE, _MESSAGE = re.compile(r"<Code>(\w+)</Code>"), re.compile(r"<Message>([^<\n]*)")
#: Codes for a missing object, as opposed to a missing bucket or container.
_MISSING_OBJECT_CODES = ("NoSuchKey", "BlobNotFound", "")
_MAX_MESSAGE_CHARS = 300


class StoreError(FailedError):
    """A store operation failed. `missing` means that the object does not exist."""

    def __init__(self, message: str, *, final: bool = False, missing: bool = False) -> None:
        super().__init__(message, final=final)
        self.missing = missing


@contextmanager
def translate_store_errors(path: str) -> Iterator[None]:
    """Convert obstore and file system errors into a `StoreError` about `path`."""
    try:
        yield
    except (BaseError, OSError) as error:
        code = _CODE.search(str(error))
        missing = isinstance(error, FileNotFoundError) and (code[1] if code else "") in _MISSING_OBJECT_CODES
        description = f"there is no {path}" if missing else _describe_error(error, path)
        raise StoreError(description, missing=missing) from error


def _describe_error(error: Exception, path: str) -> str:
    """Return the user-facing message. It omits the path if the error affects the whole store."""
    if isinstance(error, OSError) and error.errno is not None:
        full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        return "the volume is full" if full else f"{path}: {error.strerror or error}"
    text = str(error)
    if known := next((description for part, description in _KNOWN_ERRORS if part in text), ""):
        return known
    if (code := _CODE.search(text)) and (message := _MESSAGE.search(text)):
        return f"{path}: {message[1].rstrip('.')} ({code[1]})"[:_MAX_MESSAGE_CHARS]
    return f"{path}: {summarize_error(error)}"[:_MAX_MESSAGE_CHARS]


def summarize_error(error: Exception) -> str:
    """Return obstore's message on one line, without the debug dump that follows it."""
    return re.sub(r"\s+", " ", str(error).strip().split("\n\n")[0])
