"""A backup store in S3, Google Cloud Storage or Azure Blob Storage.

obstore reads credentials from each cloud's standard variables. Memory use is constant, because only a few parts are in
flight at a time.
"""

import asyncio
import os
import re
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, aclosing, contextmanager, suppress
from datetime import datetime, timedelta
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar
from uuid import uuid4

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import AzureStore, GCSStore, S3Store

from etcd_operator.agent.store.errors import (
    ChecksumRejectedError,
    ObjectLockedError,
    ObjectNotFoundError,
    StoreError,
    has_response,
    is_beyond_end,
    is_transient,
    is_unimplemented,
    may_reject_checksum,
    translate_store_errors,
)
from etcd_operator.agent.store.interface import (
    MAX_SMALL_OBJECT_BYTES,
    READ_CHUNK_BYTES,
    SCAN_PAGE_NAMES,
    FileInfo,
    Skip,
)
from etcd_operator.agent.store.logins import Route, find_login
from etcd_operator.agent.store.prefetch import Download, prefetch
from etcd_operator.agent.store.settings import BucketSettings

if TYPE_CHECKING:
    from etcd_operator.agent.store.versions import Versions

_T = TypeVar("_T")

#: S3 allows 10,000 parts of at least 5 MiB. That gives about 60 GiB, far more than an etcd database.
UPLOAD_PART_BYTES = 6 * 1024 * 1024
#: Memory holds one part for each request, plus the part that is being produced or consumed.
MAX_CONCURRENT_REQUESTS = 2

#: The timeout allows for one part on a slow link.
_CLIENT_OPTIONS: dict[str, Any] = {"connect_timeout": "10s", "timeout": "180s"}
#: obstore also retries errors that will not pass, such as the status 501 or a rejected certificate. A request
#: therefore starts with these retries, which take about two seconds.
_RETRY_CONFIG: dict[str, Any] = {
    "max_retries": 6,
    "retry_timeout": timedelta(seconds=60),
    "backoff": {"init_backoff": timedelta(milliseconds=200), "max_backoff": timedelta(seconds=4), "base": 2},
}
#: Retries for a minute. Only the timeout ends them.
_PATIENT_RETRY_CONFIG: dict[str, Any] = _RETRY_CONFIG | {
    "max_retries": 1000,
    "backoff": _RETRY_CONFIG["backoff"] | {"init_backoff": timedelta(seconds=1)},
}
#: obstore does not retry a part of Azure's batch request, with which it deletes.
_BATCH_PAUSE_SECONDS = 2
#: The addresses from which a pod gets its cloud identity. A proxy cannot reach them.
_METADATA_SERVERS = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal"
#: obstore assumes amazonaws.com. These are the other public partitions of AWS, by the first word of their regions.
_AWS_DOMAINS = {"cn": "amazonaws.com.cn", "eusc": "amazonaws.eu"}
#: How Amazon S3 and MinIO say that Object Lock requires a checksum.
_CHECKSUM_REQUIRED = re.compile(r"Content-?MD5", re.IGNORECASE)


def _create_obstore(settings: BucketSettings, *, has_checksum: bool, is_patient: bool = False) -> Any:
    config, client = dict(settings.config), dict(_CLIENT_OPTIONS)
    if settings.kind == "s3":
        config |= _s3_endpoints(settings)
        config["disable_bulk_delete"] = True  # Some services, such as Alibaba OSS and GCS, lack that request.
    if has_checksum:
        config["checksum_algorithm"] = "SHA256"
    if str(config.get("endpoint", "")).startswith("http://"):
        client["allow_http"] = True
    if settings.ca:
        client["root_certificate"] = Path(settings.ca).read_bytes()
    if settings.proxy:
        client |= {"proxy_url": settings.proxy_with_login(), "proxy_excludes": _METADATA_SERVERS}
    proxy = client.get("proxy_url", "")
    kinds: dict[str, Any] = {"s3": S3Store, "gcs": GCSStore, "azure": AzureStore}
    return kinds[settings.kind](
        settings.bucket,
        config=config,
        client_options=client,
        retry_config=_PATIENT_RETRY_CONFIG if is_patient else _RETRY_CONFIG,
        credential_provider=find_login(settings.kind, Route(proxy, settings.ca)) if settings.is_local else None,
    )


