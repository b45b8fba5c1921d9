"""Records Kubernetes Events without blocking or failing a reconcile.

A background task posts the events, round-robin across namespaces and in order within each namespace. It retries an
event for about 30 seconds, then logs and drops it. Duplicates are suppressed for an interval that doubles each time, up
to ten minutes. A repeated change is thus reported again, but a flapping condition does not flood the API server.
"""

import asyncio
import contextvars
import secrets
from collections import OrderedDict
from datetime import UTC, datetime
from time import monotonic
from typing import Literal

import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict, Forbidden, KubeError
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.fairness import RoundRobin
from etcd_operator.core.kube.names import MANAGER, Manifest
from etcd_operator.core.kube.timestamps import timestamp

#: The seconds for which the same (object, reason, message) is suppressed.
DEDUP_BACKOFF = Backoff(minimum=10.0, maximum=600.0)
#: How many events are remembered to detect duplicates. At this limit, the oldest is forgotten.
MAX_RECENT_EVENTS = 4096
#: At this limit, the namespace with the most queued events loses its oldest one.
MAX_QUEUED_EVENTS = 1000
#: Long enough for an overloaded API server to recover. Events from an incident are the ones that users need most.
RETRY_DELAYS_SECONDS = (0.2, 1.0, 3.0, 10.0, 15.0)
#: The API server rejects longer messages and reasons.
MAX_MESSAGE_LENGTH = 1024
MAX_REASON_LENGTH = 128

log = structlog.get_logger(__name__)


class EventRecorder:
    """Posts Kubernetes Events from one event loop. `emit` never blocks or raises."""

    def __init__(self, kube: Kube, *, instance: str, retry_delays: tuple[float, ...] = RETRY_DELAYS_SECONDS) -> None:
        self._kube = kube
        self._retry_delays = retry_delays
        #: Name of the reporting operator pod.
        self._instance = instance[:128]
        #: For each event, when it was last emitted and for how many seconds duplicates are suppressed.
        self._recent: OrderedDict[tuple[str, str, str], tuple[float, float]] = OrderedDict()
        self._queue: RoundRobin[Manifest] = RoundRobin()
        self._poster: asyncio.Task[None] | None = None

    def emit(self, involved: Manifest, type_: Literal["Normal", "Warning"], reason: str, message: str) -> None:
        """Queue an event about `involved`, which needs at least apiVersion, kind and metadata."""
        message = message if len(message) <= MAX_MESSAGE_LENGTH else message[: MAX_MESSAGE_LENGTH - 1] + "…"
        if self._should_suppress((_identity(involved), reason, message)):
            return
        if self._poster is None or self._poster.done():
            # Use an empty context, so that the shared task does not inherit this reconcile's log fields.
            self._poster = asyncio.get_running_loop().create_task(
                self._post_all(), name="event poster", context=contextvars.Context()
            )
        if len(self._queue) >= MAX_QUEUED_EVENTS:
            self._queue.drop_from_longest_flow()
        event = self._manifest(involved, type_, reason[:MAX_REASON_LENGTH], message)
        self._queue.push(event["metadata"]["namespace"], event)

    async def close(self, *, grace: float = 1.0) -> None:
        """Flush queued events for at most `grace` seconds, then stop."""
        if self._poster is not None:
            await asyncio.wait((self._poster,), timeout=grace)
            self._poster.cancel()
            await asyncio.gather(self._poster, return_exceptions=True)

    def _should_suppress(self, key: tuple[str, str, str]) -> bool:
        now = monotonic()
        last, pause = self._recent.get(key, (now, 0.0))
        if now - last < pause:
            return True
        is_repeat = now - last < DEDUP_BACKOFF.maximum
        self._recent[key] = (now, DEDUP_BACKOFF.after(pause if is_repeat else 0.0))
        self._recent.move_to_end(key)
        if len(self._recent) > MAX_RECENT_EVENTS:
            self._recent.popitem(last=False)
        return False

    async def _post_all(self) -> None:
        while self._queue:
            event = self._queue.pop()
            try:
                await self._post(event)
            except Conflict:
                pass  # Names are unique, so an earlier attempt succeeded and its response was lost.
            except KubeError as error:
                if isinstance(error, Forbidden) and error.namespace_terminating:
                    continue  # Do not log: deleting a namespace can cause hundreds of these.
                subject = f"{event['metadata']['namespace']}/{event['involvedObject']['name']}"
                log.warning(
                    "event.dropped", object=subject, reason=event["reason"], message=event["message"], error=str(error)
                )

    async def _post(self, event: Manifest) -> None:
        """Post one event, retrying transient errors. Raises `KubeError`."""
        for delay in self._retry_delays:
            try:
                await self._kube.create(event)
            except KubeError as error:
                if not error.retryable:
                    raise
                await asyncio.sleep(delay)
            else:
                return
        await self._kube.create(event)

    def _manifest(self, involved: Manifest, type_: str, reason: str, message: str) -> Manifest:
        metadata = involved["metadata"]
        now = timestamp(datetime.now(UTC))
        reference = {
            "apiVersion": involved["apiVersion"],
            "kind": involved["kind"],
            "name": metadata["name"],
            "namespace": metadata.get("namespace"),
            "uid": metadata.get("uid"),
            "resourceVersion": metadata.get("resourceVersion"),
        }
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {
                "name": f"{metadata['name'][:200]}.{secrets.token_hex(8)}",
                # Events about objects without a namespace belong in `default`, as the API server demands.
                "namespace": metadata.get("namespace") or "default",
            },
            "involvedObject": {key: value for key, value in reference.items() if value},
            "type": type_,
            "reason": reason,
            "message": message,
            "count": 1,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "source": {"component": MANAGER},
            "reportingComponent": MANAGER,
            "reportingInstance": self._instance,
        }


def _identity(involved: Manifest) -> str:
    metadata = involved["metadata"]
    return metadata.get("uid") or f"{involved['kind']}/{metadata.get('namespace')}/{metadata['name']}"
