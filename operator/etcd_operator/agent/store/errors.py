"""Translates errno values, and the S3, GCS and Azure codes in obstore's error text, into user-facing messages.

A message has the operation, the object, the cause that the server or the network reported, and advice if there is any.
"""

import errno
import html
import re
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus

from obstore.exceptions import BaseError

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.problem import sentences

_NO_CREDENTIALS = "No credentials are set for the store, and the pod has no cloud identity. Configure one of them."
_CHECK_ROUTE = "Check the endpoint, and proxyURL if the store needs a proxy."
_UNKNOWN_CA = "The certificate is signed by an unknown CA. Name that CA in caRef, or with --local in SSL_CERT_FILE."
_NO_PATH_STYLE = "Set pathStyle to false."
#: Advice by substring of the error. The first match wins.
_ADVICE = {
    "<Code>NoSuchBucket<": "Create the bucket, or correct its name.",
    "<Code>ContainerNotFound<": "Create the Azure container, or correct its name.",
    "<Code>InvalidAccessKeyId<": "Correct AWS_ACCESS_KEY_ID.",
    "<Code>SignatureDoesNotMatch<": "Correct AWS_SECRET_ACCESS_KEY.",
    "<Code>InvalidToken<": "Correct AWS_SESSION_TOKEN.",
    "<Code>ExpiredToken<": "Renew AWS_SESSION_TOKEN and its keys.",
    "<Code>AuthorizationHeaderMalformed<": "Check the region.",
    "Received redirect without LOCATION": "Check the region.",
    "<Code>SecondLevelDomainForbidden<": _NO_PATH_STYLE,  # Alibaba OSS
    "<Code>PathStyleDomainForbidden<": _NO_PATH_STYLE,  # Tencent COS
    "<Code>VirtualHostDomainRequired<": _NO_PATH_STYLE,  # Huawei OBS
    "<Code>InvalidPathAccess<": _NO_PATH_STYLE,  # Volcengine TOS
    "KeyBasedAuthenticationNotPermitted": "Use a service principal or workload identity, or with --local, `az login`.",
    "<Code>RequestTimeTooSkewed<": "Correct the clock of the pod's node.",
    "<Code>InvalidObjectState<": "Retrieve the object from its archive class first.",
    "<Code>AccessDenied<": "Check the permissions of the credentials, and the bucket policy.",
    "using this permission": "Grant the role Storage Blob Data Contributor on the container.",
    "Server failed to authenticate": "Check the Azure credentials and the storage account name.",
    "169.254.169.254": _NO_CREDENTIALS,
    "metadata.google.internal": _NO_CREDENTIALS,
    "ProxyAuthRequired": "Set PROXY_CREDENTIALS in the Secret of credentialsRef.",
    "407 Proxy Authentication Required": "Set PROXY_CREDENTIALS in the Secret of credentialsRef.",
    "UnknownIssuer": _UNKNOWN_CA,
    "BadSignature": _UNKNOWN_CA,  # A trusted CA has the issuer's name, but another key.
    "NotValidForName": "The certificate is not valid for the host name. Check the endpoint and the subjectAltName.",
    "ExpiredContext": "The certificate has expired. Renew it, or correct the clock of the pod's node.",
    "NotValidYet": "The certificate is not yet valid. Check the clocks of its issuer and of the pod's node.",
    # The TLS library has no option to accept this, other than turning verification off.
    "CaUsedAsEndEntity": (
        "The server's certificate is marked as a CA, which is not supported. Reissue it with a subjectAltName and"
        " basicConstraints=critical,CA:FALSE. If it is self-signed, name it in caRef."
    ),
    "UnsupportedCertVersion": "The certificate is not X.509 version 3. Reissue it with a subjectAltName.",
    "EkuError": "The certificate is not valid for a server. Reissue it with the extended key usage serverAuth.",
    "InvalidCertificate(": "The certificate is invalid. Reissue it.",
    "InvalidContentType": "The server does not use TLS on this port. Check the scheme and the port.",
    "AlertReceived": "The server refused the TLS handshake. Check that it does not require a client certificate.",
    "dns error": _CHECK_ROUTE,
    "Connect": _CHECK_ROUTE,
    "TimedOut": _CHECK_ROUTE,
}
#: GCS has the codes of S3, but none of its settings.
_GCS_ADVICE = {"<Code>AccessDenied<": "Grant the role roles/storage.objectUser on the bucket."}
#: Amazon S3 gives no reason if a bucket policy denies an upload because of its headers.
_DENIED_WRITE_ADVICE = "If the policy requires server-side encryption, set serverSideEncryption and kmsKeyID."
#: How Amazon S3, Ceph, MinIO, Azure and GCS refuse to change an object that a retention period or a hold protects.
#: obstore deletes from Azure with a batch request, and keeps only the status and the message of the deletion.
_LOCKED = re.compile(
    r"(protected|forbidden) by object lock|WORM protected|ObjectLocked|BlobImmutableDueTo|blob is immutable"
    r"|RetentionPolicyNotMet|ObjectUnderActiveHold",
)
#: Only the first line of a message is used, because Azure appends the request ID and time.
_CODE, _MESSAGE = re.compile(r"<Code>([\w.]+)</Code>"), re.compile(r"<Message>([^<\n]*)")
#: The message of GCS is generic, and this element has the cause.
_DETAILS = re.compile(r"<Details>([^<]+)")
#: A refused login at Microsoft Entra or Google (RFC 6749, section 5.2). Entra appends a trace ID.
_LOGIN_ERROR = re.compile(r'"error":\s*"(\w+)",\s*"error_description":\s*"(.+?)(?:\\r| Trace ID|(?<!\\)")')
_BATCH_ERROR = re.compile(r"Bulk delete request failed for key \S+ (.+?)\.? \(code: (\d{3})\)")
_STATUS = re.compile(r"status code: (\d{3})([A-Za-z ]*)")
#: obstore describes a network error only as "error sending request". Its debug dump has the innermost cause.
_NETWORK_CAUSE = re.compile(
    r'(?:message|error): "([^"]+)"|(TimedOut|ProxyAuthRequired|TunnelUnsuccessful)'
    r"|(?:InvalidCertificate|OtherError|InvalidMessage|AlertReceived|PeerIncompatible)\(\s*(\w+)"
)
_HOST = re.compile(r"Error performing \w+ (https?://[^/\s]+)")
#: Codes for a missing object, as opposed to a missing bucket or container.
_MISSING_OBJECT_CODES = ("NoSuchKey", "BlobNotFound", "")
_REFUSAL_STATUSES = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.CONFLICT)
_MAX_CAUSE_CHARS = 400


