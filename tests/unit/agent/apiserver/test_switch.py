"""Tests for switching an API server to another etcd, including refusals, rollbacks, and agent crashes."""

import itertools
import stat
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import yaml
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from etcd_operator.agent.apiserver.node_files import Disk
from etcd_operator.agent.apiserver.preflight import EtcdProber, PreflightProbe
from etcd_operator.agent.apiserver.record import RECORD_PATH, SAVED_MANIFEST_PATH, ReplacementStore
from etcd_operator.clients.etcd.keyspace import StorageConfig
from etcd_operator.core.apiserver import static_pod as manifest
from etcd_operator.core.apiserver.task import PKI_FOLDER, STATIC_POD_PATH, TLS_FILES_BY_FLAG, Result, Task
from etcd_operator.core.etcd.model import Comparison, KeyspaceSummary
from support.fakes.node import (
    CERTIFICATE,
    NEW_FLAGS,
    NEW_SERVERS,
    OLD_FLAGS,
    OLD_SERVERS,
    Accepts,
    CrashingDisk,
    Killed,
    Node,
    key_counts,
    plan,
    pod,
    read_manifest,
    short_pod,
)
from unit.agent.apiserver.helpers import SAME, only_old, switch

READY, READY_AS_BEFORE = (
    f"The API server is ready with --etcd-servers={servers}." for servers in (NEW_SERVERS, OLD_SERVERS)
)
CA_ANNOTATION = "externaletcd.io/etcd-ca-digest"


@pytest.fixture
def node(tmp_path: Path) -> Node:
    fake_node = Node(folder=tmp_path)
    fake_node.run_with(pod(OLD_FLAGS))
    return fake_node


# Normal operation


def test_switch_writes_flags_certificate_and_manifest_backup(node: Node) -> None:
    original = node.manifest
    node.files.path(STATIC_POD_PATH).chmod(0o640)
    assert switch(node) == Result(result="Applied", message=READY)
    assert node.flags == NEW_FLAGS
    for flag, file in TLS_FILES_BY_FLAG.items():
        path = node.files.path(str(NEW_FLAGS[flag]))
        assert path.read_bytes() == CERTIFICATE[file]
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(node.files.path(PKI_FOLDER).stat().st_mode) == 0o700
    assert stat.S_IMODE(node.files.path(STATIC_POD_PATH).stat().st_mode) == 0o640
    assert node.files.read(SAVED_MANIFEST_PATH) == original
    assert stat.S_IMODE(node.files.path(SAVED_MANIFEST_PATH).stat().st_mode) == 0o600


def test_switch_preserves_rest_of_manifest(node: Node) -> None:
    before = manifest.read(node.manifest)
    switch(node)
    after = manifest.read(node.manifest)
    assert after["metadata"]["annotations"].pop("externaletcd.io/bound-by") == "ns/name"
    words = [word for word in after["spec"]["containers"][0].pop("command") if "--etcd" not in word]
    assert words == [word for word in before["spec"]["containers"][0].pop("command") if "--etcd" not in word]
    assert after == before


def test_second_run_renews_certificate_without_restart(node: Node) -> None:
    switch(node)
    manifest, pid = node.manifest, node.pid
    renewed = CERTIFICATE | {"tls.crt": b"renewed"}
    assert switch(node, certificate=renewed) == Result(result="Unchanged", message=READY)
    assert (node.manifest, node.pid) == (manifest, pid)
    assert node.files.read(f"{PKI_FOLDER}/tls.crt") == b"renewed"


def test_revert_restores_flags_without_preflight(node: Node) -> None:
    original = manifest.read(node.manifest)
    switch(node)
    revert = plan(
        flags={name: OLD_FLAGS.get(name) for name in NEW_FLAGS},
        annotations={"externaletcd.io/bound-by": None},
        observed_flags=NEW_FLAGS,
        verify_target=False,
    )
    assert switch(node, revert, certificate={}, prober=None) == Result(result="Applied", message=READY_AS_BEFORE)
    assert node.flags == OLD_FLAGS
    after = manifest.read(node.manifest)
    for item in (original, after):
        item["spec"]["containers"][0]["command"].sort()
    assert after == original


