"""Waits until a migration has moved the cluster's data to a new etcd, then switches the node's API server to that etcd.

A cutover fences the old etcd (the source) and copies its data, including the fence, to the new etcd (the target). After
verifying the copy, it opens the target.

While the source is fenced, the Kubernetes API is read-only, so the operator cannot tell the agent when to switch. The
agent polls both etcd clusters instead. It switches once the target has this cluster's data and no fence, and the source
still has the fence named in the task. It never switches back, because the source lacks the target's later writes.

The agent can safely be killed at any point.
"""

import itertools
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace

from etcd_operator.agent.apiserver.etcd_reader import EtcdReader
from etcd_operator.agent.apiserver.old_etcd import MigrationRecord, read_migration, write_migration
from etcd_operator.agent.apiserver.preflight import RefusedError, check_standby, storage_config, storage_config_with_tls
from etcd_operator.agent.apiserver.record import SAVED_MANIFEST_PATH
from etcd_operator.agent.apiserver.switch import NodeState, Switch
from etcd_operator.clients.etcd.keyspace import StorageConfig
from etcd_operator.core.apiserver import static_pod
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import STATIC_POD_PATH, Cutover, Heartbeat, Result, tls_identity
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.fence import fence_alarm, is_fence
from etcd_operator.core.kube.names import GROUP, Manifest

#: Interval for polling the target. On average, half of it adds to the downtime. While the target is unreachable, each
#: poll opens a new connection.
POLL_SECONDS = 0.2
#: Listing alarms is a Raft proposal, so the source is polled less often.
SOURCE_POLL_SECONDS = 1.0
#: How long the initial checks retry an unreachable endpoint. A single lost packet must not cancel the migration.
CHECK_RETRY_SECONDS = 10.0
#: The kubelet starts a changed static pod only after it has cleaned up the old one. If the cleanup is unfinished, it
#: checks again only after 10 to 15 seconds (allowPodStart in pkg/kubelet/pod_workers.go), or when the manifest changes.
#: The agent therefore changes the manifest a second time after this delay, in which the cleanup normally finishes.
KUBELET_CLEANUP_SECONDS = 3.0
#: The annotation that the agent adds for the second change of the manifest. Its value is the fence ID.
RESTART_ANNOTATION = f"{GROUP}/restarted-for-migration"
#: Starts every value that the API server encrypts (k8s.io/apiserver, pkg/server/options/encryptionconfig).
_ENCRYPTED_PREFIX = b"k8s:enc:"


def print_heartbeat(heartbeat: Heartbeat) -> None:
    print(heartbeat.to_json(), flush=True)


