"""Rolling restarts replace one member pod at a time, the leader last, with little client disruption."""

import threading
from dataclasses import dataclass, field

import pytest

from devtools import environment
from devtools.endpoints import Endpoints
from devtools.timeouts import OVERLOADED_TIMEOUT_FACTOR
from e2e.framework.cluster import Cluster, Etcd, Manifest, identity, is_ready_pod, kill_operator, reports_unhealthy
from e2e.framework.faults import FaultContext, block_peer_traffic
from e2e.framework.writers import run_writers
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

MEMBERS = {"a-0", "a-1", "a-2"}
RESTART = "externaletcd.io/restart"
IMAGE = "gcr.io/etcd-development/etcd:v"


@dataclass(kw_only=True, slots=True)
class Restarts:
    """Records how member pods are replaced during a `with` block."""

    etcd: Etcd
    #: Member names in the order in which their pods were replaced.
    order: list[str] = field(default_factory=list)
    #: Highest number of members that were not running at the same time. Readiness is ignored, because a running
    #: member can miss a probe on a slow machine.
    most_down: int = 0
    _known_uids: set[str] = field(default_factory=set)
    #: Resource versions of the MovingLeader events from before the block.
    _old_moves: set[str] = field(default_factory=set)
    _changed: threading.Condition = field(default_factory=threading.Condition)

    def __enter__(self) -> "Restarts":
        self._known_uids |= {pod["metadata"]["uid"] for pod in self.etcd.pods().values()}
        self._old_moves |= self._moves().keys()
        threading.Thread(target=self._watch, daemon=True, name="restarts").start()
        return self

    def __exit__(self, *_: object) -> None:
        newest = {pod["metadata"]["uid"] for pod in self.etcd.pods().values()}
        with self._changed:
            assert self._changed.wait_for(lambda: newest <= self._known_uids, timeout=30), "the watch is behind"
        print(f"restarted {self.order}; at most {self.most_down} down")

    def _watch(self) -> None:
        cluster = self.etcd.cluster.clone()
        for pods in cluster.snapshots("pods", self.etcd.namespace, labels=self.etcd.labels, timeout=600):
            down = MEMBERS - {name for name, pod in pods.items() if is_running(pod)}
            with self._changed:
                self.most_down = max(self.most_down, len(down))
                for name, pod in pods.items():
                    if pod["metadata"]["uid"] not in self._known_uids:
                        self._known_uids.add(pod["metadata"]["uid"])
                        self.order.append(name)
                self._changed.notify_all()

    def _moves(self) -> dict[str, str]:
        """Return the messages of the MovingLeader events, by resource version."""
        events = self.etcd.cluster.list("events", self.etcd.namespace)
        moves = (event for event in events if event["reason"] == "MovingLeader")
        return {event["metadata"]["resourceVersion"]: event["message"] for event in moves}

    def check(self) -> None:
        """Assert that each member restarted once, one at a time, with the leader last after one leadership transfer.

        On a CPU-starved machine, etcd may elect another leader by itself, possibly one that has already restarted.
        """
        assert sorted(self.order) == sorted(MEMBERS), self.order
        assert self.most_down == 1
        moves = [reason for version, reason in self._moves().items() if version not in self._old_moves]
        assert all(f"{self.order[-1]} restarts next" in reason for reason in moves), (self.order, moves)
        assert len(moves) == 1 or self.etcd.cluster.timeout_factor() >= OVERLOADED_TIMEOUT_FACTOR, moves


def is_running(pod: Manifest) -> bool:
    """Whether the pod has a running container and is not terminating."""
    statuses = pod["status"].get("containerStatuses", [])
    return "deletionTimestamp" not in pod["metadata"] and any("running" in status["state"] for status in statuses)


def create(etcd: Etcd, **spec: object) -> None:
    """Create the cluster and write one key."""
    etcd.create(**spec)
    etcd.put("kept", "yes")


def images(etcd: Etcd) -> dict[str, str]:
    return {name: pod["spec"]["containers"][0]["image"] for name, pod in etcd.pods().items()}


def quotas(etcd: Etcd) -> set[float]:
    """Return the backend quotas from the members' metrics, in bytes."""
    return {etcd.metrics(name)["etcd_server_quota_backend_bytes"] for name in MEMBERS}


