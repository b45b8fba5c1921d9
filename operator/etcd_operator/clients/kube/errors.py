"""Kubernetes API errors, classified by how the caller can respond.

Errors preserve the reason and message of the API server's `Status`, because users see them. Exceptions from the HTTP
library never leave this package.
"""
# ruff: noqa: N818 - class names match the API server's terms, and all of them derive from KubeError

import math
from collections.abc import Mapping
from typing import Any, ClassVar

from etcd_operator.core.budget import KIB, Budget, parse_json

#: A validation error lists every invalid field twice, with its value.
ERROR_BUDGET = Budget(max_bytes=256 * KIB, max_values=5000)
#: Messages are copied to conditions, events and logs.
MAX_ERROR_MESSAGE_CHARS = 4096
_MAX_REASON_CHARS = 128


class KubeError(Exception):
    """The API server rejected a request or did not respond.

    Attributes:
        status: HTTP status code, or 0 if there was no response.
        reason: Machine-readable reason, such as `AlreadyExists` or `Expired`.
        details: `Status.details`, such as the causes of a validation error.
        request: Method and path, such as "PATCH /api/v1/...".
    """

    #: Whether the same request may succeed later without intervention.
    retryable: ClassVar[bool] = False

    def __init__(
        self,
        *,
        status: int,
        reason: str,
        message: str,
        details: Mapping[str, Any] | None = None,
        request: str = "",
        retry_after: float | None = None,
    ) -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason
        self.message = message
        self.details: Mapping[str, Any] = details or {}
        self.request = request
        #: Retry delay in seconds that the API server requested, if any.
        self.retry_after = retry_after

    @property
    def stable_message(self) -> str:
        """The cause for a status. The text of a temporary error can differ each time, and would rewrite it."""
        return "the API server did not respond" if self.retryable else self.message

    def __str__(self) -> str:
        prefix = f"{self.request}: " if self.request else ""
        status = f"{self.status} " if self.status else ""
        return f"{prefix}{status}{self.reason}: {self.message}"


class NotFound(KubeError):
    """404: the object or its resource type does not exist."""


class Conflict(KubeError):
    """409: the object changed, already exists or failed a precondition. Read it again before retrying."""

    @property
    def already_exists(self) -> bool:
        return self.reason == "AlreadyExists"


class Forbidden(KubeError):
    """403: RBAC, a quota or a policy denied the request, or the namespace is terminating."""

    @property
    def namespace_terminating(self) -> bool:
        return any(cause.get("reason") == "NamespaceTerminating" for cause in self.details.get("causes", ()))

    @property
    def expansion_unsupported(self) -> bool:
        """Whether a PVC has no StorageClass, or its StorageClass does not allow expansion.

        The API server has no structured form of this error (plugin/pkg/admission/storage/persistentvolume/resize).
        """
        return "must support resize" in self.message


class Unauthorized(KubeError):
    """401: the credentials were rejected, even after a reload."""

    retryable = True


class Invalid(KubeError):
    """400, 415 or 422: the object is invalid.

    Also covers the 500 that server-side apply returns for an unknown field or a wrong type.
    """


class Gone(KubeError):
    """410: a continue token or resource version has expired. Restart the list."""


class Unavailable(KubeError):
    """429, 5xx, a dropped connection or a timeout: whether a write took effect is unknown. Retry later."""

    retryable = True


class TooLarge(KubeError):
    """A response, a list or an object exceeds a size limit. A write that returned this error has taken effect.

    If the cause is one object, `details` has its metadata.
    """

    def __init__(self, message: str, *, request: str, metadata: Mapping[str, Any] | None = None) -> None:
        super().__init__(status=200, reason="TooLarge", message=message, details=metadata, request=request)


class LeadershipLost(KubeError):
    """The write was not sent, because this process may no longer be the leader."""

    def __init__(self, request: str) -> None:
        super().__init__(
            status=0,
            reason="LeadershipLost",
            message="the request was not sent, because this replica may no longer be the leader",
            request=request,
        )


#: Message prefix of the 500 that server-side apply returns when an object does not match its schema
#: (apimachinery/pkg/util/managedfields/internal/structuredmerge.go).
SCHEMA_MISMATCH_PREFIX = "failed to create typed patch object"

_BY_STATUS: Mapping[int, type[KubeError]] = {
    400: Invalid,
    401: Unauthorized,
    403: Forbidden,
    404: NotFound,
    409: Conflict,
    410: Gone,
    415: Invalid,
    422: Invalid,
    429: Unavailable,
}


def error_from_response(
    status: int, body: bytes, *, request: str, retry_after: str | None = None, quoted: bool = True
) -> KubeError:
    """Convert an unsuccessful HTTP response to an error.

    If the body is not a `Status` and `quoted` is true, its first 200 characters become the message.
    """
    error_type = _BY_STATUS.get(status, Unavailable if status >= 500 else KubeError)
    try:
        payload = parse_json(body, ERROR_BUDGET)
    except ValueError:
        payload = None
    if not isinstance(payload, dict) or payload.get("kind") != "Status":
        payload = {"message": body[:1000].decode(errors="replace").strip()[:200] if quoted else f"HTTP status {status}"}
    details, message = (
        _sanitize_details(payload.get("details")),
        str(payload.get("message") or "the response has no error message"),
    )
    if message.startswith(SCHEMA_MISMATCH_PREFIX):
        error_type = Invalid
    return error_type(
        status=status,
        reason=str(payload.get("reason") or f"Http{status}")[:_MAX_REASON_CHARS],
        message=message[:MAX_ERROR_MESSAGE_CHARS],
        details=details,
        request=request,
        retry_after=_parse_seconds(retry_after) or _parse_seconds(details.get("retryAfterSeconds")),
    )


def _sanitize_details(payload: object) -> Mapping[str, Any]:
    """Drop malformed parts of `Status.details`, because an untrusted server can send anything."""
    if not isinstance(payload, dict):
        return {}
    causes = payload.get("causes")
    valid_causes = [cause for cause in causes if isinstance(cause, dict)] if isinstance(causes, list) else []
    return {**payload, **({"causes": valid_causes} if "causes" in payload else {})}


def _parse_seconds(value: object) -> float | None:
    try:
        seconds = float(str(value))
        return seconds if seconds > 0 and math.isfinite(seconds) else None
    except ValueError:
        return None  # absent, or the HTTP-date form, which the API server never uses
