"""Switches a node's API server to another etcd. The process can safely be killed at any point.

The static pod manifest is replaced atomically, after the certificate files and the rollback data are on disk. If the
API server does not become ready, the old manifest is restored. The agent's next run detects an interrupted replacement
from the `ReplacementRecord`. That run undoes the replacement if the old manifest is still in place, and continues the
replacement if the new manifest is in place.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.agent.apiserver.old_etcd import check_not_abandoned, retire_stacked_etcd
from etcd_operator.agent.apiserver.preflight import EtcdProber, RefusedError, check_revert, check_switch, probe_etcd
from etcd_operator.agent.apiserver.processes import ProcessID
from etcd_operator.agent.apiserver.readiness import ApiServerMonitor
from etcd_operator.agent.apiserver.record import (
    RECORD_PATH,
    SAVED_MANIFEST_PATH,
    ReplacementRecord,
    ReplacementStore,
    digest,
)
from etcd_operator.core.apiserver import arguments, static_pod
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.overrides import check_only_events, container_overrides
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.static_pod import ManifestError
from etcd_operator.core.apiserver.task import (
    PKI_FOLDER,
    STATIC_POD_PATH,
    TLS_FILES_BY_FLAG,
    Result,
    Task,
    TaskInvalidError,
    tls_identity,
)
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem


@dataclass(frozen=True, kw_only=True, slots=True)
class NodeState:
    """The node's manifest text, the parsed pod, the desired pod, and any pending replacement."""

    text: bytes
    pod: Manifest
    applied: Manifest
    pending: ReplacementRecord | None