class StoreError(AgentError):
    """A store operation failed."""

    def __init__(self, message: str, *, retryable: bool = True) -> None:
        super().__init__(ErrorCode.STORE_ERROR, message, retryable=retryable)


class ObjectNotFoundError(StoreError):
    """The store is accessible, but the object does not exist."""


class ObjectLockedError(StoreError):
    """A retention period or a hold in the store prevents the change."""

    def __init__(self, message: str) -> None:
        super().__init__(message, retryable=False)
        self.code = ErrorCode.BACKUP_LOCKED


class ChecksumRejectedError(StoreError):
    """The store may have rejected an upload because of its checksum header. Later uploads do not have the header."""


@contextmanager
def translate_store_errors(operation: str, location: str, *, kind: str = "", proxy: str = "") -> Iterator[None]:
    """Convert obstore and file system errors into a `StoreError`.

    Args:
        operation: A verb that can follow "Cannot", such as "write".
        location: The URL or path of the object.
        kind: "s3", "gcs" or "azure", or "" for a volume.
        proxy: The URL of the proxy that the request uses, or "".
    """
    try:
        yield
    except (BaseError, OSError) as error:
        if isinstance(error, FileNotFoundError) and error_code(error) in _MISSING_OBJECT_CODES:
            raise ObjectNotFoundError(f"The file {location} does not exist.") from error
        route = f" through the proxy {proxy}" if proxy else ""
        message = sentences(f"Cannot {operation} {location}{route}: {_describe_cause(error)}")
        if is_lock_error(str(error)):
            raise ObjectLockedError(message) from error
        raise StoreError(sentences(message, *_advise(error, operation, kind))) from error


def is_lock_error(response: str) -> bool:
    """Return whether the text of an error says that the store protects the object from changes."""
    return _LOCKED.search(response) is not None