def test_option_change_triggers_rolling_restart(etcd: Etcd) -> None:
    create(etcd)
    before = identity(etcd)
    with run_writers(etcd) as writers, Restarts(etcd=etcd) as restarts:
        etcd.apply(options={"quotaBackendBytes": "1Gi"})
        etcd.wait_reconciled()
    restarts.check()
    writers.check()
    etcd.wait_event(
        "Deleting", "The member must restart. The spec changed (spec.options.quotaBackendBytes).", timeout=10
    )
    assert quotas(etcd) == {1024**3}
    files = etcd.cluster.get("configmaps", etcd.namespace, "a-config")
    assert files is not None
    assert all("1073741824" in files["data"][f"{member}.yaml"] for member in MEMBERS)
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"


def test_rollout_of_missing_image_stops_at_first_member(etcd: Etcd) -> None:
    create(etcd)
    before, old = identity(etcd), images(etcd)
    etcd.apply(image={"repository": "registry.invalid/etcd"})
    message = etcd.wait_condition("ImageUnavailable", "registry.invalid/etcd", timeout=60)
    (stopped,) = (name for name, image in images(etcd).items() if image != old[name])
    assert stopped in message
    etcd.wait(lambda observed: reports_unhealthy(observed, stopped), what=f"only {stopped} down")
    assert etcd.condition("Available")["status"] == "True"
    assert etcd.condition("Progressing")["status"] == "False"
    etcd.put("meanwhile", "written")
    etcd.cluster.wait_for_one(
        lambda observed: observed["spec"]["template"]["spec"]["containers"][0]["image"] == old[stopped],
        "statefulsets",
        etcd.namespace,
        "a",
        what="the last known good template",
    )
    other = min(MEMBERS - {stopped})
    back = etcd.wait_replaced(other, etcd.kill(other, grace=0))
    assert back["spec"]["containers"][0]["image"] == old[other]
    etcd.wait(lambda observed: reports_unhealthy(observed, stopped), what=f"only {stopped} down again")
    etcd.apply()
    etcd.wait_reconciled()
    assert images(etcd) == old
    assert identity(etcd) == before
    assert etcd.read("meanwhile") == "written"


def request_restart(etcd: Etcd, value: str) -> None:
    etcd.cluster.kubectl("-n", etcd.namespace, "annotate", "etcd/a", f"{RESTART}={value}", "--overwrite")


def wait_restarted(etcd: Etcd, before: set[str]) -> None:
    """Wait until all pods are replaced and all members are healthy."""

    def are_replaced(pods: dict[str, Manifest]) -> bool:
        uids = {pod["metadata"]["uid"] for pod in pods.values()}
        return set(pods) == MEMBERS and not uids & before and all(map(is_ready_pod, pods.values()))

    etcd.cluster.wait_for(are_replaced, "pods", etcd.namespace, labels=etcd.labels, timeout=90, what="replacement pods")
    etcd.wait_reconciled()


def uids(etcd: Etcd) -> set[str]:
    return {pod["metadata"]["uid"] for pod in etcd.pods().values()}


def test_the_annotation_restarts_all_members_once(cluster: Cluster, etcd: Etcd) -> None:
    create(etcd)
    before, old = identity(etcd), uids(etcd)
    with run_writers(etcd) as writers, Restarts(etcd=etcd) as restarts:
        request_restart(etcd, "first")
        wait_restarted(etcd, old)
    restarts.check()
    writers.check()
    assert identity(etcd) == before
    old = uids(etcd)
    request_restart(etcd, "first")
    kill_operator(cluster)
    environment.wait_for_operator(cluster)
    etcd.apply()
    etcd.wait_reconciled()
    assert uids(etcd) == old
    request_restart(etcd, "second")
    wait_restarted(etcd, old)


def upgrade(etcd: Etcd, version: str, *, rounds: int = 1, killed: bool = False) -> None:
    """Upgrade, and assert that it takes `rounds` rolling restarts. With `killed`, kill the operator midway."""
    with Restarts(etcd=etcd) as restarts:
        etcd.apply(version=version)
        if killed:
            etcd.wait_event("Deleting", "The member must restart")
            kill_operator(etcd.cluster)
        observed = etcd.wait_reconciled()
    if rounds == 1:
        restarts.check()
    assert sorted(restarts.order) == sorted([*MEMBERS] * rounds), restarts.order
    assert restarts.most_down == 1
    assert observed["status"]["version"] == version
    assert {member["version"] for member in observed["status"]["members"]} == {version}
    assert set(images(etcd).values()) == {IMAGE + version}


@pytest.mark.parametrize(
    ("old", "rounds"),
    [
        ("3.6.16", {"3.7.3": 1}),
        # The log entries from 3.5 are not in a snapshot yet. 3.7 panics on them (observed in an experiment).
        ("3.5.35", {"3.6.16": 1, "3.7.3": 2}),
    ],
)
def test_consecutive_upgrades_lose_no_writes(
    etcd: Etcd, old_etcd_images: None, old: str, rounds: dict[str, int]
) -> None:
    create(etcd, version=old)
    before = identity(etcd)
    with run_writers(etcd) as writers:
        for version, times in rounds.items():
            upgrade(etcd, version, rounds=times, killed=True)
    writers.check()
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"