@dataclass(frozen=True, kw_only=True, slots=True)
class Switch:
    """Executes one task on one node.

    `certificate` maps the certificate file names to their contents. If it is empty, no such files are written.
    """

    task: Task
    certificate: Mapping[str, bytes]
    files: NodeFiles = field(default_factory=NodeFiles)
    watch: ApiServerMonitor = field(default_factory=ApiServerMonitor)
    prober: EtcdProber = probe_etcd

    @property
    def _records(self) -> ReplacementStore:
        return ReplacementStore(files=self.files)

    def run(self) -> Result:
        """Execute the task. Raises `OSError`, which leaves the node in the same state as a crash."""
        try:
            return self._run()
        except RefusedError as refusal:
            return Result(result="Refused", reason=refusal.reason, message=str(refusal))
        except TaskInvalidError as error:
            return Result(result="Refused", reason=Reason.TASK_INVALID, message=str(error))
        except (ManifestError, UnreadableArgumentsError) as error:
            return Result(
                result="Refused", reason=Reason.ARGUMENTS_UNREADABLE, message=f"Cannot edit {STATIC_POD_PATH}. {error}"
            )

    def _run(self) -> Result:
        result = self._switch()
        if result.succeeded and self.task.retire_stacked_etcd:
            retire_stacked_etcd(self.files)
        return result

    def _prepare(self, paths: Mapping[str, bytes]) -> NodeState:
        """Clean up after an interrupted run, and read the node's state."""
        for name in (STATIC_POD_PATH, SAVED_MANIFEST_PATH, RECORD_PATH, *paths):
            self.files.clean_up(name)
        node = self._load_state()
        self._check_mounted(node.applied, paths)
        self._check_overrides(node)
        return node

    def _switch(self) -> Result:
        paths = self._certificate_files()
        node = self._prepare(paths)
        if node.applied == node.pod:
            return self._resume(node, paths)
        self._check_no_drift(node)
        self._check_writable()
        if self.task.verify_target:
            identity = tls_identity(self.certificate)
            check_switch(self.task, node.pod, node.applied, identity=identity, files=self.files, prober=self.prober)
        else:
            check_not_abandoned(self.files, arguments.split_servers(self.task.flags.get("etcd-servers") or ""))
            if self.task.require_same_etcd:
                check_revert(self.task, node.pod, node.applied, files=self.files, prober=self.prober)
        return self._verify_or_roll_back(self._replace(node, paths), node.applied)

    def _resume(self, node: NodeState, paths: Mapping[str, bytes]) -> Result:
        """Run the remaining steps when the desired manifest is already in place."""
        if node.pending and node.pending.failure:
            return self._roll_back(node.pending)
        self._write_files(paths)
        return self._verify_or_roll_back(node.pending, node.pod) if node.pending else self._report_readiness(node.pod)

    def _certificate_files(self) -> dict[str, bytes]:
        """Return the certificate contents by path, in write order. Raises `TaskInvalidError`."""
        if not self.certificate:
            servers = self.task.flags.get("etcd-servers") or ""
            if self.task.verify_target and "https://" in servers:
                raise TaskInvalidError("The agent's task has HTTPS endpoints but no certificate.")
            return {}
        paths = {}
        for flag, file in TLS_FILES_BY_FLAG.items():
            path = self.task.flags.get(flag)
            if file not in self.certificate or path is None:
                raise TaskInvalidError(f"The agent's task has a certificate, but {file} or --{flag} is missing.")
            if path.rpartition("/")[0] != PKI_FOLDER:  # Never overwrite kubeadm's files.
                raise TaskInvalidError(f"The agent's task sets --{flag} to a path outside {PKI_FOLDER}.")
            paths[path] = self.certificate[file]
        return paths

    def _load_state(self) -> NodeState:
        """Read the node's state, and undo a replacement that stopped before it wrote the manifest."""
        text = self.files.read(STATIC_POD_PATH)
        if text is None:
            raise RefusedError(Reason.FILES_UNREADABLE, f"The file {STATIC_POD_PATH} does not exist on the node.")
        pod = static_pod.read(text)
        applied = static_pod.apply_task(pod, self.task)
        return NodeState(text=text, pod=pod, applied=applied, pending=self._recover_pending(digest(text)))

    def _recover_pending(self, current_digest: str) -> ReplacementRecord | None:
        """Return the unverified replacement for the current manifest. Undo one that left the old manifest in place."""
        try:
            record = self._records.read()
        except ValueError as error:
            raise RefusedError(
                Reason.RECORD_UNREADABLE,
                f"Cannot read {RECORD_PATH} on the node, so the API server is not "
                f"changed. If a newer operator version wrote "
                "the file, upgrade the operator. Otherwise check that the API server works, and delete the file.",
            ) from error
        if record is None or record.done:
            return None
        if current_digest == record.rollback_digest:
            self._write_files(record.files)
            self._records.delete()
            return None
        if current_digest == record.replaced_digest:  # A second replacement started but never wrote its manifest.
            return replace(record, processes=frozenset())
        return record if current_digest == record.desired_digest else None

    def _check_mounted(self, applied: Manifest, paths: Mapping[str, bytes]) -> None:
        for path in paths:
            if static_pod.host_path(applied, self.task.container, path) != path:
                raise RefusedError(
                    Reason.FILES_UNREADABLE,
                    f"Container {self.task.container} cannot access {path} on the node. Mount {PKI_FOLDER} or a parent"
                    " directory at the same path.",
                )

    def _check_overrides(self, node: NodeState) -> None:
        """Refuse to edit a manifest with unsupported overrides. The operator sees only the mirror pod, which lags."""
        overrides = container_overrides(static_pod.container(node.pod, self.task.container))
        if node.applied != node.pod and (problem := check_only_events(STATIC_POD_PATH, overrides)):
            raise RefusedError(problem.reason, problem.message)

    def _check_writable(self) -> None:
        for path in (STATIC_POD_PATH, *self._certificate_files()):
            if folder := self.files.find_read_only_folder(path):
                raise RefusedError(
                    Reason.FILES_UNREADABLE,
                    f"Cannot write {path}, because {folder} is read-only on the node. Make that directory writable.",
                )

    def _check_no_drift(self, node: NodeState) -> None:
        """Raise if anything but a previous run changed the etcd flags since the operator read them."""
        current = self._flags(node.pod)
        if node.pending or current in (self.task.observed_flags, self._flags(node.applied)):
            return
        flag_text = " ".join(f"--{name}={value}" for name, value in sorted(current.items()))
        raise RefusedError(
            Reason.MANIFEST_CHANGED,
            f"The etcd arguments in {STATIC_POD_PATH} ({flag_text}) differ from those of the running API server.",
        )

    def _flags(self, pod: Manifest) -> dict[str, str]:
        return arguments.flags(static_pod.container(pod, self.task.container))

    def _replace(self, node: NodeState, paths: Mapping[str, bytes]) -> ReplacementRecord:
        """Write the rollback data, then the certificate files, then the desired manifest.

        If the API server never became ready with the current manifest, a rollback restores the manifest before that.
        """
        text, earlier = static_pod.write(node.applied), node.pending
        previous = self._records.rollback_manifest(earlier) if earlier else None
        old_files = (
            earlier.files if earlier and previous is not None else {path: self.files.read(path) for path in paths}
        )
        # For example, `kubeadm upgrade` may have run during the preflight checks.
        if self.files.read(STATIC_POD_PATH) != node.text:
            raise RefusedError(Reason.MANIFEST_CHANGED, f"Another process changed {STATIC_POD_PATH} during the checks.")
        record = ReplacementRecord(
            desired_digest=digest(text),
            rollback_digest=digest(previous or node.text),
            replaced_digest=digest(node.text),
            processes=self.watch.running(),
            files=old_files,
        )
        self._records.begin(record, previous or node.text)
        self._write_files(paths)
        self.files.write(STATIC_POD_PATH, text, mode=None)
        return record

    def _verify_or_roll_back(self, record: ReplacementRecord, pod: Manifest) -> Result:
        """Wait for the API server to become ready with the new manifest. Roll back on timeout."""
        problem = self._wait(pod, exclude=record.processes)
        if problem:
            failure = (
                f"The API server was not ready within {self.task.ready_timeout_seconds:.0f} seconds. {problem.message}"
            )
            return self._roll_back(replace(record, failure=failure))
        self._records.write(replace(record, files={}, done=True))
        return Result(result="Applied", message=self._ready_message(pod))

    def _report_readiness(self, pod: Manifest) -> Result:
        """Report readiness for a manifest that was already verified or was written externally."""
        if problem := self._wait(pod, exclude=()):
            message = f"The manifest is up to date, but the API server is not ready. {problem.message}"
            return Result(result="Unchanged", reason=Reason.API_SERVER_NOT_READY, message=message)
        return Result(result="Unchanged", message=self._ready_message(pod))

    def _ready_message(self, pod: Manifest) -> str:
        servers = self._flags(pod).get("etcd-servers")
        detail = "without --etcd-servers" if servers is None else f"with --etcd-servers={servers}"
        return f"The API server is ready {detail}."

    def _wait(self, pod: Manifest, *, exclude: Collection[ProcessID]) -> Problem | None:
        probe = static_pod.probe(pod, self.task.container)
        return self.watch.wait(self._flags(pod), probe, exclude=exclude, timeout=self.task.ready_timeout_seconds)

    def _roll_back(self, record: ReplacementRecord) -> Result:
        """Restore the certificate files, then the manifest, because the API server reads its CA at startup.

        The failure is recorded first. Otherwise a later run could wait for an API server that started with the new
        flags and the old CA.
        """
        failure = record.failure
        text, current = self._records.rollback_manifest(record), self.files.read(STATIC_POD_PATH)
        own_digests = (record.desired_digest, record.replaced_digest, record.rollback_digest)
        if current is not None and digest(current) not in own_digests:
            message = f"{failure} The change was not rolled back, because another process changed {STATIC_POD_PATH}."
            return Result(result="Unchanged", reason=Reason.MANIFEST_CHANGED, message=message)
        if text is None:
            message = f"{failure} Cannot roll back, because the saved manifest is missing or was modified."
            return Result(result="Unchanged", reason=Reason.API_SERVER_NOT_READY, message=message)
        self._records.write(record)
        # The original process may count as ready too, because the kubelet may have missed both manifest changes.
        failed_processes = self.watch.running() - record.processes
        self._write_files(record.files)
        self.files.write(STATIC_POD_PATH, text, mode=None)
        rollback_problem = self._wait(static_pod.read(text), exclude=failed_processes)
        self._records.delete()
        if rollback_problem:
            message = (
                f"{failure} The previous manifest was restored, but the API server is still not ready."
                f" {rollback_problem.message} Check the kube-apiserver logs on the node."
            )
            return Result(result="RolledBack", reason=Reason.REVERT_FAILED, message=message)
        message = f"{failure} The previous manifest was restored, and the API server is ready again."
        return Result(result="RolledBack", reason=Reason.API_SERVER_NOT_READY, message=message)

    def _write_files(self, contents: Mapping[str, bytes | None]) -> None:
        for path, content in contents.items():
            if content is None:
                self.files.remove(path)
            else:
                self.files.write(path, content)