def may_reject_checksum(error: BaseException) -> bool:
    """Return whether an upload failed as it does on services without checksum headers, which have no common code."""
    status = _STATUS.search(str(error))
    is_unsupported = status is not None and int(status[1]) in (HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_IMPLEMENTED)
    return is_unsupported or error_code(error) == "SignatureDoesNotMatch"


def is_transient(error: BaseException, *, was_reachable: bool) -> bool:
    """Return whether the store is throttling or briefly unavailable.

    Args:
        was_reachable: The store has answered before. Otherwise, a network error more likely means a wrong setting.
    """
    text = str(error)
    if batch := _BATCH_ERROR.search(text):
        return int(batch[2]) in (HTTPStatus.INTERNAL_SERVER_ERROR, HTTPStatus.SERVICE_UNAVAILABLE)
    if status := _STATUS.search(text):
        is_failing = int(status[1]) >= HTTPStatus.INTERNAL_SERVER_ERROR and not is_unimplemented(error)
        return is_failing or int(status[1]) in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
    # A request that has timed out has already waited long enough.
    return was_reachable and "error sending request" in text and "TimedOut" not in text


def is_unimplemented(error: BaseException) -> bool:
    """Return whether the server does not support the request or one of its headers."""
    status = _STATUS.search(str(error))
    return status is not None and int(status[1]) == HTTPStatus.NOT_IMPLEMENTED


def has_response(error: BaseException) -> bool:
    """Return whether the server answered the request that failed."""
    return isinstance(error, FileNotFoundError) or _STATUS.search(str(error)) is not None


def is_beyond_end(error: BaseException) -> bool:
    """Return whether a request failed because its range starts after the object's last byte."""
    status = _STATUS.search(str(error))
    is_rejected = status is not None and int(status[1]) == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE
    return is_rejected or "StartTooLarge" in str(error)  # That is obstore's own check of an empty response.


def is_refusal(error: AgentError) -> bool:
    """Return whether the store works, but does not provide this object, for example because it is archived."""
    status = _STATUS.search(str(error.__cause__))
    is_refused = status is not None and int(status[1]) in _REFUSAL_STATUSES
    return is_refused or isinstance(error.__cause__, PermissionError) or not error.retryable


def error_code(error: BaseException) -> str:
    """Return the code in the server's response, such as AccessDenied, or "" if there is none."""
    code = _CODE.search(str(error))
    return code[1] if code else ""


def _describe_cause(error: Exception) -> str:
    if isinstance(error, OSError) and error.errno is not None:
        return "The volume is full" if error.errno in (errno.ENOSPC, errno.EDQUOT) else str(error.strerror or error)
    text = str(error)
    if (code := error_code(error)) and (message := _MESSAGE.search(text)):
        cause = html.unescape(" ".join([message[1], *_DETAILS.findall(text)[:1]]))
        return f"{' '.join(cause.split()).rstrip('.')[:_MAX_CAUSE_CHARS]} ({code})"
    if login := _LOGIN_ERROR.search(text):
        return f"{login[2].rstrip('.')[:_MAX_CAUSE_CHARS]} ({login[1]})"
    if deletion := _BATCH_ERROR.search(text):
        return f"{deletion[1][:_MAX_CAUSE_CHARS]} ({deletion[2]})"
    host = _HOST.search(text)
    if host and (status := _STATUS.search(text)):
        return f"{host[1]} answered {status[1]} {code or status[2].strip()}"
    if host and (causes := _NETWORK_CAUSE.findall(text)):
        return f"The request to {host[1]} failed ({''.join(causes[-1])[:_MAX_CAUSE_CHARS]})"
    return summarize_error(error)[:_MAX_CAUSE_CHARS]


def _advise(error: Exception, operation: str, kind: str) -> list[str]:
    if isinstance(error, OSError) and error.errno is not None:
        return []
    table = _ADVICE | _GCS_ADVICE if kind == "gcs" else _ADVICE
    advice = [text for part, text in table.items() if part in str(error)][:1]
    if kind == "s3" and operation == "write" and error_code(error) == "AccessDenied":
        advice.append(_DENIED_WRITE_ADVICE)
    return advice


def summarize_error(error: Exception) -> str:
    """Return obstore's message on one line, without the debug dump that follows it."""
    return re.sub(r"\s+", " ", str(error).strip().split("\n\n")[0]).rstrip(".")
