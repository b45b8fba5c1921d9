"""Operator entry point: starts the components and shuts them down in order.

The Kopf handlers are in `runtime/watches/handlers.py`. The leader runs them with `kopf.operator`, not `kopf run`.

The exit code is 0 after SIGTERM or SIGINT, 1 if a component fails or CRDs are missing, and 2 for invalid settings
or arguments. Kubernetes then restarts the container.

After losing leadership or contact with the API server, the process re-executes itself instead of exiting. An API server
outage makes both replicas lose the Lease, and CrashLoopBackOff could delay their restart by up to five minutes.
"""

import argparse
import asyncio
import contextlib
import gc
import importlib.metadata
import logging
import os
import resource
import signal
import sys
import tomllib
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from time import monotonic
from typing import Any, NoReturn

import structlog

from etcd_operator.api.base import VERSION
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.caching_client import CachingKube
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection, CredentialsError
from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.rate_limit import RateLimiter
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, OWN_KINDS
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.kube.names import GROUP
from etcd_operator.runtime import logs
from etcd_operator.runtime.clock import SYSTEM_CLOCK
from etcd_operator.runtime.controller import Context, Controller
from etcd_operator.runtime.dispatcher import Dispatcher
from etcd_operator.runtime.health import HealthServer
from etcd_operator.runtime.leader import REQUEST_TIMEOUT_FRACTION, LeaderElector, LeaseLostError
from etcd_operator.runtime.leftover_volumes import count_leftovers
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.resync import Resync
from etcd_operator.runtime.settings import Settings, SettingsError
from etcd_operator.runtime.watchdog import ApiServerUnreachableError, ApiServerWatchdog
from etcd_operator.runtime.watches.watcher import Watcher, WatchTrial

#: One `kubectl apply` installs both the CRDs and the operator, so the CRDs may appear slightly later.
CRD_WAIT_SECONDS = 30.0
#: How long reconciles may continue after SIGTERM. The time is short, so that a standby replica takes over promptly.
#: A reconcile is safe to cancel at any point.
STOP_GRACE_SECONDS = 0.7
#: How long to wait for the watches to stop after the Lease is released.
WATCHES_GRACE_SECONDS = 2.0
#: How long a stopping operator may take to remove the finalizers in its own, terminating namespace.
RELEASE_TIMEOUT_SECONDS = 5.0
#: Initial and maximum delay before failed watches are restarted.
WATCH_BACKOFF_SECONDS = (0.5, 10.0)
#: The seconds that a trial of the watches may take. They grow, so that a slow API server cannot fail every trial.
TRIAL_BACKOFF = Backoff(minimum=5.0, maximum=120.0)

log = structlog.get_logger(__name__)

#: Creates the controllers. Tests pass their own factory to run the runtime with other controllers.
ControllerFactory = Callable[[CachingKube, EventRecorder, Settings, Metrics], Sequence[Controller]]


class StartError(Exception):
    """The operator cannot run in this environment. The message is shown to the user."""


def create_controllers(
    kube: CachingKube, events: EventRecorder, settings: Settings, metrics: Metrics
) -> Sequence[Controller]:
    """Create one controller for each custom resource."""
    from etcd_operator.controllers.backup.controller import EtcdBackupController
    from etcd_operator.controllers.binding.controller import ApiServerBindingController
    from etcd_operator.controllers.cluster.controller.reconciler import EtcdClusterController
    from etcd_operator.controllers.keyrestore.controller import EtcdKeyRestoreController
    from etcd_operator.controllers.migration.controller import EtcdMigrationController
    from etcd_operator.controllers.restore.controller import EtcdRestoreController
    from etcd_operator.controllers.schedule.controller import EtcdBackupScheduleController
    from etcd_operator.controllers.unmanaged.controller import UnmanagedEtcdController

    context = Context(
        kube=kube,
        cache=kube.cache,
        etcd=EtcdClient(count=metrics.record_etcd_call, before_write=kube.require_leadership),
        events=events,
        settings=settings,
        on_object=metrics.record_object,
        on_recorder_lag=metrics.record_recorder_lag,
        clock=SYSTEM_CLOCK.following(lambda: kube.server_time),
    )
    return (
        EtcdClusterController(context),  # A resync follows this order, and a cluster may need repair.
        ApiServerBindingController(context),
        EtcdBackupController(context),
        EtcdBackupScheduleController(context),
        EtcdRestoreController(context),
        EtcdKeyRestoreController(context),
        EtcdMigrationController(context),
        UnmanagedEtcdController(context),
    )


