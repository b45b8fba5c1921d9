"""Runs each reconcile in its own task with a timeout, and records the outcome in logs and metrics.

Controller exceptions stop here, so a failing or slow key does not affect others. `main` handles loss of leadership.
"""

import asyncio
import contextvars
from collections.abc import Callable, Sequence
from time import monotonic

import structlog

from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.clients.kube.rate_limit import REQUEST_FLOW
from etcd_operator.runtime.controller import Controller, Key, Result
from etcd_operator.runtime.cpu import CPU_METER, CpuMeter, create_metered_task, wait_for_idle_loop
from etcd_operator.runtime.queue import Run, WorkQueue

#: Called after each reconcile with the kind, the outcome (ok, requeued, error, timeout, cancelled) and the seconds.
RunObserver = Callable[[str, str, float], None]
#: Called before each reconcile with its priority (urgent, normal, background) and the seconds that it was queued.
WaitObserver = Callable[[str, float], None]

#: While the event loop is busy, the dispatcher waits at most this long before it starts the next reconcile.
MAX_START_DELAY_SECONDS = 0.05

log = structlog.get_logger(__name__)


class Dispatcher:
    """Dispatches keys from the work queue to their controllers. Use it on one event loop."""

    def __init__(
        self,
        controllers: Sequence[Controller],
        *,
        workers: int,
        timeout: float,
        observer: RunObserver = lambda kind, outcome, seconds: None,
        wait_observer: WaitObserver = lambda priority, seconds: None,
    ) -> None:
        self._controllers = {controller.kind: controller for controller in controllers}
        self._timeout = timeout
        self._observer = observer
        self._wait_observer = wait_observer
        self._loop = asyncio.get_running_loop()
        self._loop.set_task_factory(create_metered_task)
        self._starter: asyncio.Task[None] | None = None
        self._tasks: dict[Key, asyncio.Task[None]] = {}
        #: Objects that existed when last observed.
        self._known: set[Key] = set()
        self.queue = WorkQueue(self._wake, workers=workers, clock=self._loop)

    @property
    def kinds(self) -> tuple[str, ...]:
        return tuple(self._controllers)

    def add(self, key: Key, *, resync: bool = False) -> None:
        """Queue a key that may have changed, and its dependents. See `WorkQueue.add`."""
        if key.kind in self._controllers:
            self._known.add(key)
            self.queue.add(key, resync=resync)
        for controller in self._controllers.values():
            for dependent in controller.dependents(key):
                self.queue.add(dependent, resync=resync)

    def add_all(self, kind: str, namespace: str | None, listed: Sequence[Key], *, is_periodic: bool = False) -> None:
        """Queue the listed keys, and known keys of that kind and namespace (None for all) that are no longer listed.

        The keys that are no longer listed are deletions that the watches missed. A periodic resync skips the listed
        keys that their controllers poll anyway. Those polls are spread over time, while a resync would reconcile all
        keys at once.
        """
        known = {key for key in self._known if key.kind == kind and namespace in (None, key.namespace)}
        deleted_keys = known.difference(listed)
        due_keys = [key for key in listed if not (is_periodic and self.queue.is_polling(key))]
        for key in (*due_keys, *deleted_keys):
            self.add(key, resync=True)
            if key in deleted_keys:
                self._known.discard(key)

    def stuck_keys(self) -> list[Key]:
        """Return keys whose reconcile is still running long after cancellation. This is a bug and needs a restart."""
        return self.queue.running_longer_than(2 * self._timeout + 10)

    async def stop(self, *, grace: float) -> None:
        """Stop dispatching and cancel running reconciles after `grace` seconds. Every step is safe to interrupt."""
        self.queue.close()
        if self._starter is not None:
            self._starter.cancel()
        if self._tasks:
            _, pending = await asyncio.wait(self._tasks.values(), timeout=grace)
            for task in pending:
                task.cancel()
            if pending:
                await asyncio.wait(pending, timeout=grace)

    def _wake(self) -> None:
        if self._starter is None or self._starter.done():
            self._starter = self._loop.create_task(self._start_runs(), name="dispatcher", context=contextvars.Context())

    async def _start_runs(self) -> None:
        """Start one reconcile at a time. Before the next, wait briefly until the running ones do not need the CPU.

        Work then waits in the queue, which is fair, instead of on the event loop, which is not. A backlog also cannot
        delay Lease renewals or make health checks time out.
        """
        while run := self.queue.pop():
            self._start(run)
            await wait_for_idle_loop(MAX_START_DELAY_SECONDS)

    def _start(self, run: Run) -> None:
        self._wait_observer(run.priority.name.lower(), run.waited_seconds)
        meter = CpuMeter()
        # Use an empty context, so that the task does not inherit another reconcile's log fields.
        context = contextvars.Context()
        context.run(CPU_METER.set, meter)
        context.run(REQUEST_FLOW.set, (run.key.namespace, run.priority))
        name = f"{run.key.kind} {run.key}"
        self._tasks[run.key] = self._loop.create_task(self._run(run, meter), name=name, context=context)

    async def _run(self, run: Run, meter: CpuMeter) -> None:
        key = run.key
        structlog.contextvars.bind_contextvars(kind=key.kind, namespace=key.namespace, name=key.name)
        started = monotonic()
        result: Result | None = None
        outcome = "cancelled"
        try:
            async with asyncio.timeout(self._timeout) as limit:
                result = await self._controllers[key.kind].reconcile(key, changed=run.changed)
            outcome = "ok" if result.requeue_after is None else "requeued"
        except TimeoutError as error:
            outcome = "timeout" if limit.expired() else "error"
            log.warning(
                "reconcile.failed", outcome=outcome, duration_seconds=round(monotonic() - started, 1), error=str(error)
            )
        except KubeError as error:
            outcome = "error"
            # Conflicts and outages are routine, so log them without a traceback.
            log.warning("reconcile.failed", outcome=outcome, error=str(error))
        except Exception:
            outcome = "error"
            log.exception("reconcile.failed", outcome=outcome)
        finally:
            del self._tasks[key]
            self._observer(key.kind, outcome, monotonic() - started)
            self.queue.finish(key, result, cpu_seconds=meter.seconds)
