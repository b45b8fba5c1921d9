"""Reads the locks of S3 objects and deletes their versions. obstore supports neither, so this module uses botocore.

In a bucket with versioning, an ordinary deletion only hides an object behind a delete marker, even if it is locked.
"""

import base64
import re
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any

import botocore.session
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.httpsession import get_cert_path

from etcd_operator.agent.store.errors import ObjectLockedError, StoreError, is_lock_error
from etcd_operator.agent.store.settings import BucketSettings
from etcd_operator.clients.memory_file import memory_file
from etcd_operator.core.problem import sentences

#: The responses with which a store denies or does not support the deletion of a version.
_REFUSALS = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.NOT_IMPLEMENTED)
#: With botocore's random delays, these attempts take about a minute.
_MAX_ATTEMPTS = 14
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]+)-----END")
#: What `openssl x509 -addtrust serverAuth` appends to a certificate: SEQUENCE { SEQUENCE { OID serverAuth } } in DER.
_TRUSTED_FOR_SERVERS = bytes.fromhex("300c300a06082b06010505070301")


@dataclass(frozen=True, kw_only=True, slots=True)
class Version:
    """The current version of an object. S3 reports its locks only to users who may read them."""

    id: str
    locked_until: datetime | None
    has_legal_hold: bool


class Versions:
    """The versions of the objects in one bucket. The methods block, and can raise `StoreError`."""

    def __init__(self, client: Any, settings: BucketSettings) -> None:
        self._client = client
        self._settings = settings

    def current(self, name: str) -> Version | None:
        """Return an object's current version, or None if the object is absent or has no versions."""
        try:
            response = self._client.head_object(Bucket=self._settings.bucket, Key=self._settings.prefix + name)
        except (BotoCoreError, ClientError) as error:
            if _status(error) == HTTPStatus.NOT_FOUND:
                return None
            raise StoreError(sentences(f"Cannot read the version of {self._settings.url}{name}: {error}")) from error
        if "VersionId" not in response:
            return None
        return Version(
            id=response["VersionId"],
            locked_until=response.get("ObjectLockRetainUntilDate"),
            has_legal_hold=response.get("ObjectLockLegalHoldStatus") == "ON",
        )

    def check_unlocked(self, name: str) -> None:
        """Raise `ObjectLockedError` if the store reports that it protects the object."""
        version, url = self.current(name), self._settings.url + name
        if version and version.has_legal_hold:
            raise ObjectLockedError(f"A legal hold protects {url}.")
        if version and version.locked_until and version.locked_until > datetime.now(UTC):
            raise ObjectLockedError(f"Object Lock protects {url} until {version.locked_until:%Y-%m-%d %H:%M} UTC.")

    def delete(self, name: str) -> bool:
        """Delete the versions of an object since its last delete marker. Return False if the store refuses that.

        Earlier versions belong to another backup with the same name, which the user may still want to recover.
        """
        deleted_ids = set()
        while version := self.current(name):
            if version.id in deleted_ids:
                return False
            try:
                key = self._settings.prefix + name
                self._client.delete_object(Bucket=self._settings.bucket, Key=key, VersionId=version.id)
            except (BotoCoreError, ClientError) as error:
                message = sentences(f"Cannot delete {self._settings.url}{name}: {error}")
                if is_lock_error(str(error)):
                    raise ObjectLockedError(message) from error
                if _status(error) in _REFUSALS:
                    return False
                raise StoreError(message) from error
            deleted_ids.add(version.id)
        return True


@contextmanager
def open_versions(settings: BucketSettings) -> Iterator[Versions]:
    """Connect to an S3 bucket with the same credentials, proxy and CAs as obstore."""
    session = botocore.session.get_session()
    proxy = settings.proxy_with_login()
    with ExitStack() as cleanup:
        ca_bundle = cleanup.enter_context(memory_file(_trusted_certificates(settings)))
        # The defaults of the session also apply to the requests for temporary credentials.
        session.set_config_variable("ca_bundle", ca_bundle)
        config = Config(
            connect_timeout=10,
            read_timeout=30,
            retries={"mode": "standard", "total_max_attempts": _MAX_ATTEMPTS},
            proxies={"http": proxy, "https": proxy} if proxy else None,
            proxies_config={"proxy_ca_bundle": ca_bundle},
            s3={"addressing_style": "virtual" if settings.config["virtual_hosted_style_request"] else "path"},
        )
        session.set_default_client_config(config)
        try:
            client = session.create_client("s3", settings.config["region"], endpoint_url=settings.endpoint or None)
        except (BotoCoreError, ValueError) as error:
            raise StoreError(sentences(f"The store settings are invalid: {error}")) from error
        yield Versions(cleanup.enter_context(closing(client)), settings)


def _trusted_certificates(settings: BucketSettings) -> bytes:
    public = ssl.get_default_verify_paths().cafile or get_cert_path(True)
    private = _CERTIFICATE.findall(Path(settings.ca).read_bytes()) if settings.ca else []
    return b"\n".join([Path(public).read_bytes(), *map(_as_trust_anchor, private)])


def _as_trust_anchor(encoded: bytes) -> bytes:
    """Convert a certificate in base64 to a PEM block that OpenSSL trusts even if it is not a root, as obstore does.

    The dates and usages of a trust anchor itself are not part of path validation (RFC 5280, section 6.1).
    botocore has no option for this. See "Trust Anchors" in openssl-verification-options(1).
    """
    content = base64.encodebytes(base64.b64decode(encoded) + _TRUSTED_FOR_SERVERS)
    return b"-----BEGIN TRUSTED CERTIFICATE-----\n" + content + b"-----END TRUSTED CERTIFICATE-----\n"


def _status(error: Exception) -> int | None:
    """Return the HTTP status of a failed request, or None if there was no response."""
    return int(error.response["ResponseMetadata"]["HTTPStatusCode"]) if isinstance(error, ClientError) else None