@dataclass(frozen=True, kw_only=True, slots=True)
class StandbySwitch(Switch):
    """Executes a task that has a `cutover`."""

    cutover: Cutover
    etcd: EtcdReader
    report: Callable[[Heartbeat], None] = print_heartbeat

    def _run(self) -> Result:
        paths = self._certificate_files()
        node = self._prepare(paths)
        record = read_migration(self.files)
        if record is not None and record.fence_id != self.cutover.fence_id:
            record = None
        if node.applied != node.pod:
            record = record or self._check_and_record(node)
            self._wait_for_cutover(node, record)
            node = self._prepare(paths)  # kubeadm may have written another manifest during the wait.
            write_migration(self.files, replace(record, switched=True))
            self.files.write(SAVED_MANIFEST_PATH, node.text)
        self.report(Heartbeat(state="Switching"))
        self._write_files(paths)
        old_pods = [static_pod.read(record.manifest)] if record else []
        if node.applied != node.pod:
            self.files.write(STATIC_POD_PATH, static_pod.write(node.applied), mode=None)
            old_pods.append(node.pod)
        self._end_old_api_server(old_pods, node.applied)
        if problem := self._wait(node.applied, exclude=()):
            message = (
                f"The API server was not ready within {self.task.ready_timeout_seconds:.0f} seconds. {problem.message}"
                " The change was not rolled back, because the migration has made the previous etcd read-only."
            )
            return Result(result="Applied", reason=Reason.API_SERVER_NOT_READY, message=message)
        return Result(result="Applied", message=self._ready_message(node.applied))

    def _target(self, node: NodeState) -> StorageConfig:
        return replace(storage_config(self.task, node.applied), tls=tls_identity(self.certificate))

    def _check_and_record(self, node: NodeState) -> MigrationRecord:
        """Make sure that nothing will prevent the switch, and record that. Raises `RefusedError`."""
        self._check_no_drift(node)
        self._check_writable()
        static_pod.write(node.applied)
        source = storage_config_with_tls(self.task, node.pod, self.files)
        deadline = self.watch.now() + CHECK_RETRY_SECONDS
        while True:
            try:
                servers = self._check_both_clusters(source, self._target(node))
                break
            except RefusedError as refusal:
                if refusal.reason != Reason.ENDPOINT_UNREACHABLE or self.watch.now() >= deadline:
                    raise
            self.watch.sleep(1.0)
        record = MigrationRecord(fence_id=self.cutover.fence_id, manifest=node.text, servers=servers)
        write_migration(self.files, record)
        return record

    def _check_both_clusters(self, source: StorageConfig, target: StorageConfig) -> tuple[str, ...]:
        """Test the requests that `_wait_for_cutover` needs. Return the source's client URLs. Raises `RefusedError`."""
        check_standby(self.task, self.cutover, source=source, target=target, prober=self.prober)
        try:
            self.etcd.alarms(target.endpoints[0])
            self.etcd.alarms(source.endpoints[0])
            members = self.etcd.client_urls(source.endpoints[0])
        except EtcdError as error:
            message = f"Cannot read the alarms and members of both etcd clusters ({error.message})."
            raise RefusedError(Reason.ENDPOINT_UNREACHABLE, message) from None
        return tuple(dict.fromkeys((*source.servers, *members)))

    def _wait_for_cutover(self, node: NodeState, record: MigrationRecord) -> None:
        """Return when the API server must switch. There is no deadline, because a node can be down for any time."""
        target = self._target(node)
        source = storage_config_with_tls(self.task, static_pod.read(record.manifest), self.files)
        source = replace(source, servers=record.servers)
        servers = itertools.cycle(target.servers)
        server = next(servers)
        problem = ""
        fence_checks = self._poll_fence(source)
        while True:
            self.report(Heartbeat(state="Waiting", problem=problem, sees_fence=next(fence_checks)))
            try:
                if self._is_open(target, server):
                    problem = self._find_source_problem(source)
                    if not problem:
                        return
                else:
                    problem = ""
            except EtcdError:  # The target's Services have no endpoints while it is fenced.
                server = next(servers)
            self.watch.sleep(POLL_SECONDS)

    def _poll_fence(self, source: StorageConfig) -> Iterator[bool]:
        """Yield whether the source had the fence at the last poll. Each iteration sends at most one request.

        The polling continues after a success, because a load balancer drops fenced members only after some time.
        """
        servers = itertools.cycle(source.servers)
        server = next(servers)
        while True:
            try:
                sees_fence = self._has_fence(source, server)
            except EtcdError:
                sees_fence = False
                server = next(servers)
            next_poll = self.watch.now() + SOURCE_POLL_SECONDS
            while self.watch.now() < next_poll:
                yield sees_fence

    def _has_fence(self, source: StorageConfig, server: str) -> bool:
        return fence_alarm(int(self.cutover.fence_id, 16)) in self.etcd.alarms(source.endpoint(server))

    def _is_open(self, target: StorageConfig, server: str) -> bool:
        """Return whether the target has this cluster's data and no fence. Raises `EtcdError`.

        The data is checked before and after the alarms. Between two requests, a canceled migration can replace the
        fenced copy with an empty cluster that has no fence.
        """
        return (
            self._has_data(target, server)
            and not any(map(is_fence, self.etcd.alarms(target.endpoint(server))))
            and self._has_data(target, server)
        )

    def _has_data(self, target: StorageConfig, server: str) -> bool:
        value = self.etcd.value(target.endpoint(server), f"{target.prefix}/namespaces/kube-system".encode())
        return value is not None and (self.cutover.cluster_uid.encode() in value or value.startswith(_ENCRYPTED_PREFIX))

    def _find_source_problem(self, source: StorageConfig) -> str:
        """Return "" if the source has the task's fence, or else the problem. One member's response is enough."""
        for server in source.servers:
            try:
                if self._has_fence(source, server):
                    return ""
            except EtcdError:
                continue
            return (
                "The previous etcd does not have the fence (the alarm with which this migration blocks writes),"
                " so it may have newer data."
            )
        return "No member of the previous etcd responds, so the agent cannot confirm that writes to it are blocked."

    def _end_old_api_server(self, old_pods: list[Manifest], applied: Manifest) -> None:
        """Kill the old process, and have the kubelet start the new one without its usual delay.

        The old process serves stale reads, and open watches would delay a graceful shutdown by 30 seconds. The process
        is killed repeatedly, because the kubelet keeps restarting it until the kubelet has read the new manifest.
        """
        commands = [static_pod.command(pod, self.task.container) for pod in old_pods]
        commands = [command for command in commands if command != static_pod.command(applied, self.task.container)]
        if not self.watch.kill(commands):
            return
        deadline = self.watch.now() + KUBELET_CLEANUP_SECONDS
        while self.watch.now() < deadline:
            self.watch.sleep(POLL_SECONDS)
            self.watch.kill(commands)
            self.report(Heartbeat(state="Switching"))
            if self.watch.is_running(self._flags(applied)):
                return
        self._annotate({RESTART_ANNOTATION: self.cutover.fence_id})

    def _annotate(self, annotations: Mapping[str, str | None]) -> None:
        task = self.task.model_copy(update={"annotations": {**self.task.annotations, **annotations}})
        pod = static_pod.apply_task(self._load_state().pod, task)
        self.files.write(STATIC_POD_PATH, static_pod.write(pod), mode=None)