def main() -> None:
    """The entry point of the container; does not return."""
    parser = argparse.ArgumentParser(
        prog="external-etcd-operator",
        description="Run the operator, which is normally installed with its Helm chart. It reads its settings from "
        "environment variables. To manage etcd clusters from the command line, use 'kubectl etcd'.",
    )
    parser.add_argument("--version", action="store_true", help="show the version and exit")
    if parser.parse_args().version:
        print(parser.prog, _read_version())
        sys.exit(0)
    try:
        settings = Settings.from_environment()
    except SettingsError as error:
        print(f"external-etcd-operator: {error}", file=sys.stderr)
        sys.exit(2)
    logs.configure(format_=settings.log_format, level=settings.log_level)
    code = asyncio.run(serve(settings, create_controllers))
    logging.shutdown()
    sys.stderr.flush()
    # Do not wait for the watch thread, which may still be closing connections.
    os._exit(code)


def _read_version() -> str:
    try:
        return importlib.metadata.version("external-etcd-operator")
    except importlib.metadata.PackageNotFoundError:  # The operator runs from a checkout.
        return str(tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]["version"])


async def serve(settings: Settings, controller_factory: ControllerFactory) -> int:
    """Run the operator until SIGTERM or SIGINT and return the exit code, unless the process re-executes itself."""
    _raise_open_file_limit()
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    try:
        await Operator(settings, controller_factory).run(stop)
    except (LeaseLostError, ApiServerUnreachableError) as error:
        lost = isinstance(error, LeaseLostError)
        log.error("operator.leadership_lost" if lost else "operator.api_server_unreachable", error=str(error))
        if stop.is_set():
            os._exit(0)
        _restart_process()
    except (StartError, CredentialsError, OSError) as error:
        log.error("operator.failed", error=str(error))
        return 1
    except Exception:
        log.exception("operator.failed")
        return 1
    log.info("operator.stopped")
    return 0