@pytest.mark.parametrize(
    ("reported", "reason"),
    [
        (PreflightProbe(target_ids={OLD_SERVERS: "c"}, current_ids={NEW_SERVERS: "c"}), ""),
        (PreflightProbe(target_ids={OLD_SERVERS: "long ago"}, current_ids={NEW_SERVERS: "c"}), "ClusterIDMismatch"),
        (PreflightProbe(target_errors={OLD_SERVERS: "refused"}), "EndpointUnreachable"),
        (PreflightProbe(target_ids={OLD_SERVERS: "c"}, current_errors={NEW_SERVERS: "refused"}), "EndpointUnreachable"),
    ],
)
def test_revert_with_stay_requires_same_etcd(node: Node, reported: PreflightProbe, reason: str) -> None:
    switch(node)
    sides: list[StorageConfig | None] = []

    def ask(original: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
        sides.extend((original, current))
        return reported

    revert = plan(
        flags={name: OLD_FLAGS.get(name) for name in NEW_FLAGS},
        observed_flags=NEW_FLAGS,
        verify_target=False,
        require_same_etcd=True,
    )
    assert switch(node, revert, certificate={}, prober=ask).reason == reason
    assert node.flags == (NEW_FLAGS if reason else OLD_FLAGS)
    assert [item.tls and item.tls.ca for item in sides if item] == [
        f"old {OLD_FLAGS['etcd-cafile']}".encode(),
        CERTIFICATE["ca.crt"],
    ]


OVERRIDE_SERVER = "https://192.0.2.7:32400"


def probe_with_override(override: PreflightProbe) -> EtcdProber:
    return lambda target, current: override if target.servers == (OVERRIDE_SERVER,) else SAME


@pytest.mark.parametrize(
    ("reported", "reason"),
    [
        (PreflightProbe(target_ids={OVERRIDE_SERVER: "e"}), ""),
        (PreflightProbe(target_ids={OVERRIDE_SERVER: "other"}), "ClusterIDMismatch"),
        (PreflightProbe(target_errors={OVERRIDE_SERVER: "refused"}), "EndpointUnreachable"),
    ],
)
def test_etcd_of_an_override_is_checked_from_the_node(node: Node, reported: PreflightProbe, reason: str) -> None:
    flags = {**NEW_FLAGS, "etcd-servers-overrides": f"/events#{OVERRIDE_SERVER}"}
    task = plan(flags=flags, events_cluster_id="e")
    assert switch(node, task, prober=probe_with_override(reported)).reason == reason
    assert node.flags == (OLD_FLAGS if reason else flags)


@pytest.mark.parametrize(("resource", "reason"), [("events", ""), ("pods", "OverridesSet")])
def test_revert_does_not_split_a_resource_between_two_etcds(node: Node, resource: str, reason: str) -> None:
    flags = {**NEW_FLAGS, "etcd-servers-overrides": f"/{resource}#{OVERRIDE_SERVER}"}
    switch(node, plan(flags=flags))

    def probe(original: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
        is_override = current is not None and current.servers == (OVERRIDE_SERVER,)
        return PreflightProbe(target_ids={OLD_SERVERS: "c"}, current_ids={"any": "e" if is_override else "c"})

    original = {name: OLD_FLAGS.get(name) for name in flags}
    revert = plan(flags=original, observed_flags=flags, verify_target=False, require_same_etcd=True)
    assert switch(node, revert, certificate={}, prober=probe).reason == reason


def test_renewal_leaves_a_manifest_with_repeated_overrides_alone(node: Node) -> None:
    switch(node)
    edited = manifest.read(node.manifest)
    edited["spec"]["containers"][0]["command"] += [f"--etcd-servers-overrides=/{name}#a" for name in ("events", "pods")]
    node.run_with(edited)
    before = node.manifest
    flags = {**NEW_FLAGS, "etcd-servers-overrides": "/events#a,/pods#a"}
    assert switch(node, plan(flags=flags, observed_flags=flags)).succeeded
    assert node.manifest == before


def test_later_unhealthy_api_server_is_not_rolled_back(node: Node) -> None:
    switch(node)
    desired, node.accepts = node.manifest, only_old
    result = switch(node)
    assert (result.result, result.reason) == ("Unchanged", "ApiServerNotReady")
    assert "[-]etcd failed" in result.message
    assert node.manifest == desired


def test_matching_manifest_without_record_is_not_rolled_back(node: Node) -> None:
    switch(node)
    node.files.path(RECORD_PATH).unlink()
    node.accepts = only_old
    assert switch(node).result == "Unchanged"


def test_unreadable_record_is_preserved_and_blocks_the_change(node: Node) -> None:
    node.files.write(RECORD_PATH, b'{"version": 2}')
    before = node.file_contents()
    result = switch(node)
    assert (result.result, result.reason) == ("Refused", "RecordUnreadable")
    assert node.file_contents() == before
    assert node.files.read(RECORD_PATH) == b'{"version": 2}'


# The API server does not become ready


@pytest.mark.parametrize(
    ("crashes", "reported"),
    [(False, "started once and is running. GET /readyz returned 500"), (True, "and has exited")],
)
def test_unready_api_server_is_rolled_back(node: Node, crashes: bool, reported: str) -> None:
    files_before, node.accepts, node.crashes = node.file_contents(), only_old, crashes
    result = switch(node)
    assert (result.result, result.reason) == ("RolledBack", "ApiServerNotReady")
    assert reported in result.message
    assert node.file_contents() == files_before
    assert node.flags == OLD_FLAGS


def test_unresponsive_kubelet_is_reported(node: Node) -> None:
    files_before, node.kubelet_stalled = node.file_contents(), True
    result = switch(node)
    assert (result.result, result.reason) == ("RolledBack", "ApiServerNotReady")
    assert "The kubelet did not start a kube-apiserver" in result.message
    assert node.file_contents() == files_before


def test_api_server_unready_after_rollback_is_reported(node: Node) -> None:
    files_before, node.accepts = node.file_contents(), lambda flags, ca: False
    result = switch(node)
    assert (result.result, result.reason) == ("RolledBack", "RevertFailed")
    assert node.file_contents() == files_before


def test_old_process_with_matching_flags_does_not_count_as_ready(node: Node) -> None:
    switch(node)
    node.kubelet_stalled = True
    again = plan(annotations={CA_ANNOTATION: "2"}, observed_flags=NEW_FLAGS, known_endpoints=(NEW_SERVERS,))
    assert switch(node, again).reason == "ApiServerNotReady"


# Refusals, which leave the node unchanged

REFUSALS = {
    "EndpointUnreachable": PreflightProbe(target_errors={NEW_SERVERS: "no answer in time"}),
    "ComparisonFailed": PreflightProbe(comparison=Comparison(servers="", problem="compacted")),
    "DifferentData": PreflightProbe(
        comparison=Comparison(
            servers="",
            before=KeyspaceSummary(keys=2, revision=3, digest="a"),
            target=KeyspaceSummary(keys=0, revision=1, digest="b"),
        ),
    ),
    "WritesNotStopped": PreflightProbe(
        comparison=Comparison(
            servers="",
            before=KeyspaceSummary(keys=2, revision=3, digest="a"),
            target=KeyspaceSummary(keys=2, revision=9, digest="a"),
        ),
    ),
}


@pytest.mark.parametrize("reason", REFUSALS)
def test_failed_preflight_leaves_node_unchanged(node: Node, reason: str) -> None:
    files_before = node.file_contents()
    result = switch(node, probe=REFUSALS[reason])
    assert (result.result, result.reason) == ("Refused", reason)
    assert node.file_contents() == files_before
    assert node.files.read(RECORD_PATH) is None


def test_different_data_reports_both_key_counts(node: Node) -> None:
    result = switch(node, probe=REFUSALS["DifferentData"])
    assert key_counts(result.message) == [2, 0]


def test_current_etcd_is_queried_with_current_certificate(node: Node) -> None:
    probed: list[tuple[StorageConfig, StorageConfig | None]] = []

    def ask(desired: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
        probed.append((desired, current))
        return SAME

    switch(node, prober=ask)
    ((desired, current),) = probed
    assert current
    assert (desired.servers, current.servers) == ((NEW_SERVERS,), (OLD_SERVERS,))
    assert desired.tls
    assert desired.tls.cert == b"new certificate"
    assert current.tls
    assert current.tls.key == b"old /etc/kubernetes/pki/apiserver-etcd-client.key"


def test_allow_different_data_skips_comparison(node: Node) -> None:
    queried: list[StorageConfig | None] = []

    def ask(desired: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
        queried.append(current)
        return PreflightProbe()

    assert switch(node, plan(allow_different_data=True), prober=ask).result == "Applied"
    assert queried == [None]


# Cluster identity

BOTH = f"{OLD_SERVERS},{NEW_SERVERS}"
BOUND_BY_ANNOTATION = "externaletcd.io/bound-by"
#: Task fields that add a second endpoint of the etcd cluster that the node already uses.
ADD_ENDPOINT_PLAN: dict[str, Any] = {
    "flags": NEW_FLAGS | {"etcd-servers": BOTH},
    "known_endpoints": (OLD_SERVERS, NEW_SERVERS),
    "cluster_id": "c",
}
NEW_ENDPOINT_DOWN = PreflightProbe(
    target_errors={NEW_SERVERS: "no answer"}, target_ids={OLD_SERVERS: "c"}, current_ids={OLD_SERVERS: "c"}
)
CURRENT_UNREACHABLE = PreflightProbe(
    target_ids={OLD_SERVERS: "c", NEW_SERVERS: "c"}, current_errors={OLD_SERVERS: "refused"}
)
OLD_ENDPOINT_DOWN = PreflightProbe(target_errors={OLD_SERVERS: "no answer"}, target_ids={NEW_SERVERS: "c"})


@pytest.mark.parametrize("accepts", [True, False])
def test_endpoint_of_another_cluster_is_always_refused(node: Node, accepts: bool) -> None:
    node.run_with(pod(OLD_FLAGS, {BOUND_BY_ANNOTATION: "ns/name"}))
    files_before = node.file_contents()
    probe = PreflightProbe(target_ids={OLD_SERVERS: "c", NEW_SERVERS: "abc"}, current_ids={OLD_SERVERS: "c"})
    result = switch(node, plan(**ADD_ENDPOINT_PLAN, allow_different_data=accepts), probe)
    assert (result.result, result.reason) == ("Refused", "ClusterIDMismatch")
    assert f"cluster ID c, but found another cluster at {NEW_SERVERS} (abc)." in result.message
    assert OLD_SERVERS not in result.message
    assert node.file_contents() == files_before


@pytest.mark.parametrize(
    ("bound_by", "changes", "reported", "reason"),
    [
        ("", {}, SAME, ""),
        ("", {"cluster_id": ""}, SAME, ""),
        ("", {}, NEW_ENDPOINT_DOWN, ""),
        ("", {"known_endpoints": ()}, NEW_ENDPOINT_DOWN, ""),
        ("ns/name", {"cluster_id": ""}, NEW_ENDPOINT_DOWN, "EndpointUnreachable"),
        ("ns/name", {}, CURRENT_UNREACHABLE, ""),
        ("ns/name", {}, OLD_ENDPOINT_DOWN, ""),
        (
            "ns/name",
            {},
            PreflightProbe(target_errors=dict.fromkeys((OLD_SERVERS, NEW_SERVERS), "no answer")),
            "EndpointUnreachable",
        ),
        ("ns/name", {"cluster_id": ""}, CURRENT_UNREACHABLE, "ComparisonFailed"),
        ("ns/name", {"known_endpoints": (NEW_SERVERS,)}, CURRENT_UNREACHABLE, "ComparisonFailed"),
        ("ns/other", {}, CURRENT_UNREACHABLE, "ComparisonFailed"),
        ("", {}, CURRENT_UNREACHABLE, "ComparisonFailed"),
        ("", {}, OLD_ENDPOINT_DOWN, "EndpointUnreachable"),
        (
            "ns/name",
            {"flags": ADD_ENDPOINT_PLAN["flags"] | {"etcd-prefix": "/other"}},
            NEW_ENDPOINT_DOWN,
            "EndpointUnreachable",
        ),
        ("ns/name", {"flags": ADD_ENDPOINT_PLAN["flags"] | {"etcd-prefix": "/other"}}, SAME, "ComparisonFailed"),
        (
            "ns/name",
            {},
            PreflightProbe(target_ids={NEW_SERVERS: "c"}, current_ids={OLD_SERVERS: "d"}),
            "ComparisonFailed",
        ),
        (
            "ns/name",
            {},
            PreflightProbe(target_ids={NEW_SERVERS: "c"}, current_ids={OLD_SERVERS: "c", "x": "d"}),
            "ComparisonFailed",
        ),
    ],
)
def test_endpoint_change_requires_proof_of_same_cluster(
    node: Node, bound_by: str, changes: dict[str, Any], reported: PreflightProbe, reason: str
) -> None:
    node.run_with(pod(OLD_FLAGS, {BOUND_BY_ANNOTATION: bound_by} if bound_by else {}))
    assert switch(node, plan(**ADD_ENDPOINT_PLAN | changes), reported).reason == reason


def test_missing_certificate_file_does_not_block_bound_node(node: Node) -> None:
    node.run_with(pod(OLD_FLAGS, {BOUND_BY_ANNOTATION: "ns/name"}))
    node.files.path(OLD_FLAGS["etcd-keyfile"]).unlink()
    assert switch(node, plan(**ADD_ENDPOINT_PLAN), CURRENT_UNREACHABLE).result == "Applied"


def test_externally_changed_manifest_is_refused(node: Node) -> None:
    node.run_with(pod(OLD_FLAGS | {"etcd-servers": "https://third:2379"}))
    files_before = node.file_contents()
    result = switch(node)
    assert (result.result, result.reason) == ("Refused", "ManifestChanged")
    assert "https://third:2379" in result.message
    assert node.file_contents() == files_before


def test_missing_manifest_is_refused(node: Node) -> None:
    node.files.path(STATIC_POD_PATH).unlink()
    assert switch(node).reason == "FilesUnreadable"
    assert node.files.read(STATIC_POD_PATH) is None


@pytest.mark.parametrize("text", ["[]", "{", "a: 1\n---\nb: 2", "spec: {containers: [{name: other}]}", ""])
def test_invalid_manifest_is_refused(node: Node, text: str) -> None:
    node.files.path(STATIC_POD_PATH).write_text(text)
    result = switch(node)
    assert (result.result, result.reason) == ("Refused", "ArgumentsUnreadable")


def test_unreadable_certificate_file_is_reported(node: Node) -> None:
    node.files.path(OLD_FLAGS["etcd-keyfile"]).unlink()
    result = switch(node)
    assert result.reason == "FilesUnreadable"
    assert "--etcd-keyfile" in result.message


def test_unmounted_certificate_directory_is_reported(node: Node) -> None:
    unmounted = pod(OLD_FLAGS)
    unmounted["spec"]["volumes"][0]["hostPath"]["path"] = "/elsewhere"
    node.run_with(unmounted)
    assert switch(node).reason == "FilesUnreadable"
    assert not node.files.path(PKI_FOLDER).exists()


@pytest.mark.parametrize(
    ("task", "certificate"),
    [
        (plan(), {}),
        (plan(), {"ca.crt": b"ca"}),
        (plan(flags=NEW_FLAGS | {"etcd-cafile": None}), CERTIFICATE),
        (plan(flags=NEW_FLAGS | {"etcd-cafile": "/etc/kubernetes/pki/ca.crt"}), CERTIFICATE),
        (plan(flags=NEW_FLAGS | {"etcd-cafile": f"{PKI_FOLDER}/../ca.crt"}), CERTIFICATE),
    ],
)
def test_inconsistent_plan_is_refused(node: Node, task: Task, certificate: dict[str, bytes]) -> None:
    files_before = node.file_contents()
    assert switch(node, task, certificate=certificate).reason == "TaskInvalid"
    assert node.file_contents() == files_before


# Agent crashes


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """An original manifest, the plan that changes it, and a check that accepts only the original configuration."""

    original: dict[str, Any]
    task: Task
    accepts_only_original: Accepts


#: The first binding, a switch to another etcd with the same file paths, and a CA change.
SCENARIOS = {
    "first": Scenario(
        original=short_pod(OLD_FLAGS),
        task=plan(),
        accepts_only_original=lambda flags, ca: flags["etcd-servers"] == OLD_SERVERS,
    ),
    "other etcd": Scenario(
        original=short_pod(NEW_FLAGS | {"etcd-servers": OLD_SERVERS}),
        task=plan(observed_flags=NEW_FLAGS | {"etcd-servers": OLD_SERVERS}),
        accepts_only_original=lambda flags, ca: flags["etcd-servers"] == OLD_SERVERS and ca == b"previous ca.crt",
    ),
    "other CA": Scenario(
        original=short_pod(NEW_FLAGS, {CA_ANNOTATION: "1"}),
        task=plan(observed_flags=NEW_FLAGS, known_endpoints=(NEW_SERVERS,), annotations={CA_ANNOTATION: "2"}),
        accepts_only_original=lambda flags, ca: ca == b"previous ca.crt",
    ),
}


def make_node(folder: Path, scenario: Scenario, *, becomes_ready: bool, crashes: bool) -> Node:
    """Build a node that runs the scenario's original manifest and has the files that it references."""
    node = Node(folder=folder, crashes=crashes)
    if scenario.original != SCENARIOS["first"].original:
        node.files.path(PKI_FOLDER).mkdir()
        for file in CERTIFICATE:
            node.files.path(f"{PKI_FOLDER}/{file}").write_bytes(f"previous {file}".encode())
    node.run_with(scenario.original)
    if not becomes_ready:
        node.accepts = scenario.accepts_only_original
    return node


def run_until_killed(
    node: Node, scenario: Scenario, crash_points: int, *, kill_after: float | None = None, eager: bool = True
) -> bool:
    """Run a switch and kill it after `crash_points` crash points or `kill_after` seconds. Return whether it was killed.

    Asserts at every crash point that the manifest directory holds exactly one complete manifest.
    If `eager` is set, the kubelet syncs at every crash point. Otherwise it syncs only while the agent waits.
    """
    old, new = yaml.safe_load(yaml.safe_dump(scenario.original)), manifest.apply_task(scenario.original, scenario.task)

    def check() -> None:
        visible = [item for item in node.files.path(STATIC_POD_PATH).parent.iterdir() if not item.name.startswith(".")]
        assert [item.name for item in visible] == ["kube-apiserver.yaml"]
        assert read_manifest(visible[0].read_bytes()) in (old, new)
        if eager:
            node.kubelet()

    node.disk = CrashingDisk(crash_points, check)
    node.kill_at = None if kill_after is None else node.time + kill_after
    try:
        switch(node, scenario.task)
    except Killed:
        return True
    finally:
        check()
        node.disk, node.kill_at = CrashingDisk(10**6, check), None
    return False


def assert_applied(node: Node, scenario: Scenario) -> None:
    assert switch(node, scenario.task).result in ("Applied", "Unchanged")
    assert manifest.read(node.manifest) == manifest.apply_task(scenario.original, scenario.task)
    assert node.flags == NEW_FLAGS
    assert node.ca == CERTIFICATE["ca.crt"]
    assert {file: node.files.read(f"{PKI_FOLDER}/{file}") for file in CERTIFICATE} == CERTIFICATE
    record = ReplacementStore(files=node.files).read()
    assert record
    assert record.done
    assert not [path for path in node.file_contents() if "/." in path]


def assert_rolled_back(node: Node, scenario: Scenario, before: dict[str, bytes]) -> None:
    result = switch(node, scenario.task)
    assert (result.result, result.reason) == ("RolledBack", "ApiServerNotReady")
    assert node.file_contents() == before
    assert node.text == before[STATIC_POD_PATH]
    assert node.accepts(node.flags, node.ca)


@pytest.mark.merge
@pytest.mark.sampled(every=6)
@pytest.mark.parametrize("scenario", SCENARIOS.values(), ids=SCENARIOS)
@pytest.mark.parametrize("becomes_ready", [True, False])
def test_killed_run_is_completed_or_rolled_back(tmp_path: Path, scenario: Scenario, becomes_ready: bool) -> None:
    for crash_points in itertools.count():
        node = make_node(tmp_path / str(crash_points), scenario, becomes_ready=becomes_ready, crashes=False)
        before = node.file_contents()
        killed = run_until_killed(node, scenario, crash_points)
        node.end()  # The process exits as if etcd were unreachable. The next one reads the current files.
        node.kubelet()
        if killed or becomes_ready:
            assert_applied(node, scenario) if becomes_ready else assert_rolled_back(node, scenario, before)
        if not killed:
            assert crash_points > 30
            return


@pytest.mark.slow
@given(
    scenario=st.sampled_from(list(SCENARIOS.values())),
    becomes_ready=st.booleans(),
    crashes=st.booleans(),
    eager=st.booleans(),
    kills=st.lists(
        st.tuples(st.integers(0, 80), st.none() | st.floats(0, 15), st.booleans(), st.booleans()),
        min_size=1,
        max_size=4,
    ),
)
@settings(max_examples=40, phases=[Phase.generate])  # Failing examples are short, and shrinking takes minutes.
def test_repeatedly_killed_runs_converge(
    scenario: Scenario,
    becomes_ready: bool,
    crashes: bool,
    eager: bool,
    kills: list[tuple[int, float | None, bool, bool]],
) -> None:
    """Each kill is (crash points, seconds of waiting, whether the kubelet syncs, whether the node restarts)."""
    with TemporaryDirectory() as folder:
        node = make_node(Path(folder), scenario, becomes_ready=becomes_ready, crashes=crashes)
        before = node.file_contents()
        for crash_points, kill_after, kubelet_syncs, restarts in kills:
            run_until_killed(node, scenario, crash_points, kill_after=kill_after, eager=eager)
            if restarts:
                node.restart()
            if kubelet_syncs:
                node.kubelet()
        assert_applied(node, scenario) if becomes_ready else assert_rolled_back(node, scenario, before)


def test_rollback_skips_manifest_that_never_became_ready(node: Node) -> None:
    """The agent is killed while waiting, and the plan changes. Neither plan yields a ready API server."""
    files_before, node.accepts, node.kill_at = node.file_contents(), only_old, 2.0
    with pytest.raises(Killed):
        switch(node)
    assert node.file_contents() != files_before
    node.kill_at = None
    assert (
        switch(node, plan(flags=NEW_FLAGS | {"etcd-prefix": "/other"}, allow_different_data=True)).result
        == "RolledBack"
    )
    assert node.file_contents() == files_before


@pytest.mark.merge
def test_last_good_manifest_survives_two_killed_runs(tmp_path: Path) -> None:
    """One run is killed while waiting, the next (with another plan) at any point. Only the original manifest works."""
    other = plan(flags=NEW_FLAGS | {"etcd-prefix": "/other"}, allow_different_data=True)
    for crash_points in itertools.count():
        node = make_node(tmp_path / str(crash_points), SCENARIOS["first"], becomes_ready=False, crashes=False)
        before, node.kill_at = node.file_contents(), 2.0
        with pytest.raises(Killed):
            switch(node)
        node.disk, node.kill_at = CrashingDisk(crash_points, node.kubelet), None
        try:
            switch(node, other)
        except Killed:
            node.disk = Disk()
        else:
            return
        assert switch(node, other).result == "RolledBack"
        assert node.file_contents() == before


def test_concurrent_manifest_change_is_preserved(node: Node) -> None:
    """Simulates `kubeadm upgrade` during the preflight check and during the wait for readiness."""

    def upgraded(version: int) -> bytes:
        return yaml.safe_dump(pod(OLD_FLAGS, {"version": str(version)})).encode()

    def ask(desired: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
        node.files.path(STATIC_POD_PATH).write_bytes(upgraded(1))
        return SAME

    result = switch(node, prober=ask)
    assert (result.result, result.reason) == ("Refused", "ManifestChanged")
    assert node.manifest == upgraded(1)
    node.kubelet()

    def accepts(flags: object, ca: bytes | None) -> bool:
        if not only_old(flags, ca):
            node.files.path(STATIC_POD_PATH).write_bytes(upgraded(2))
        return only_old(flags, ca)

    node.accepts = accepts
    result = switch(node)
    assert (result.result, result.reason) == ("Unchanged", "ManifestChanged")
    assert node.manifest == upgraded(2)


@pytest.mark.merge
def test_partial_change_is_undone_before_refusal(tmp_path: Path) -> None:
    scenario = SCENARIOS["other etcd"]
    for crash_points in itertools.count():
        node = make_node(tmp_path / str(crash_points), scenario, becomes_ready=True, crashes=False)
        before = node.file_contents()
        assert run_until_killed(node, scenario, crash_points)
        if node.manifest != before[STATIC_POD_PATH]:
            return
        assert switch(node, scenario.task, REFUSALS["EndpointUnreachable"]).result == "Refused"
        assert node.file_contents() == before
