"""Tests for the agent that waits for the cutover of a migration, and for retiring the stacked etcd."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.agent.apiserver.node_files import Disk
from etcd_operator.agent.apiserver.old_etcd import RETIRED_ETCD_PATH, STACKED_ETCD_PATH
from etcd_operator.agent.apiserver.preflight import PreflightProbe
from etcd_operator.agent.apiserver.record import SAVED_MANIFEST_PATH
from etcd_operator.agent.apiserver.standby import KUBELET_CLEANUP_SECONDS, RESTART_ANNOTATION, StandbySwitch
from etcd_operator.clients.etcd.keyspace import StorageConfig
from etcd_operator.core.apiserver import static_pod
from etcd_operator.core.apiserver.task import PKI_FOLDER, Cutover, Heartbeat, Result, Task
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.fence import fence_alarm, fence_id
from etcd_operator.core.etcd.model import Alarm, Endpoint, hex_id
from support.fakes.node import (
    CERTIFICATE,
    NEW_FLAGS,
    OLD_FLAGS,
    CrashingDisk,
    Killed,
    Node,
    ReadOnlyMount,
    plan,
    short_pod,
)
from unit.agent.apiserver.helpers import only_old, switch
from unit.agent.apiserver.helpers import run as run_program

FENCE, OTHER_FENCE = fence_id("attempt 1"), fence_id("attempt 2")
CUTOVER = Cutover(fence_id=hex_id(FENCE), source_cluster_id="50", cluster_uid="uid-1")
TASK = plan(cutover=CUTOVER, cluster_id="7a")
COPY = b"Namespace kube-system uid-1"
LOCAL, PEER, TARGET = "127.0.0.1:2379", "peer:2379", "new:2379"
ETCD_MANIFEST = b"command: [etcd, '--listen-client-urls=https://127.0.0.1:2379']"


@dataclass
class Clusters:
    """The source with two members, and the target. `events` run in order, one before each heartbeat."""

    source_fence: int | None = None
    source_id: str = "50"
    target_fence: int | None = None
    target_data: bytes | None = None
    down: set[str] = field(default_factory=set)
    events: list[Callable[[], object]] = field(default_factory=list)
    heartbeats: list[Heartbeat] = field(default_factory=list)

    def fence(self) -> None:
        self.source_fence = self.target_fence = FENCE
        self.target_data = COPY
        self.down.add(TARGET)

    def open(self) -> None:
        self.fence()
        self.target_fence = None
        self.down.discard(TARGET)

    def report(self, heartbeat: Heartbeat) -> None:
        self.heartbeats.append(heartbeat)
        if self.events:
            self.events.pop(0)()

    def probe(self, config: StorageConfig, _: StorageConfig | None) -> PreflightProbe:
        (server,), (endpoint,) = config.servers, config.endpoints
        if endpoint.address in self.down:
            return PreflightProbe(target_errors={server: "refused"})
        return PreflightProbe(target_ids={server: "7a" if endpoint.address == TARGET else self.source_id})

    def value(self, endpoint: Endpoint, key: bytes) -> bytes | None:
        self._connect(endpoint)
        assert (endpoint.address, key) == (TARGET, b"/registry/namespaces/kube-system")
        return self.target_data

    def alarms(self, endpoint: Endpoint) -> tuple[Alarm, ...]:
        self._connect(endpoint)
        fence = self.target_fence if endpoint.address == TARGET else self.source_fence
        return (fence_alarm(fence),) if fence else ()

    def client_urls(self, endpoint: Endpoint) -> tuple[str, ...]:
        return (f"https://{PEER}",)

    def _connect(self, endpoint: Endpoint) -> None:
        assert endpoint.tls is not None
        assert (endpoint.tls.ca == CERTIFICATE["ca.crt"]) == (endpoint.address == TARGET)
        if endpoint.address in self.down:
            raise EtcdError(ErrorKind.REFUSED, "connection refused")


def make_node(folder: Path) -> Node:
    fake_node = Node(folder=folder)
    fake_node.run_with(short_pod(OLD_FLAGS))
    return fake_node


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return make_node(tmp_path / "node")


def run(node: Node, clusters: Clusters, *, seconds: float = 60) -> Result:
    """Run the agent, and kill it after `seconds`."""
    node.kill_at = node.time + seconds
    return StandbySwitch(
        task=TASK,
        cutover=CUTOVER,
        certificate=CERTIFICATE,
        files=node.files,
        watch=node.watch,
        prober=clusters.probe,
        etcd=clusters,
        report=clusters.report,
    ).run()


def assert_waits(node: Node, clusters: Clusters) -> Heartbeat:
    before = node.file_contents(), node.pid
    with pytest.raises(Killed):
        run(node, clusters, seconds=2)
    assert (node.file_contents(), node.pid) == before
    assert clusters.heartbeats[-1].state == "Waiting"
    return clusters.heartbeats[-1]


def test_agent_switches_when_the_target_opens(node: Node) -> None:
    clusters, original = Clusters(), node.manifest
    clusters.events = [lambda: None, clusters.fence, lambda: None, clusters.open]
    assert run(node, clusters).succeeded
    assert node.flags == NEW_FLAGS
    assert node.ca == CERTIFICATE["ca.crt"]
    assert node.files.read(SAVED_MANIFEST_PATH) == original
    assert [heartbeat.state for heartbeat in clusters.heartbeats[3:5]] == ["Waiting", "Switching"]
    assert node.time < 1.5


@pytest.mark.parametrize(
    ("state", "problem"),
    [
        ({"target_data": None}, ""),
        ({"target_data": b"Namespace kube-system uid-2"}, ""),
        ({"target_fence": FENCE}, ""),
        ({"target_fence": OTHER_FENCE}, ""),
        ({"down": {TARGET}}, ""),
        ({"source_fence": None}, "does not have the fence"),
        ({"source_fence": OTHER_FENCE}, "does not have the fence"),
        ({"down": {LOCAL, PEER}}, "No member"),
    ],
)
def test_agent_waits_while_one_requirement_is_missing(node: Node, state: dict[str, Any], problem: str) -> None:
    assert_waits(node, Clusters())
    clusters = Clusters(**{"source_fence": FENCE, "target_data": COPY, **state})
    reported = assert_waits(node, clusters).problem
    assert problem in reported
    assert bool(problem) == bool(reported)


@pytest.mark.parametrize(
    ("state", "sees_fence"),
    [({}, True), ({"down": {LOCAL}}, True), ({"down": {LOCAL, PEER}}, False), ({"source_fence": OTHER_FENCE}, False)],
)
def test_heartbeat_says_whether_the_fence_is_visible(node: Node, state: dict[str, Any], sees_fence: bool) -> None:
    assert not assert_waits(node, Clusters()).sees_fence
    clusters = Clusters(**{"source_fence": FENCE, "target_fence": FENCE, **state})
    assert assert_waits(node, clusters).sees_fence == sees_fence


def test_fence_that_a_load_balancer_hides_later_is_no_longer_reported(node: Node) -> None:
    clusters = Clusters(source_fence=FENCE)
    clusters.events = [lambda: clusters.down.update({LOCAL, PEER})]
    assert not assert_waits(node, clusters).sees_fence
    assert clusters.heartbeats[0].sees_fence


def test_copy_that_is_rolled_back_between_two_requests_does_not_count_as_open(node: Node) -> None:
    class RollingBack(Clusters):
        def alarms(self, endpoint: Endpoint) -> tuple[Alarm, ...]:
            self.target_fence = self.target_data = None
            return super().alarms(endpoint)

    assert_waits(node, Clusters())
    assert_waits(node, RollingBack(source_fence=FENCE, target_fence=FENCE, target_data=COPY))


@pytest.mark.parametrize("state", [{"down": {LOCAL}}, {"target_data": b"k8s:enc:aescbc:v1:key:\x01"}])
def test_agent_switches_without_its_own_member_and_with_encryption(node: Node, state: dict[str, Any]) -> None:
    assert_waits(node, Clusters())
    assert run(node, Clusters(**{"source_fence": FENCE, "target_data": COPY, **state})).succeeded


@pytest.mark.parametrize(
    ("state", "reason"),
    [
        ({"down": {TARGET}}, "EndpointUnreachable"),
        ({"down": {LOCAL}}, "EndpointUnreachable"),
        ({"source_id": "51"}, "ClusterIDMismatch"),
    ],
)
def test_failed_check_is_reported_without_a_heartbeat(node: Node, state: dict[str, Any], reason: str) -> None:
    clusters, before = Clusters(**state), node.file_contents()
    assert run(node, clusters).reason == reason
    assert (clusters.heartbeats, node.file_contents()) == ([], before)


def test_api_server_that_is_not_ready_is_never_rolled_back(node: Node) -> None:
    node.accepts = only_old
    clusters = Clusters()
    clusters.open()
    assert run(node, clusters).reason == "ApiServerNotReady"
    assert switch(node).reason == "ApiServerNotReady"
    assert node.flags == NEW_FLAGS


def test_old_api_server_is_killed_and_a_delayed_kubelet_gets_a_second_manifest(node: Node) -> None:
    """The kubelet delays a static pod that appears while its predecessor is terminating."""
    other_cluster = node.folder / "proc/7"
    other_cluster.mkdir()
    (other_cluster / "stat").write_bytes((node.folder / f"proc/{node.pid}/stat").read_bytes())
    command = (node.folder / f"proc/{node.pid}/cmdline").read_text()
    (other_cluster / "cmdline").write_text(command.replace("10.0.0.1", "172.18.0.2"))
    node.kubelet_stalled = True
    clusters = Clusters()
    clusters.open()
    with pytest.raises(Killed):
        run(node, clusters, seconds=KUBELET_CLEANUP_SECONDS + 1)
    assert node.pid is None
    assert RESTART_ANNOTATION in static_pod.read(node.manifest)["metadata"]["annotations"]
    node.kubelet_stalled, node.kill_at = False, None
    node.kubelet()
    pid = node.pid
    assert switch(node).result == "Unchanged"
    assert (node.pid, node.flags) == (pid, NEW_FLAGS)


def test_node_that_got_an_unsupported_override_during_the_wait_is_not_changed(node: Node) -> None:
    flags = {**OLD_FLAGS, "etcd-servers-overrides": "/pods#https://other:2379"}
    clusters = Clusters()
    clusters.events = [lambda: node.run_with(short_pod(flags)), clusters.open]
    assert run(node, clusters).reason == "OverridesSet"
    assert node.flags == flags
    assert node.files.read(str(NEW_FLAGS["etcd-keyfile"])) is None


def test_manifest_that_kubeadm_wrote_during_the_wait_is_kept(node: Node) -> None:
    clusters = Clusters()
    clusters.events = [lambda: node.run_with(short_pod(OLD_FLAGS, {"upgraded": "yes"})), clusters.open]
    assert run(node, clusters).succeeded
    assert static_pod.read(node.manifest)["metadata"]["annotations"]["upgraded"] == "yes"


@pytest.mark.merge
@pytest.mark.parametrize("reboot", [False, True])
def test_switch_finishes_after_a_crash_at_any_point(tmp_path: Path, reboot: bool) -> None:
    for crash_points in itertools.count():
        if not _crash_and_recover(make_node(tmp_path / str(crash_points)), crash_points, reboot=reboot):
            break
    assert crash_points > 30


def _crash_and_recover(node: Node, crash_points: int, *, reboot: bool) -> bool:
    """Return whether the first run reached the crash point."""
    clusters, original = Clusters(), node.manifest
    clusters.events = [clusters.fence, lambda: None, clusters.open]

    def check() -> None:
        if node.manifest != original:
            assert not clusters.events, "the manifest changed before the target opened"
            assert all(node.files.read(f"{PKI_FOLDER}/{name}") == data for name, data in CERTIFICATE.items())

    node.disk = CrashingDisk(crash_points, check)
    try:
        run(node, clusters)
    except Killed:
        node.disk = CrashingDisk(1000, check)
    else:
        return False
    if reboot:
        node.restart()
    assert run(node, clusters).succeeded
    assert (node.flags, node.ca) == (NEW_FLAGS, CERTIFICATE["ca.crt"])
    return True


def test_restarted_agent_does_not_repeat_its_checks_while_the_target_is_fenced(node: Node) -> None:
    clusters = Clusters()
    assert_waits(node, clusters)
    clusters.fence()
    node.restart()
    node.kubelet()
    assert_waits(node, clusters)


def test_agent_that_has_switched_needs_neither_etcd_after_a_restart(node: Node) -> None:
    clusters = Clusters()
    clusters.open()
    run(node, clusters)
    pid = node.pid
    assert run(node, Clusters(down={LOCAL, PEER, TARGET})).succeeded
    assert node.pid == pid


@pytest.mark.parametrize(("has_waited", "fails"), [(False, False), (True, True)])
def test_program_fails_so_that_the_kubelet_restarts_a_waiting_agent(node: Node, has_waited: bool, fails: bool) -> None:
    if has_waited:
        assert_waits(node, Clusters())
    node.files.path(OLD_FLAGS["etcd-cafile"]).unlink()
    code, result = run_program(node, TASK, CERTIFICATE)
    assert "does not exist" in result.message
    assert bool(code) == fails


def revert_task() -> Task:
    return plan(flags={name: OLD_FLAGS.get(name) for name in NEW_FLAGS}, observed_flags=NEW_FLAGS, verify_target=False)


def test_revert_to_the_fenced_etcd_is_refused(node: Node) -> None:
    clusters = Clusters()
    clusters.open()
    run(node, clusters)
    assert switch(node, revert_task(), certificate={}).reason == "OriginalEtcdRetired"
    assert node.flags == NEW_FLAGS


def test_canceled_migration_does_not_prevent_a_later_revert(node: Node) -> None:
    assert_waits(node, Clusters())
    node.kill_at = None
    switch(node)
    assert switch(node, revert_task(), certificate={}).succeeded


def test_retirement_survives_any_crash_and_prevents_a_revert(node: Node) -> None:
    switch(node)
    node.files.write(STACKED_ETCD_PATH, ETCD_MANIFEST)
    pid = node.pid

    def check() -> None:
        assert ETCD_MANIFEST in (node.files.read(STACKED_ETCD_PATH), node.files.read(RETIRED_ETCD_PATH))

    for crash_points in itertools.count():
        node.disk = CrashingDisk(crash_points, check)
        try:
            assert switch(node, plan(retire_stacked_etcd=True)).succeeded
        except Killed:
            continue
        break
    node.disk = Disk()
    assert (node.files.read(STACKED_ETCD_PATH), node.files.read(RETIRED_ETCD_PATH)) == (None, ETCD_MANIFEST)
    assert node.pid == pid
    assert switch(node, revert_task(), certificate={}).reason == "OriginalEtcdRetired"


def test_stacked_etcd_stays_if_the_api_server_is_rolled_back(node: Node) -> None:
    node.files.write(STACKED_ETCD_PATH, ETCD_MANIFEST)
    node.accepts = only_old
    assert switch(node, plan(retire_stacked_etcd=True)).result == "RolledBack"
    assert node.files.read(STACKED_ETCD_PATH) == ETCD_MANIFEST


@pytest.mark.parametrize("folder", [PKI_FOLDER, "/etc/kubernetes/pki", "/etc/kubernetes/manifests"])
def test_read_only_directory_is_refused_before_the_source_is_fenced(node: Node, folder: str) -> None:
    node.disk = ReadOnlyMount(node.files.path(folder))
    clusters = Clusters()
    clusters.events = [clusters.fence, clusters.open]
    assert f"{folder} is read-only" in run(node, clusters).message
    assert not clusters.heartbeats