def _s3_endpoints(settings: BucketSettings) -> dict[str, str]:
    region, endpoints = settings.config.get("region", ""), {}
    if domain := _AWS_DOMAINS.get(region.partition("-")[0]):
        bucket = f"{settings.bucket}." if settings.config["virtual_hosted_style_request"] else ""
        defaults = {"aws_endpoint_url_sts": f"https://sts.{region}.{domain}"}
        if not settings.endpoint:
            defaults["aws_endpoint_url"] = f"https://{bucket}s3.{region}.{domain}"
        endpoints = {name: os.environ.get(name.upper(), url) for name, url in defaults.items()}
    if settings.endpoint:
        endpoints["aws_endpoint_url_s3"] = settings.config["endpoint"]  # Otherwise, the variable of that name wins.
    return endpoints


def _open_versions(settings: BucketSettings) -> AbstractContextManager["Versions"]:
    # botocore costs startup time and memory, and most buckets have no versions.
    from etcd_operator.agent.store.versions import open_versions

    return open_versions(settings)


class Bucket:
    """An object store. This class prepends the prefix itself, because the prefix need not end with a slash."""

    def __init__(self, settings: BucketSettings) -> None:
        self._settings = settings
        self._prefix = settings.prefix
        self._has_checksum = settings.kind == "s3" and settings.checksum != "None"
        #: The failure after which uploads stopped sending a checksum.
        self._checksum_error: StoreError | None = None
        self._was_reachable = False
        self._create_client = cache(partial(_create_obstore, settings))
        self._client(is_patient=False)  # This checks the settings.

    def _client(self, *, is_patient: bool) -> Any:
        return self._create_client(has_checksum=self._has_checksum and not self._checksum_error, is_patient=is_patient)

    def _errors(self, operation: str, name: str) -> AbstractContextManager[None]:
        settings = self._settings
        return translate_store_errors(operation, settings.url + name, kind=settings.kind, proxy=settings.proxy)

    async def _send(self, request: Callable[..., Awaitable[_T]], *arguments: Any, **options: Any) -> _T:
        """Call a function of obstore. If the store is throttling or briefly unavailable, retry for a minute."""
        deadline, is_patient = time.monotonic() + _RETRY_CONFIG["retry_timeout"].total_seconds(), False
        while True:
            try:
                result = await request(self._client(is_patient=is_patient), *arguments, **options)
            except (BaseError, OSError) as error:
                self._was_reachable |= has_response(error)
                is_late = is_patient and time.monotonic() + _BATCH_PAUSE_SECONDS > deadline
                if is_late or not is_transient(error, was_reachable=self._was_reachable):
                    raise
            else:
                self._was_reachable = True
                return result
            await asyncio.sleep(_BATCH_PAUSE_SECONDS if is_patient else 0)
            is_patient = True

    async def write(self, name: str, content: AsyncIterator[bytes]) -> None:
        """Use a multipart upload, which stays invisible if it is interrupted."""
        with self._upload_errors(name):
            if self._settings.endpoint and self._can_drop_checksum:
                await self._probe_checksum(name)
            # The content can be read only once, so each part needs the long retries from the start.
            await obstore.put_async(
                self._client(is_patient=True),
                self._prefix + name,
                content,
                attributes=self._attributes,
                use_multipart=True,
                chunk_size=UPLOAD_PART_BYTES,
                max_concurrency=MAX_CONCURRENT_REQUESTS,
            )

    async def _probe_checksum(self, name: str) -> None:
        """Upload one byte and abort. This raises the status 501, which a real upload would retry for a minute."""

        async def aborted_content() -> AsyncIterator[bytes]:
            yield b"\0"
            yield b""  # obstore now waits for the first part.
            raise EOFError

        client, path = self._client(is_patient=False), self._prefix + name
        try:
            await obstore.put_async(client, path, aborted_content(), chunk_size=1, max_concurrency=1)
        except (BaseError, OSError, EOFError) as error:
            if is_unimplemented(error):
                raise

    @property
    def _attributes(self) -> dict[str, str]:
        return {"Storage-Class": self._settings.storage_class} if self._settings.storage_class else {}

    @property
    def _can_drop_checksum(self) -> bool:
        return self._has_checksum and not self._settings.checksum and not self._checksum_error

    @contextmanager
    def _upload_errors(self, name: str) -> Iterator[None]:
        try:
            with self._errors("write", name):
                yield
        except StoreError as error:
            if self._checksum_error and _CHECKSUM_REQUIRED.search(str(error)):
                raise self._checksum_error from error  # The checksum was not what the store had rejected.
            if self._can_drop_checksum and error.retryable and may_reject_checksum(error.__cause__ or error):
                self._checksum_error = error
                raise ChecksumRejectedError(str(error)) from error
            raise

    async def _upload_small(self, name: str, content: bytes, **options: Any) -> None:
        options |= {"attributes": self._attributes, "use_multipart": False}
        upload = partial(self._send, obstore.put_async, self._prefix + name, content, **options)
        try:
            with self._upload_errors(name):
                await upload()
        except ChecksumRejectedError:
            with self._upload_errors(name):
                await upload()

    async def read(self, name: str) -> AsyncGenerator[bytes, None]:
        """Read ahead with range requests, each of which is retried separately."""
        size = (await self._metadata(name))["size"]

        async def ranges() -> AsyncGenerator[Download[bytes], None]:
            for start in range(0, size, READ_CHUNK_BYTES):
                end = min(start + READ_CHUNK_BYTES, size)
                yield end - start, partial(self.read_range, name, start, end)

        async with aclosing(prefetch(ranges(), MAX_CONCURRENT_REQUESTS)) as chunks:
            async for chunk in chunks:
                yield chunk

    async def read_range(self, name: str, start: int, end: int) -> bytes:
        if start == end:
            return b""
        with self._errors("read", name):
            try:
                return bytes(await self._send(obstore.get_range_async, self._prefix + name, start=start, end=end))
            except BaseError as error:
                if not is_beyond_end(error):
                    raise
                return b""

    async def put(self, name: str, content: bytes) -> None:
        await self._upload_small(name, content)

    async def create(self, name: str, content: bytes) -> bool:
        try:
            await self._upload_small(name, content, mode="create")
        except ObjectLockedError:
            return False
        except StoreError as error:
            if isinstance(error.__cause__, AlreadyExistsError):
                # obstore reports each response with the status 409 like this, whatever its cause.
                with suppress(ObjectNotFoundError):
                    await self._metadata(name)
                    return False
                raise
            if "NotImplemented" not in str(error):
                raise
            # Some servers do not support If-None-Match. Fall back to a non-atomic check.
            if await self.get(name) is not None:
                return False
            self._checksum_error = None  # The checksum was not the cause.
            await self.put(name, content)
        return True

    async def get(self, name: str) -> bytes | None:
        with suppress(ObjectNotFoundError), self._errors("read", name):
            response = await self._send(obstore.get_async, self._prefix + name)
            if response.meta["size"] > MAX_SMALL_OBJECT_BYTES:
                message = f"The file {self._settings.url}{name} is too large to be a backup manifest."
                raise StoreError(message, retryable=False)
            return bytes(await response.bytes_async())
        return None

    async def delete(self, *names: str) -> bool:
        versions = {}
        for name in names:
            with suppress(ObjectNotFoundError):  # Deleting an absent object would add a delete marker.
                versions[name] = (await self._metadata(name))["version"]
        versioned = [name for name, version in versions.items() if self._is_s3_version(version)]
        kept = await asyncio.to_thread(self._delete_versions, versioned) if versioned else ()
        for name in versions:
            if name in kept or name not in versioned:
                with suppress(ObjectNotFoundError), self._errors("delete", name):
                    await self._send(obstore.delete_async, self._prefix + name)
        return not kept

    async def locked_until(self, name: str) -> datetime | None:
        if not self._is_s3_version((await self._metadata(name))["version"]):
            return None
        return await asyncio.to_thread(self._read_lock, name)

    async def _metadata(self, name: str) -> Mapping[str, Any]:
        """Return an object's size and version."""
        with self._errors("read", name):
            try:
                return await self._send(obstore.head_async, self._prefix + name)
            except (BaseError, OSError) as error:
                if not has_response(error):
                    raise
                # A response to HEAD has no body, so it does not say whether the object or the bucket is missing.
                return (await self._send(obstore.get_async, self._prefix + name)).meta

    def _is_s3_version(self, version: str | None) -> bool:
        return self._settings.kind == "s3" and version is not None

    def _delete_versions(self, names: Sequence[str]) -> Sequence[str]:
        """Delete the versions of objects unless one is locked. Return the names whose versions the store keeps."""
        with _open_versions(self._settings) as versions:
            for name in names:
                versions.check_unlocked(name)
            for position, name in enumerate(names):
                if not versions.delete(name):
                    return names[position:]
        return ()

    def _read_lock(self, name: str) -> datetime | None:
        with _open_versions(self._settings) as versions:
            version = versions.current(name)
        return version.locked_until if version else None

    async def scan(self, folder: str, skip: Skip | None = None) -> AsyncGenerator[Mapping[str, int], None]:
        directory, after = self._prefix + folder, ""
        if self._settings.kind == "azure":
            skip = None  # With an offset, some endpoints list nothing (apache/arrow-rs-object-store#695).
        with self._errors("list", f"{folder}/"):
            client = self._client(is_patient=self._was_reachable)  # A listing cannot be sent again halfway.
            pages = obstore.list(client, directory, chunk_size=SCAN_PAGE_NAMES)
            while page := await anext(pages, None):
                # The library strips the slash from the empty object with which some tools mark a directory.
                entries = (entry for entry in page if entry["path"] != directory)
                sizes = {entry["path"].removeprefix(f"{directory}/"): entry["size"] for entry in entries}
                yield sizes
                # S3's directory buckets list in no order.
                can_skip = len(page) == SCAN_PAGE_NAMES and list(sizes) == sorted(sizes)
                if skip and can_skip and (name := skip(max(sizes))) and name > max(after, *sizes):
                    after = name
                    offset = f"{directory}/{after}"
                    pages = obstore.list(client, directory, offset=offset, chunk_size=SCAN_PAGE_NAMES)

    async def folders(self) -> Sequence[str]:
        directory = self._prefix.rpartition("/")[0]
        with self._errors("list", ""):
            paths = (await self._send(obstore.list_with_delimiter_async, directory or None))["common_prefixes"]
        return [path.removeprefix(self._prefix) for path in paths if path.startswith(self._prefix)]

    async def list(self) -> dict[str, FileInfo]:
        directory = self._prefix.rpartition("/")[0]
        with self._errors("list", ""):
            found = await self._send(obstore.list_with_delimiter_async, directory or None)
        objects = found["objects"]
        if self._settings.endpoint and not (objects or found["common_prefixes"]):
            await self._check_is_store()
        return {
            entry["path"].removeprefix(self._prefix): FileInfo(entry["last_modified"], entry["size"])
            for entry in objects
            if entry["path"].startswith(self._prefix)
        }

    async def _check_is_store(self) -> None:
        """obstore reads any HTML page as an empty listing, such as that of a store's web console."""
        try:
            await obstore.get_async(self._client(is_patient=False), f"{self._prefix}absent-{uuid4().hex}")
        except (BaseError, OSError) as error:
            if has_response(error) or "header" not in str(error).lower():  # A page can lack an object's headers.
                return
        message = (
            f"{self._settings.endpoint} answers like a web page, not like a store. Check the endpoint and its port."
        )
        raise StoreError(message)
