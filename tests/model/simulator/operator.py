"""Runs the real controllers against the simulator.

Only the Kubernetes client, the etcd client, the clocks and the random IDs are replaced. A test can crash the operator
before or after any write to Kubernetes or etcd, which discards its in-memory state.
"""

import asyncio
import selectors
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any, Literal, TypeVar, cast

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import KubeError, NotFound, Unavailable
from etcd_operator.clients.kube.resources import BY_KIND, Resource
from etcd_operator.controllers.backup.controller import EtcdBackupController
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.cluster.controller.reconciler import EtcdClusterController
from etcd_operator.controllers.cluster.execute.executor import NameConflictError
from etcd_operator.controllers.keyrestore.controller import EtcdKeyRestoreController
from etcd_operator.controllers.migration.controller import EtcdMigrationController
from etcd_operator.controllers.restore.controller import EtcdRestoreController
from etcd_operator.controllers.schedule.controller import EtcdBackupScheduleController
from etcd_operator.controllers.unmanaged.controller import UnmanagedEtcdController
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, Handshake, MemberMetrics, MemberProbe, TLSIdentity
from etcd_operator.core.helper.monitor import MonitorReport
from etcd_operator.core.helper.progress import NoProgress, ProgressReport
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.store.continuous import RecorderReport
from etcd_operator.runtime.clock import Clock
from etcd_operator.runtime.controller import Controller, Key, Result
from etcd_operator.runtime.settings import Settings
from model.simulator.etcd import Etcd
from model.simulator.etcd_client import ModelClient
from model.simulator.store import Propagation, Store
from model.simulator.tls import simulate_handshake
from model.simulator.watches import Watches
from support.fakes.context import make_context

T = TypeVar("T")

KEY = Key("EtcdCluster", "ns", "a")

#: A fault injected at one write. With `between`, the write succeeds and Kubernetes and etcd run before the next one.
Fault = Literal["crash before", "crash after", "fail before", "fail after", "between"]


class Crashed(BaseException):
    """The operator was killed. This is a BaseException so that the operator's error handling does not catch it."""


class InjectedBugError(Exception):
    """An exception that no controller expects."""


def _unavailable() -> Unavailable:
    return Unavailable(status=500, reason="InternalError", message="injected")