def _raise_open_file_limit() -> None:
    """Allow a connection to every member of a large fleet. With containerd 2, the soft limit is usually 1,024."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard_limit != resource.RLIM_INFINITY:  # macOS reports this value, and may reject it as a soft limit.
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


def _restart_process() -> NoReturn:
    """Replace this process immediately and without cleanup, because another replica may already be the leader.

    exec ends all threads and closes Python's sockets (PEP 446).
    """
    try:
        sys.stdout.flush()
        sys.stderr.flush()
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    finally:
        os._exit(1)


class Operator:
    """Manages the lifecycle of the operator's components."""

    def __init__(self, settings: Settings, controller_factory: ControllerFactory) -> None:
        self._settings = settings
        self._controller_factory = controller_factory
        self._metrics = Metrics()
        self._leader: LeaderElector | None = None
        self._dispatcher: Dispatcher | None = None
        self._watcher: Watcher | None = None
        #: Why the custom resources are unavailable, or "" once the API server serves them.
        self._crd_problem = "The operator has not contacted the API server yet."
        #: Why this replica does not take part in the election yet.
        self._watch_problem = "This replica has not started a watch yet."
        #: Port of the health server, or 0 before it starts.
        self.health_port = 0

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set. Exceptions from background tasks propagate.

        Raises:
            LeaseLostError: The Lease was lost. The process must stop all work.
            ApiServerUnreachableError: The API server did not respond for a minute.
            StartError: The CRDs are not installed.
            CredentialsError: No usable credentials were found.
        """
        settings = self._settings
        async with contextlib.AsyncExitStack() as stack:
            health = HealthServer(
                healthy=self._liveness_problems, ready=self._readiness_problems, metrics=self._metrics.text
            )
            self.health_port = await health.open(settings.health_address, settings.health_port)
            stack.push_async_callback(health.close)
            connection = await Connection.open()
            log.info(
                "operator.starting",
                api_server=connection.server,
                credentials=connection.origin,
                namespaces=settings.watch_namespaces or "all",
                health_port=self.health_port,
            )

            # Leader election has its own client, so Lease requests bypass the `may_write` check and the rate limit.
            election_client = Kube(
                await Connection.open(),
                timeout=REQUEST_TIMEOUT_FRACTION * settings.lease_duration_seconds,
                retry_delays=(),
                observer=self._metrics.record_api_request,
            )
            stack.push_async_callback(election_client.close)
            leader = LeaderElector(
                election_client,
                namespace=settings.lease_namespace,
                name=settings.lease_name,
                identity=settings.pod_name,
                duration=settings.lease_duration_seconds,
            )
            limiter = RateLimiter(
                rate=settings.kube_api_qps,
                burst=settings.kube_api_burst,
                observer=self._metrics.record_throttled_request,
            )
            kube = CachingKube(
                connection, observer=self._metrics.record_api_request, may_write=leader.may_write, limiter=limiter
            )
            stack.push_async_callback(kube.close)
            events = EventRecorder(kube, instance=settings.pod_name)
            controllers = self._controller_factory(kube, events, settings, self._metrics)
            gc.freeze()  # Otherwise, each full collection traverses all modules and models.

            if await _run_until_stopped(stop, self._wait_until_able_to_watch(kube, controllers)):
                return
            self._leader = leader
            if await _run_until_stopped(stop, leader.acquire()):
                return
            await self._run_as_leader(stop, kube, events, controllers, leader)

    async def _wait_until_able_to_watch(self, kube: Kube, controllers: Sequence[Controller]) -> None:
        """Repeat a trial of the watches until it passes, so that a broken replica is never ready or the leader."""
        kinds = [controller.kind for controller in controllers]
        seconds = TRIAL_BACKOFF.minimum
        while True:
            await self._wait_for_kinds(kube, controllers)
            cache = WatchCache(kube)
            trial = WatchTrial(
                kinds, self._settings.watch_namespaces, cache=cache, observer=self._metrics.record_api_request
            )
            self._metrics.watch_cache(cache)
            retry_at = monotonic() + min(seconds, WATCH_BACKOFF_SECONDS[1])
            problem = await trial.find_problem(seconds)
            if not problem:
                self._metrics.watch_cache(None)
                return
            self._watch_problem = problem
            log.warning("watches.failed", error=problem)
            await asyncio.sleep(retry_at - monotonic())
            seconds = TRIAL_BACKOFF.after(seconds)

    async def _run_as_leader(
        self,
        stop: asyncio.Event,
        kube: CachingKube,
        events: EventRecorder,
        controllers: Sequence[Controller],
        leader: LeaderElector,
    ) -> None:
        settings = self._settings
        self._metrics.set_leader(True)
        dispatcher = Dispatcher(
            controllers,
            workers=settings.workers,
            timeout=settings.reconcile_timeout_seconds,
            observer=self._metrics.record_reconcile,
            wait_observer=self._metrics.record_queue_wait,
        )
        self._metrics.watch_queue(dispatcher.kinds, dispatcher.queue.depth)
        self._metrics.watch_cache(kube.cache)
        self._dispatcher = dispatcher
        leader.backlog_seconds = lambda: _measure_backlog(dispatcher, kube.cache, settings.watch_namespaces)
        resync = Resync(kube.cache, dispatcher, namespaces=settings.watch_namespaces, interval=settings.resync_seconds)
        watcher = Watcher(
            dispatcher.kinds,
            settings.watch_namespaces,
            cache=kube.cache,
            on_change=dispatcher.add,
            on_list=resync.request,
            observer=self._metrics.record_api_request,
        )
        self._watcher = watcher
        watch_task = asyncio.create_task(self._keep_watching(watcher, kube, controllers), name="watches")
        tasks = {
            asyncio.create_task(leader.renew_forever(), name="election"),
            asyncio.create_task(resync.run(), name="resync"),
            watch_task,
            asyncio.create_task(count_leftovers(kube, settings, self._metrics), name="leftover volumes"),
        }
        try:
            await _supervise(tasks, stop)
        finally:
            has_local_clusters = bool(kube.cache.entries(ETCDCLUSTERS, settings.pod_namespace))
            watcher.stop()
            for task in tasks - {watch_task}:
                task.cancel()
            graceful = leader.may_write()
            await dispatcher.stop(grace=STOP_GRACE_SECONDS if graceful else 0.0)
            if graceful and settings.pod_namespace and has_local_clusters:
                await _release_own_namespace(kube, settings.pod_namespace)
            await events.close(grace=0.3 if graceful else 0.0)
            self._metrics.set_leader(False)
            await leader.release()
            if graceful:
                await asyncio.wait((watch_task,), timeout=WATCHES_GRACE_SECONDS)
            watch_task.cancel()

    async def _keep_watching(self, watcher: Watcher, kube: Kube, controllers: Sequence[Controller]) -> None:
        """Restart the watches whenever they fail, as long as the CRDs are installed."""
        wait = WATCH_BACKOFF_SECONDS[0]
        while True:
            started_at = monotonic()
            try:
                await watcher.run()
                return
            except Exception as error:  # noqa: BLE001 - a restart may fix any Kopf failure
                log.warning("watches.failed", error=f"{type(error).__name__}: {error}", retry_in_seconds=wait)
            await asyncio.sleep(wait)
            wait = (
                WATCH_BACKOFF_SECONDS[0]
                if monotonic() - started_at > 2 * WATCH_BACKOFF_SECONDS[1]
                else min(2 * wait, WATCH_BACKOFF_SECONDS[1])
            )
            await self._wait_for_kinds(kube, controllers)

    async def _wait_for_kinds(self, kube: Kube, controllers: Sequence[Controller]) -> None:
        """Wait until the API server serves the custom resources.

        API errors are retried, because exiting would only add container restart backoff.

        Raises:
            StartError: The CRDs are still missing after `CRD_WAIT_SECONDS`.
            ApiServerUnreachableError: The API server did not respond for a minute.
        """
        deadline: float | None = None
        watchdog = ApiServerWatchdog()
        while True:
            try:
                missing = {controller.kind for controller in controllers} - await kube.served_kinds(GROUP, VERSION)
                watchdog.record_result(None)
                problem = _missing_kinds_message(missing) if missing else ""
                deadline = deadline or monotonic() + CRD_WAIT_SECONDS
                event = "operator.waiting_for_crds"
            except KubeError as error:
                problem, deadline = f"Cannot discover the API server's resources: {error}", None
                event = "operator.waiting_for_api_server"
                watchdog.record_result(error)
            if not problem:
                self._crd_problem = ""
                return
            if deadline and monotonic() > deadline:
                raise StartError(problem)
            if problem != self._crd_problem:
                log.warning(event, problem=problem)
                self._crd_problem = problem
            await asyncio.sleep(1.0)

    def _liveness_problems(self) -> list[str]:
        """Return the problems that only a restart can fix."""
        problems = []
        if self._dispatcher is not None and (stuck := self._dispatcher.stuck_keys()):
            problems.append(f"Reconciles of these objects are stuck: {', '.join(map(str, stuck[:5]))}.")
        if self._watcher is not None and not self._watcher.alive:
            problems.append("The event loop of the watches is blocked.")
        return problems

    def _readiness_problems(self) -> list[str]:
        """Return the reasons why this replica cannot lead or take over."""
        if self._crd_problem:
            return [self._crd_problem]
        if self._leader is None:
            return [self._watch_problem]
        if self._leader.problem:
            return [self._leader.problem]
        if self._leader.is_leader and not self._leader.may_write():
            return ["This replica may no longer be the leader, because it could not renew the Lease."]
        return []


def _measure_backlog(dispatcher: Dispatcher, cache: WatchCache, namespaces: Sequence[str]) -> float | None:
    """Return None until the watches have listed the objects. An empty queue proves nothing before that."""
    scopes: Sequence[str | None] = namespaces or [None]
    is_watching = all(any(cache.is_synced(OWN_KINDS[kind], scope) for scope in scopes) for kind in dispatcher.kinds)
    return dispatcher.queue.longest_wait_seconds() if is_watching else None


async def _release_own_namespace(kube: Kube, namespace: str) -> None:
    """If the operator stops because its namespace is deleted, let the EtcdClusters there be deleted without it."""
    from etcd_operator.controllers.cluster.controller.finalizer import release_terminating_namespace

    try:
        async with asyncio.timeout(RELEASE_TIMEOUT_SECONDS):
            await release_terminating_namespace(kube, namespace)
    except (KubeError, TimeoutError) as error:
        log.warning("operator.namespace_release_failed", error=str(error))


def _missing_kinds_message(missing: set[str]) -> str:
    return (
        f"The API server does not serve {', '.join(sorted(missing))} in {GROUP}/{VERSION}. "
        "Apply the CustomResourceDefinitions in crds/. The operator then starts automatically."
    )


async def _run_until_stopped(stop: asyncio.Event, work: Coroutine[Any, Any, None]) -> bool:
    """Run `work`, canceling it if `stop` is set. Return whether `stop` is set."""
    task, stop_task = asyncio.ensure_future(work), asyncio.ensure_future(stop.wait())
    try:
        await asyncio.wait((task, stop_task), return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()
        return stop.is_set()
    finally:
        task.cancel()
        stop_task.cancel()


async def _supervise(tasks: set[asyncio.Task[None]], stop: asyncio.Event) -> None:
    """Wait for `stop`. If a task ends first, raise its exception, or RuntimeError if it returned."""
    stop_task = asyncio.create_task(stop.wait(), name="stop")
    done, _ = await asyncio.wait((*tasks, stop_task), return_when=asyncio.FIRST_COMPLETED)
    stop_task.cancel()
    for task in done & tasks:
        task.result()
        if not stop.is_set():
            raise RuntimeError(f"The {task.get_name()} task stopped unexpectedly.")
