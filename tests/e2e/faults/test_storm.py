"""Reads, writes and compare-and-swap operations stay linearizable during a storm of random failures and changes.

An established checker (tests/linearizability) verifies the history. The storm lasts three minutes unless
`hack/test soak` sets another duration. The printed seed reproduces the faults, but not the state that they hit.
"""

import os
import uuid
from collections.abc import Iterator, Sequence

import pytest

from devtools import environment
from devtools.endpoints import Endpoints
from e2e.framework.cluster import Cluster, Etcd, Manifest, is_true
from e2e.framework.diagnostics import collect_diagnostics
from e2e.framework.faults import CHANGES, FAILURE_TIMEOUT_SECONDS, FAILURES, Fault, FaultContext
from e2e.framework.storm import Storm
from linearizability import checker
from linearizability.clients import Clients
from linearizability.history import Recorder
from localcluster.cluster import Cluster as LocalCluster
from localcluster.progress import Progress

pytestmark = pytest.mark.merge

#: Duration of the storm. `hack/test soak` sets the variable.
MINUTES = float(os.environ.get("STORM_MINUTES", "3"))
SEED = os.environ.get("STORM_SEED") or uuid.uuid4().hex[:8]
#: Acknowledged operations that a valid run needs per minute: in total, and of each kind.
MIN_OPS_PER_MINUTE, MIN_OPS_PER_KIND_PER_MINUTE = 1000, 100
#: Time for the cluster to match its spec after the last fault.
RECOVERY_TIMEOUT_SECONDS = 180.0


@pytest.fixture
def whole(local: LocalCluster, cluster: Cluster) -> Iterator[LocalCluster]:
    """The local cluster. After the test, all nodes are reconnected and the operator is ready."""
    yield local
    for node in local.nodes:
        local.heal(node.name)
    environment.wait_for_operator(cluster)


def test_history_is_linearizable_while_scaling_under_failures(etcd: Etcd, whole: LocalCluster) -> None:
    failures = [fault for fault in FAILURES if fault.name in ("leader killed", "peers partitioned", "operator killed")]
    changes = [fault for fault in CHANGES if fault.name in ("scaled up", "scaled down")]
    check_storm(etcd, whole, failures, changes, minutes=0.5)


@pytest.mark.slow
def test_history_is_linearizable_through_a_storm(etcd: Etcd, whole: LocalCluster) -> None:
    check_storm(etcd, whole, FAILURES, CHANGES, minutes=MINUTES)


def check_storm(
    etcd: Etcd, whole: LocalCluster, failures: Sequence[Fault], changes: Sequence[Fault], *, minutes: float
) -> None:
    """Inject each fault at least once while clients run, then check their history and the members' data."""
    program = checker.program(Progress())
    created = etcd.create(options={"snapshotCount": 1000})  # so that members that join late get a snapshot
    with collect_diagnostics(etcd, f"storm-{SEED}-{minutes:g}min", keep=bool(os.environ.get("E2E_KEEP"))) as folder:
        print(f"A storm of {minutes:g} minutes; again with STORM_SEED={SEED}; record in {folder}", flush=True)
        history = folder / "history.jsonl"
        endpoints = Endpoints(cluster=etcd.cluster, namespace=etcd.namespace, name=etcd.name)
        endpoints.start()
        context = FaultContext(etcd=etcd, local=whole, endpoints=endpoints)
        context.wait_until(lambda reports: len(reports) == 3, "three members answering", FAILURE_TIMEOUT_SECONDS)
        storm = Storm(context=context, seed=SEED, log=folder / "faults.log", failures=failures, changes=changes)
        with Recorder(path=history) as recorder:
            clients = Clients(endpoints=lambda: endpoints.current, recorder=recorder, seed=SEED)
            with clients:
                storm.run(minutes * 60)
                etcd.scale(3)
                wait_recovered(etcd, whole)
            unread_keys = clients.read_all()
        endpoints.stop()
        print(f"Operations: {recorder}\nFaults: {storm}", flush=True)
        verdict = checker.check_history(program, history, html_dir=folder)
        print(verdict, flush=True)
        assert verdict.linearizable, verdict
        assert not unread_keys, f"no member returned these keys: {unread_keys}"
        check_members(etcd, created, set(context.wiped_members.values()))
        check_hashes(etcd)
        check_coverage(recorder, storm, minutes)


def wait_recovered(etcd: Etcd, local: LocalCluster) -> None:
    """Wait until the nodes, the operator and the EtcdCluster are healthy again."""
    for node in local.nodes:
        etcd.cluster.wait_for_one(
            lambda observed: is_true(observed, "Ready"), "nodes", None, node.name, timeout=RECOVERY_TIMEOUT_SECONDS
        )
    environment.wait_for_operator(etcd.cluster, timeout=RECOVERY_TIMEOUT_SECONDS)
    etcd.wait_reconciled(timeout=RECOVERY_TIMEOUT_SECONDS)


def check_members(etcd: Etcd, created: Manifest, wiped_members: set[str]) -> None:
    """Assert that the cluster ID is unchanged, and that only members that lost their data were replaced."""
    status, before = etcd.status(), {item["name"]: item["id"] for item in created["status"]["members"]}
    assert status["clusterID"] == created["status"]["clusterID"]
    now = etcd.member_ids()
    assert set(now) == set(before)
    assert {name for name in before if now[name] != before[name]} <= wiped_members, (before, now, wiped_members)
    assert etcd.voters() == set(before)


def check_hashes(etcd: Etcd) -> None:
    """All members have the same keys, values and revisions: the hashes at one revision agree."""
    members = sorted(etcd.pods())
    revision = max(
        etcd.call_member(member, lambda client, endpoint: client.status(endpoint)).revision for member in members
    )
    hashes = {
        member: etcd.call_member(member, lambda client, endpoint: client.hash_kv(endpoint, revision))
        for member in members
    }
    print(f"HashKV at revision {revision}: {hashes}", flush=True)
    assert len(hashes) == 3
    assert len({(one.hash, one.compact_revision) for one in hashes.values()}) == 1, hashes


def check_coverage(recorder: Recorder, storm: Storm, minutes: float) -> None:
    """Assert that the run is meaningful: enough operations completed, and every kind of fault took effect."""
    assert recorder.acknowledged >= MIN_OPS_PER_MINUTE * minutes, str(recorder)
    for kind in ("put", "get", "cas"):
        assert recorder.counts[kind, "done"] >= MIN_OPS_PER_KIND_PER_MINUTE * minutes, str(recorder)
    assert not storm.missing_kinds, f"never took effect: {storm.missing_kinds}; {storm}"
