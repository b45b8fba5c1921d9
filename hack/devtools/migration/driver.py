"""Runs an EtcdMigration with `kubectl etcd migrate`, as the guides do, and records its progress."""

import itertools
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from devtools import kube
from devtools.migration.pod_logs import PodLogs
from devtools.plugin import Plugin
from localcluster.cluster import Cluster as LocalCluster

PLURAL = "etcdmigrations"
#: Time limit for one phase, or for one plugin command other than a cutover.
PHASE_TIMEOUT_SECONDS = 240
#: The phases of a successful cutover, in order.
CUTOVER_PHASES = ("Preparing", "Copying", "Restoring", "Verifying", "Switching")
LOG_LINES = 20


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """A new phase or message, and when it was observed."""

    at: datetime
    phase: str
    message: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Migration:
    """One EtcdMigration. Use `open_migration` to get one. `target` is the name of its EtcdCluster."""

    cluster: kube.Cluster
    namespace: str
    name: str
    target: str
    logs: PodLogs
    history: list[Change] = field(default_factory=list)

    @property
    def plugin(self) -> Plugin:
        return Plugin(self.cluster.kubeconfig, self.namespace)

    def run(self, command: str, *arguments: str | Path, stdin: str = "", exit_code: int = 0) -> str:
        """Run and print a subcommand of `migrate`, and return its output. Raises AssertionError for another code."""
        timeout = () if command == "status" else (f"--timeout={PHASE_TIMEOUT_SECONDS}s",)
        result = self.plugin.try_run("migrate", command, self.name, *arguments, *timeout, stdin=stdin)
        output = result.stdout + result.stderr
        print(f"$ kubectl etcd migrate {command} {self.name}\n{output}", flush=True)
        assert result.returncode == exit_code, f"migrate {command} exited with {result.returncode}: {output}"
        return output

    def start(self, *source_arguments: str | Path, stdin: str = "", exit_code: int = 0) -> kube.Manifest:
        """Create the migration, and return its status after the preflight checks."""
        self.run("start", "--target", self.target, *source_arguments, stdin=stdin, exit_code=exit_code)
        return self.status()

    @contextmanager
    def cutover(self, *, exit_code: int = 0) -> Iterator[None]:
        """Run `migrate cutover` during the block, which begins when the attempt does. Then wait for the command."""
        previous_attempt = self.status().get("attempt", {}).get("id")
        with subprocess.Popen(
            self.plugin.command("migrate", "cutover", self.name, "--yes"),
            env=self.plugin.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            try:
                self.wait(lambda status: status.get("attempt", {}).get("id") != previous_attempt, what="a new attempt")
                yield
                process.wait(PHASE_TIMEOUT_SECONDS)
            finally:
                process.terminate()
                print(f"$ kubectl etcd migrate cutover {self.name}\n{process.communicate()[0]}", flush=True)
        assert process.returncode == exit_code, f"migrate cutover exited with {process.returncode}"

    def status(self) -> kube.Manifest:
        """Return the current status. Raises AssertionError if the migration does not exist."""
        migration = self.cluster.get(PLURAL, self.namespace, self.name)
        assert migration is not None, f"no EtcdMigration {self.name}"
        status: kube.Manifest = migration.get("status", {})
        return status

    def wait(self, condition: Callable[[kube.Manifest], bool], *, what: str) -> kube.Manifest:
        """Return the status once it satisfies `condition`. Raises kube.Timeout."""
        migration = self.cluster.wait_for_one(
            lambda observed: condition(observed.get("status", {})),
            PLURAL,
            self.namespace,
            self.name,
            timeout=PHASE_TIMEOUT_SECONDS,
            what=what,
        )
        status: kube.Manifest = migration["status"]
        return status

    def wait_phase(self, *phases: str) -> kube.Manifest:
        """Return the status once it has one of the phases. Raises AssertionError if the migration ends in another."""
        final_phases = (*phases, "Blocked", "Canceled", "Completed")
        status = self.wait(lambda status: status.get("phase") in final_phases, what=f"phase {' or '.join(phases)}")
        assert status["phase"] in phases, f"The phase is {status['phase']}: {status.get('message')}"
        return status

    def phase_seconds(self) -> dict[str, float]:
        """Return the time that the migration has spent in each phase of a cutover."""
        seconds = dict.fromkeys(CUTOVER_PHASES, 0.0)
        for change, next_change in itertools.pairwise(self.history):
            if change.phase in seconds:
                seconds[change.phase] += (next_change.at - change.at).total_seconds()
        return seconds

    def timeline(self) -> str:
        """Return one line for each observed phase and message."""
        return "\n".join(f"{change.at:%H:%M:%S} {change.phase}: {change.message}" for change in self.history)

    def report(self) -> str:
        """Describe the migration, its objects, and the logs of all pods that ran in its namespace."""
        template = "{range .items[*]}{.kind} {.metadata.name}{'\\n'}{.spec}{'\\n'}{.status}{'\\n\\n'}{end}"
        kinds = f"{PLURAL},etcdrestores,apiserverbindings"
        objects = self.cluster.try_kubectl("-n", self.namespace, "get", kinds, "-o", f"jsonpath={template}")
        return "\n\n".join([self.timeline(), objects.stdout + objects.stderr, self.logs.report(lines=LOG_LINES)])

    def delete(self, *, timeout: float = PHASE_TIMEOUT_SECONDS) -> None:
        """Delete the migration if it exists, and wait until it is gone. Raises kube.Timeout."""
        self.cluster.delete(PLURAL, self.namespace, self.name)
        self.cluster.wait_until_gone(PLURAL, self.namespace, name=self.name, timeout=timeout)


@contextmanager
def open_migration(
    cluster: kube.Cluster, local: LocalCluster, *, namespace: str, name: str, target: str
) -> Iterator[Migration]:
    """Record the progress and the logs of a migration that the block starts. Delete the migration afterward."""
    stop = threading.Event()
    with PodLogs(local, f"{namespace}_*") as logs:
        migration = Migration(cluster=cluster, namespace=namespace, name=name, target=target, logs=logs)
        threading.Thread(target=_record_history, args=(migration, stop), daemon=True, name="migration").start()
        try:
            yield migration
        finally:
            stop.set()
            _remove(migration)


def _record_history(migration: Migration, stop: threading.Event) -> None:
    cluster = migration.cluster.clone()
    last = ("", "")
    while not stop.is_set():
        for snapshot in cluster.snapshots(PLURAL, migration.namespace, timeout=60):
            status = snapshot.get(migration.name, {}).get("status", {})
            current = (status.get("phase", ""), status.get("message", ""))
            if status and current != last:
                migration.history.append(Change(at=datetime.now(UTC), phase=current[0], message=current[1]))
                last = current


def _remove(migration: Migration) -> None:
    """Delete the migration even if it cannot finish. Its source is about to disappear, so it would retry forever."""
    with suppress(kube.Timeout):
        migration.delete(timeout=30)
    patch = ("--type=merge", "-p", '{"metadata":{"finalizers":null}}')
    migration.cluster.try_kubectl("-n", migration.namespace, "patch", PLURAL, migration.name, *patch)
