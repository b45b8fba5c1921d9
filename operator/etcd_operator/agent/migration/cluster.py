"""Sends a migration's etcd requests to a member that is up to date, and fails over if members are down or lagging."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Self, TypeVar

from etcd_operator.agent.common.credentials import Credentials
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.limits import MAX_MIGRATED_VALUE_BYTES
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Alarm, Endpoint, hex_id
from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.migration.protocol import MIGRATION_TASK_VARIABLE, Connection, decode_task

T = TypeVar("T")

#: How long a program waits for the source to have a working member. This covers an election and a restart.
SOURCE_TIMEOUT_SECONDS = 30.0
#: How often a request is tried in a cluster that has a working member.
MAX_ATTEMPTS = 10
RETRY_SECONDS = 0.1
#: Each denied request causes a login, which costs the member a bcrypt comparison.
DENIED_RETRY_SECONDS = 1.0
#: The other endpoints are tried if the preferred one has not responded after this time.
HEAD_START_SECONDS = 0.25


@dataclass(frozen=True, kw_only=True, slots=True)
class CurrentMember:
    """A member that has applied everything that was committed before it was asked, and the state that it reported."""

    url: str
    endpoint: Endpoint
    cluster_id: str
    revision: int
    alarms: tuple[Alarm, ...]


class Cluster:
    """The source or the target of a migration. Only members whose cluster ID `accepts` allows are used.

    Args:
        role: "source" or "target", for messages.
        timeout_seconds: How long to wait for a working member, or None for no limit.
    """

    def __init__(
        self,
        client: EtcdClient,
        connection: Connection,
        *,
        role: str,
        accepts: Callable[[str], bool],
        timeout_seconds: float | None,
    ) -> None:
        credentials = Credentials.read(connection.tls_folder, connection.password_folder)
        self.client = client
        self.role = role
        #: By URL, in the order of preference.
        self.endpoints = {url: credentials.endpoint(url) for url in connection.endpoints}
        self._accepts = accepts
        self._timeout_seconds = timeout_seconds
        self._errors: dict[str, str] = {}
        self._foreign_urls: set[str] = set()

    @classmethod
    def source(cls, client: EtcdClient, connection: Connection, cluster_id: str) -> Self:
        """Return the source. Other cluster IDs are rejected, since an address can lead elsewhere, as to the target."""
        return cls(client, connection, role="source", accepts=cluster_id.__eq__, timeout_seconds=SOURCE_TIMEOUT_SECONDS)

    @classmethod
    def restored_target(cls, client: EtcdClient, connection: Connection, empty_cluster_id: str) -> Self:
        """Return the target after its restore, which gives it a new cluster ID. Requests wait for the restore."""
        return cls(client, connection, role="target", accepts=empty_cluster_id.__ne__, timeout_seconds=None)

    async def run(self, operation: Callable[[CurrentMember], Awaitable[T]]) -> T:
        """Run an operation that is safe to repeat. After an `EtcdError`, prefer another member. Raises `AgentError`."""
        for _ in range(MAX_ATTEMPTS):
            member = await self.find_member()
            try:
                return await operation(member)
            except EtcdError as error:
                self._record_error(member.url, error.message)
                self.endpoints[member.url] = self.endpoints.pop(member.url)
            await asyncio.sleep(RETRY_SECONDS)
        raise AgentError(ErrorCode.ETCD_ERROR, f"A request to the {self.role} keeps failing. {self._describe_errors()}")

    async def find_member(self) -> CurrentMember:
        """Return the first member that proves to be up to date. Raises `AgentError`."""
        preferred_failed = asyncio.Event()
        preferred = next(iter(self.endpoints))

        async def poll(url: str) -> CurrentMember:
            if url != preferred:
                await first_of(preferred_failed.wait(), asyncio.sleep(HEAD_START_SECONDS))
            while True:
                try:
                    return await self.read_member(url)
                except EtcdError as error:
                    self._record_error(url, error.message)
                    delay = DENIED_RETRY_SECONDS if error.kind == ErrorKind.AUTH else RETRY_SECONDS
                preferred_failed.set()
                await asyncio.sleep(delay)

        try:
            async with asyncio.timeout(self._timeout_seconds):
                member = await first_of(*map(poll, self.endpoints))
        except TimeoutError:
            is_replaced = self._foreign_urls == set(self.endpoints)
            code = ErrorCode.WRONG_CLUSTER if is_replaced else ErrorCode.ETCD_ERROR
            message = f"No member of the {self.role} can be used. {self._describe_errors()}"
            raise AgentError(code, message) from None
        self._errors.pop(member.url, None)
        self.endpoints = {member.url: member.endpoint, **self.endpoints}
        return member

    async def read_member(self, url: str) -> CurrentMember:
        """Ask one endpoint, without retries. Raises `EtcdError`."""
        endpoint = self.endpoints[url]
        cluster_id = hex_id((await self.client.status(endpoint)).cluster_id)
        if not self._accepts(cluster_id):
            self._foreign_urls.add(url)
            raise EtcdError(ErrorKind.OTHER, f"it belongs to another etcd cluster, with ID {cluster_id}")
        self._foreign_urls.discard(url)
        # This request goes through the Raft log. The member responds after it has applied all earlier entries.
        alarms = await self.client.alarms(endpoint, timeout=5.0)
        # A range of at most one key costs little, and the response has the revision.
        revision = (await self.client.range(endpoint, b"\0", b"\0\0", limit=1, keys_only=True)).revision
        return CurrentMember(url=url, endpoint=endpoint, cluster_id=cluster_id, revision=revision, alarms=alarms)

    def _record_error(self, url: str, message: str) -> None:
        if self._errors.get(url) != message:
            print(f"Cannot use {url} of the {self.role}: {message}.")
        self._errors[url] = message

    def _describe_errors(self) -> str:
        return " ".join(f"{url}: {message}." for url, message in self._errors.items())


async def first_of(*work: Coroutine[Any, Any, T]) -> T:
    """Return the result, or raise the error, of the coroutine that ends first. Cancel the others."""
    tasks = [asyncio.create_task(item) for item in work]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task.done()).result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def open_client() -> EtcdClient:
    """Return a client that can read the values of a source with a raised `max-request-bytes`."""
    return EtcdClient(max_value_bytes=MAX_MIGRATED_VALUE_BYTES)


def read_task(task_type: type[T]) -> T:
    """Return the task in the environment."""
    return decode_task(task_type, os.environ[MIGRATION_TASK_VARIABLE])