def test_cluster_with_old_snapshots_is_upgraded(etcd: Etcd, old_etcd_images: None) -> None:
    """In this case, 3.6 does not detect the upgrade, so it does not snapshot the log entries from 3.5 by itself."""
    create(etcd, version="3.5.35", options={"snapshotCount": 10})
    for number in range(15):
        etcd.put(f"k{number}", "x")
    before = identity(etcd)
    etcd.apply(version="3.5.35")  # The members restart and publish their attributes to the log again.
    etcd.wait_reconciled()
    upgrade(etcd, "3.6.16")
    upgrade(etcd, "3.7.3", rounds=2)
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"


def test_partial_upgrade_can_be_reverted(etcd: Etcd, old_etcd_images: None) -> None:
    create(etcd, version="3.6.16")
    before = identity(etcd)
    with run_writers(etcd) as writers:
        etcd.apply(version="3.7.3")
        etcd.wait_status(
            lambda current: any(member.get("version") == "3.7.3" for member in current["members"]),
            what="the first member is upgraded",
        )
        etcd.apply(version="3.6.16")
        observed = etcd.wait_reconciled()
    writers.check()
    assert {member["version"] for member in observed["status"]["members"]} == {"3.6.16"}
    assert set(images(etcd).values()) == {IMAGE + "3.6.16"}
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"


def test_consecutive_downgrades_lose_no_writes(etcd: Etcd, old_etcd_images: None) -> None:
    create(etcd, version="3.7.3")
    before = identity(etcd)
    with run_writers(etcd) as writers:
        etcd.apply(version="3.6.16")
        etcd.wait_condition("DowngradeRejected", 'set spec.allowDowngradeTo to "3.6"')
        for version, consent in (("3.6.16", "3.6"), ("3.5.35", "3.5")):
            with Restarts(etcd=etcd) as restarts:
                etcd.apply(version=version, allowDowngradeTo=consent)
                etcd.wait_event("EnablingDowngrade", f"to {consent} in etcd")
                if consent == "3.6":
                    etcd.wait_event("Deleting", "being downgraded from 3.7.3 to 3.6.16")
                    kill_operator(etcd.cluster)
                observed = etcd.wait_reconciled()
            restarts.check()
            assert {member["version"] for member in observed["status"]["members"]} == {version}
            assert set(images(etcd).values()) == {IMAGE + version}
    writers.check()
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"
    etcd.wait_condition("SettingIgnored", "take a new backup")


def test_member_that_hangs_after_restart_is_restarted_again(etcd: Etcd, local: LocalCluster) -> None:
    """Without its peers, the member answers only its liveness probe. It would block the rolling restart forever."""
    fast_healing: dict[str, object] = {"healing": {"replaceAfter": "20s"}}
    create(etcd, **fast_healing)
    before, old = identity(etcd), {pod["metadata"]["uid"] for pod in etcd.pods().values()}
    with run_writers(etcd) as writers:
        etcd.apply(options={"quotaBackendBytes": "1Gi"}, **fast_healing)
        pods = etcd.cluster.wait_for(
            lambda pods: any(pod["metadata"]["uid"] not in old and is_running(pod) for pod in pods.values()),
            "pods",
            etcd.namespace,
            labels=etcd.labels,
            what="the first member restarted",
        )
        (first,) = (pod for pod in pods.values() if pod["metadata"]["uid"] not in old and is_running(pod))
        endpoints = Endpoints(cluster=etcd.cluster, namespace=etcd.namespace, name=etcd.name)
        with block_peer_traffic(FaultContext(etcd=etcd, local=local, endpoints=endpoints), first):
            etcd.wait_event("Deleting", "has not recovered from its restart", timeout=180)
            etcd.wait_reconciled()
    writers.check()
    assert identity(etcd) == before
    assert quotas(etcd) == {1024**3}


def test_rolling_restart_survives_operator_crash(cluster: Cluster, etcd: Etcd) -> None:
    create(etcd)
    before = identity(etcd)
    with run_writers(etcd) as writers, Restarts(etcd=etcd) as restarts:
        etcd.apply(options={"quotaBackendBytes": "1Gi"})
        etcd.wait_event("Deleting", "The member must restart")
        kill_operator(cluster)
        etcd.wait_reconciled()
    writers.check()
    restarts.check()
    assert quotas(etcd) == {1024**3}
    assert identity(etcd) == before