class StoreKube:
    """A fake `Kube` backed by the store. It also injects faults into the operator's etcd requests.

    Like `CachingKube`, it records the responses in the real watch cache.
    """

    def __init__(self, store: Store, meanwhile: Callable[[], None]) -> None:
        self._store = store
        self._meanwhile = meanwhile
        self.faults: dict[int, Fault] = {}
        #: The error for every write of a kind, such as "apply Secret".
        self.denied: dict[str, KubeError] = {}
        self.writes: list[str] = []
        #: Called when a write has been added to `writes`, before it takes effect.
        self.before_write: Callable[[], object] = lambda: None
        #: Called before each read, with the kind.
        self.before_read: Callable[[str], object] = lambda kind: None
        self.reads = 0
        self.cache = WatchCache(cast(Kube, self), clock=lambda: store.now.timestamp())
        self._dead = False

    @property
    def server_time(self) -> datetime:
        return self._store.now

    def may_write(self) -> bool:
        return not self._dead

    async def get(self, resource: Resource, namespace: str | None, name: str) -> Manifest | None:
        self.check()
        self.before_read(resource.kind)
        self.reads += 1
        raw = _copy(self._store.get(resource.kind, name))
        if raw and namespace and raw["metadata"].get("namespace", namespace) != namespace:
            raw = None
        self.cache.record_read(resource, self.cache.entries(resource, namespace, name=name), [raw] if raw else [])
        return next(iter(self.cache.with_finished(resource, namespace, [raw] if raw else [], name=name)), None)

    async def list(
        self,
        resource: Resource,
        namespace: str | None,
        *,
        labels: Mapping[str, str] | None = None,
        selector: str = "",
        fields: str = "",
        metadata_only: bool = False,
        limit: int | None = None,
        keep: Callable[[Manifest], bool] | None = None,
        omitted_namespaces: set[str] | None = None,
    ) -> list[Manifest]:
        self.check()
        self.before_read(resource.kind)
        self.reads += 1
        if resource.kind in self._store.unserved_kinds:
            raise NotFound(status=404, reason="NotFound", message="the server could not find the requested resource")
        if selector:
            labels = dict(term.split("=") for term in selector.split(",") if "=" in term)
        keys = {term for term in selector.split(",") if term and "=" not in term}
        stored = self._store.all(resource.kind, labels, with_foreign=metadata_only)
        stored = [raw for raw in stored if keys <= (raw["metadata"].get("labels") or {}).keys()]
        if namespace is not None:
            stored = [raw for raw in stored if raw["metadata"].get("namespace", namespace) == namespace]
        if resource.kind == "Event":
            stored = [raw for raw in stored if f"involvedObject.uid={raw['involvedObject']['uid']}," in fields]
        manifests = [cast(Manifest, _copy(manifest)) for manifest in stored[:limit] if not keep or keep(manifest)]
        if not metadata_only and not keep:
            self.cache.record_read(resource, self.cache.entries(resource, namespace, labels=labels), manifests)
            if not (selector or fields or limit):
                return [*self.cache.with_finished(resource, namespace, manifests, labels=labels)]
        return manifests

    async def scan(
        self,
        resource: Resource,
        namespace: str,
        summarize: Callable[[Manifest], T | None],
        *,
        labels: Mapping[str, str] | None = None,
    ) -> Sequence[T]:
        summaries = map(summarize, await self.list(resource, namespace, labels=labels))
        return [summary for summary in summaries if summary is not None]

    async def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        if dry_run:
            self._admit(f"create {manifest['kind']}")
            self._store.admit(manifest)
            return manifest
        return self._write_object(f"create {manifest['kind']}", lambda: self._store.create_new(manifest))

    async def apply(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        if dry_run:
            self._admit(f"apply {manifest['kind']}")
            return manifest
        return self._write_object(f"apply {manifest['kind']}", lambda: self._store.apply(manifest))

    async def apply_status(self, manifest: Manifest) -> Manifest:
        return self._write_object("apply status", lambda: self._store.apply(manifest, status=True))

    async def patch(
        self, resource: Resource, namespace: str | None, name: str, patch: Manifest, *, subresource: str | None = None
    ) -> Manifest:
        return self._write_object(f"patch {resource.kind}", lambda: self._store.patch(resource.kind, name, patch))

    async def delete(
        self,
        resource: Resource,
        namespace: str | None,
        name: str,
        *,
        uid: str | None = None,
        propagation: Propagation = "Background",
        grace: int | None = None,
        dry_run: bool = False,
    ) -> bool:
        if dry_run:
            self._admit(f"delete {resource.kind}")
            return True
        self.cache.invalidate(resource, namespace, name)
        return self.write(
            f"delete {resource.kind}",
            lambda: self._store.delete(resource.kind, name, uid, propagation, grace=grace),
        )

    def _write_object(self, what: str, write: Callable[[], Manifest]) -> Manifest:
        written = self.write(what, write)
        self.cache.record(BY_KIND[written["kind"]], written)
        return written

    def write(self, what: str, write: Callable[[], T], failure: Callable[[], Exception] = _unavailable) -> T:
        """Perform a write and inject its fault, if any. `failure` creates the error for a failed write."""
        self.check()
        self.writes.append(what)
        self.before_write()
        self._admit(what)
        fault = self.faults.pop(len(self.writes), None)
        if fault == "crash before":
            self._dead = True
            raise Crashed
        if fault == "fail before":
            raise failure()
        result = write()
        if fault == "crash after":
            self._dead = True
            raise Crashed
        if fault == "fail after":
            raise failure()
        if fault == "between":
            self._meanwhile()
        return result

    def _admit(self, operation: str) -> None:
        self.check()
        if operation in self.denied:
            raise self.denied[operation].with_traceback(None)

    def check(self) -> None:
        if self._dead:
            raise Crashed


def _copy(manifest: Manifest | None) -> Manifest | None:
    """Copy dicts and lists recursively, so that the operator cannot modify stored objects."""
    if isinstance(manifest, dict):
        return {key: _copy(value) for key, value in manifest.items()}
    if isinstance(manifest, list):
        return [_copy(value) for value in manifest]
    return manifest


class Operator:
    """An operator process that restarts after every crash."""

    def __init__(
        self,
        store: Store,
        etcd: Etcd,
        clock: Callable[[], datetime],
        meanwhile: Callable[[], None],
        namespace: str = "ns",
    ) -> None:
        self._cluster_key = replace(KEY, namespace=namespace)
        #: The object of the current or last reconcile.
        self.key = self._cluster_key
        self._store = store
        self._etcd = etcd
        self._clock = clock
        self._meanwhile = meanwhile
        self.domain = "cluster.local"
        #: Creates the etcd client of the next process.
        self.new_etcd_client: Callable[[Etcd, StoreKube], ModelClient] = ModelClient
        #: Answers a request for the progress of the backup pod with this IP address.
        self.backup_progress: Callable[[str], ProgressReport | NoProgress] = lambda address: NoProgress.UNKNOWN
        #: The same for the report of a recorder.
        self.recorder_report: Callable[[str], RecorderReport | None] = lambda address: None
        #: The same for the report of a monitor.
        self.monitor_report: Callable[[str], MonitorReport | None] = lambda address: None
        #: How far the wall clock of the operator's node is ahead of all other clocks. It can change at any time.
        self.clock_offset = timedelta()
        #: The controllers of these kinds raise an exception whenever they read another kind from the API server.
        self.buggy_kinds: set[str] = set()
        #: The last random ID, as a number.
        self.last_id = 0
        self._observed_version = -1
        # A sweep forks the process. Unlike the default selector, this one has no state in the kernel.
        self._loop = asyncio.SelectorEventLoop(selectors.PollSelector())
        self.events: list[str] = []
        #: How often the operator has read the metrics of a member.
        self.metrics_reads = 0
        #: The result of the last successful reconcile.
        self.result = Result()
        #: Whether the last reconcile ended with an error or a crash.
        self.has_failed = False
        self.restart()

    def close(self) -> None:
        self._loop.close()

    def restart(self) -> None:
        """Start a new process with no in-memory state."""
        self.kube = StoreKube(self._store, self._meanwhile)
        self.kube.before_read = self._inject_bug
        self.watches = Watches(self._store, self.kube.cache)
        local_clock = Clock(now=lambda: self._clock() + self.clock_offset, monotonic=lambda: self._clock().timestamp())
        #: The last exported lag in seconds, by the name of the cluster.
        self.recorder_lags: dict[str, float | None] = {}
        self.context = make_context(
            self.kube,
            cache=self.kube.cache,
            etcd=self.new_etcd_client(self._etcd, self.kube),
            events=SimpleNamespace(emit=self._emit),
            settings=Settings(cluster_domain=self.domain, agent_image="operator:1"),
            prober=SimpleNamespace(
                members=self._probe_members,
                tls=self._probe_tls,
                metrics=self._read_metrics,
                is_dns_failing=self._is_dns_failing,
            ),
            on_recorder_lag=lambda key, cluster, seconds: self.recorder_lags.update({cluster: seconds}),
            fetch_progress=self._fetch_progress,
            clock=local_clock.following(lambda: self.kube.server_time),
            new_id=self._next_id,
        )
        self.controller = EtcdClusterController(self.context)
        controllers = (
            self.controller,
            EtcdBackupController(self.context),
            EtcdBackupScheduleController(self.context, self._fetch_report),
            EtcdRestoreController(self.context),
            EtcdKeyRestoreController(self.context),
            ApiServerBindingController(self.context),
            EtcdMigrationController(self.context),
            UnmanagedEtcdController(self.context, self._fetch_monitor_report),
        )
        self.controllers: dict[str, Controller] = {controller.kind: controller for controller in controllers}
        self._observed_version = -1

    def run(
        self,
        faults: Mapping[int, Fault] | None = None,
        *,
        watch_lags: bool = False,
        key: Key | None = None,
        is_poll: bool = False,
    ) -> list[str]:
        """Reconcile once and return the attempted writes. `faults` is keyed by write number, starting at 1.

        `watch_lags` delays the events of all kinds for this reconcile. See `watches` for other delays. `key` selects
        another object than the EtcdCluster. `is_poll` says that this object had no event since its last reconcile.
        """
        self.key = key or self._cluster_key
        self.watches.record_changes()
        has_events = not watch_lags and self.watches.deliver()
        changed = not is_poll if key else has_events or (self.has_event and not watch_lags)
        if changed and key is None:
            self._observed_version = self._store.version
        kube = self.kube
        kube.faults, kube.writes, kube.reads = dict(faults or {}), [], 0
        self.has_failed = True
        try:
            controller = self.controllers[key.kind] if key else self.controller
            reconcile = controller.reconcile(self.key, changed=changed)
            self.result = self._loop.run_until_complete(reconcile)
            self.has_failed = False
        except Crashed:
            self.restart()
        except (KubeError, EtcdError, NameConflictError, InjectedBugError):
            self._observed_version = -1
        if kube.writes:
            # Otherwise, a new object that is deleted before the next reconcile would have no deletion event.
            self.watches.record_changes()
        return kube.writes

    @property
    def has_event(self) -> bool:
        """Whether an object has changed since the last reconcile started."""
        return self._observed_version != self._store.version

    def dependents(self, kind: str, name: str) -> list[Key]:
        """Return the EtcdClusters to reconcile when this object changes."""
        return list(self.controller.dependents(Key(kind, "ns", name)))

    def _inject_bug(self, read_kind: str) -> None:
        if self.key.kind in self.buggy_kinds and read_kind != self.key.kind:
            raise InjectedBugError

    def _emit(self, involved: Manifest, type_: str, reason: str, message: str) -> None:
        self.events.append(f"{type_} {reason}: {message}")

    def _next_id(self) -> str:
        self.last_id += 1
        return f"{self.last_id:010d}"

    async def _fetch_progress(self, address: str) -> ProgressReport | NoProgress:
        return self.backup_progress(address)

    async def _fetch_report(self, address: str) -> RecorderReport | None:
        return self.recorder_report(address)

    async def _fetch_monitor_report(self, address: str) -> MonitorReport | None:
        return self.monitor_report(address)

    async def _probe_tls(self, targets: Mapping[Any, tuple[str, TLSIdentity]], **_: float) -> dict[Any, Handshake]:
        processes = self._etcd.processes.values()
        handshakes = {
            key: simulate_handshake(processes, address, identity) for key, (address, identity) in targets.items()
        }
        return {key: handshake for key, handshake in handshakes.items() if handshake is not None}

    async def _probe_members(
        self, client: object, endpoints: Mapping[str, Endpoint], **_: float
    ) -> dict[str, MemberProbe]:
        return {name: self._etcd.answer(endpoint, self._clock()) for name, endpoint in endpoints.items()}

    async def _read_metrics(self, addresses: Mapping[str, str], **_: float) -> dict[str, MemberMetrics]:
        self.metrics_reads += len(addresses)
        results = {name: self._etcd.metrics(address.rpartition(":")[0]) for name, address in addresses.items()}
        return {name: metrics for name, metrics in results.items() if metrics}

    async def _is_dns_failing(self, host: str) -> bool:
        return self._etcd.is_dns_down
