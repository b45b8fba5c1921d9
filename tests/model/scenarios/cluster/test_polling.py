"""What the operator notices and how much it works if it reconciles only when the work queue would call it."""

from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.cluster.controller.polling import JITTER_FRACTION, MAX_POLL_SECONDS
from etcd_operator.core.etcd.model import MemberReport
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import Priority
from model.scenarios.builders import MEMORY, condition, spec
from model.scenarios.cluster.helpers import CHECK_SECONDS, Scheduler
from model.simulator.etcd import Etcd, Process
from model.simulator.kubernetes import NODE_NAMES
from model.simulator.world import World


@pytest.fixture
def scheduler(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scheduler]:
    world = World()
    yield Scheduler(world, monkeypatch)
    world.close()


def test_steady_cluster_with_clients_costs_one_connection_per_check(scheduler: Scheduler) -> None:
    scheduler.join_fleet()
    assert scheduler.world.write()
    scheduler.run(600)
    assert scheduler.evaluations == 0
    assert 4 <= scheduler.probes <= 8
    assert scheduler.world.operator.result.priority is Priority.BACKGROUND
    assert scheduler.world.operator.result.are_events_urgent


def test_checks_slow_down_as_soon_as_more_clusters_are_known(scheduler: Scheduler) -> None:
    scheduler.world.apply(spec())
    scheduler.world.settle()
    scheduler.add_other_clusters(100)
    scheduler.run(20)
    scheduler.add_other_clusters()
    scheduler.run(150)
    assert scheduler.probes <= 3


def test_leader_change_is_reported_within_one_check(scheduler: Scheduler) -> None:
    scheduler.join_fleet()
    etcd = scheduler.world.etcd
    leader = etcd.processes[scheduler.status["leader"]]
    successor = next(process for process in etcd.processes.values() if process is not leader)
    assert etcd.transfer_leadership(leader, successor)
    scheduler.run(CHECK_SECONDS)
    assert scheduler.status["leader"] == successor.name


def change_reports(monkeypatch: pytest.MonkeyPatch, members: str, changes: Callable[[MemberReport], Manifest]) -> None:
    """Change the Status responses of the members whose names start with `members`."""
    report = Etcd.report

    def changed_report(etcd: Etcd, process: Process) -> MemberReport:
        original = report(etcd, process)
        return replace(original, **changes(original)) if process.name.startswith(members) else original

    monkeypatch.setattr(Etcd, "report", changed_report)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (lambda report: {"errors": (f"memberID:{report.member_id} alarm:NOSPACE ",)}, "NOSPACE"),
        (lambda report: {"db_size": int(0.81 * 2**31)}, "more than 80%"),
    ],
    ids=["alarm", "growth"],
)
def test_database_problem_is_reported_within_one_check(
    scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch, changes: Callable[[MemberReport], Manifest], message: str
) -> None:
    scheduler.join_fleet()
    change_reports(monkeypatch, "a-", changes)
    scheduler.run(CHECK_SECONDS, until=lambda: message in str(scheduler.status["conditions"]))
    assert message in str(scheduler.status["conditions"])


@pytest.mark.parametrize("member", ["a-0", "a-2"])
def test_foreign_member_is_reported_within_one_round_of_checks(
    scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch, member: str
) -> None:
    scheduler.join_fleet()
    change_reports(monkeypatch, member, lambda report: {"cluster_id": 1})
    scheduler.run(3 * CHECK_SECONDS, until=lambda: scheduler.status["phase"] != "Ready")
    assert {entry["name"]: entry.get("reason") for entry in scheduler.status["members"]}[member] == "ForeignData"


@pytest.mark.parametrize(("is_restarted", "expected_probes"), [(False, 3), (True, 6)])
def test_responses_of_a_health_check_are_reused_only_for_the_same_processes(
    scheduler: Scheduler, is_restarted: bool, expected_probes: int
) -> None:
    world = scheduler.world
    world.apply(spec())
    world.settle()
    scheduler.run(60, until=lambda: scheduler.evaluations > 0 and not world.operator.has_event)
    follower = next(name for name in world.etcd.processes if name != scheduler.status["leader"])
    world.etcd.processes[follower].frozen = True
    pod = world.store.get("Pod", follower)
    assert pod is not None
    pod["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
    if is_restarted:
        pod["status"]["containerStatuses"][0]["state"] = {"running": {"startedAt": "2100-01-01T00:00:00Z"}}
    world.store.touch(pod)
    scheduler.probes = 0
    world.reconcile(watch_lags=True)
    assert scheduler.status["phase"] == "Degraded"
    assert scheduler.probes == expected_probes


def test_healing_starts_on_time_after_a_long_grace_period(scheduler: Scheduler) -> None:
    scheduler.join_fleet(healing={"replaceAfter": "10m"})
    world = scheduler.world
    before = set(world.membership.members)
    follower = next(name for name in world.etcd.processes if name != scheduler.status["leader"])
    pod = world.store.get("Pod", follower)
    assert pod is not None
    world.kubernetes.fail_node(pod["spec"]["nodeName"])
    elapsed = scheduler.run(900, until=lambda: not before <= set(world.membership.members))
    assert 600 <= elapsed <= 605
    assert world.operator.result.priority is Priority.URGENT


def test_certificate_is_renewed_on_time(scheduler: Scheduler) -> None:
    scheduler.join_fleet(tls=True)
    world = scheduler.world
    certificates = scheduler.status["certificates"]
    due_at = min(world.now.fromisoformat(certificate["renewalTime"]) for certificate in certificates)
    world.tick((due_at - world.now).total_seconds() - 200)
    assert scheduler.run(400, until=lambda: scheduler.status["certificates"] != certificates) <= 203


def test_cluster_with_rejected_writes_backs_off_and_recovers_without_an_event(scheduler: Scheduler) -> None:
    world = scheduler.world
    world.operator.kube.denied["apply StatefulSet"] = Forbidden(status=403, reason="Forbidden", message="quota")
    world.apply(spec())
    scheduler.run(300)
    assert condition(world, "Progressing")["reason"] == "Forbidden"
    scheduler.run(600)
    assert scheduler.evaluations <= 21
    assert world.operator.result.priority is Priority.BACKGROUND
    world.operator.kube.denied.clear()
    scheduler.run((1 + JITTER_FRACTION) * MAX_POLL_SECONDS + 30, until=lambda: scheduler.status["phase"] == "Ready")
    assert scheduler.status["phase"] == "Ready"


def test_cluster_without_pods_backs_off_although_it_retries(scheduler: Scheduler) -> None:
    world = scheduler.world
    world.kubernetes.admits = lambda pod: False
    world.apply(spec())
    scheduler.run(1500)
    scheduler.run(600)
    # A retry takes three evaluations: from the cache, from a live read, and after its own watch event.
    assert 4 <= scheduler.evaluations <= 21


def test_unschedulable_cluster_backs_off_and_wakes_on_an_event(scheduler: Scheduler) -> None:
    world = scheduler.world
    for node in NODE_NAMES:
        world.kubernetes.fail_node(node)
    world.apply(spec(storage=MEMORY))
    scheduler.run(300)
    assert scheduler.status["members"][0]["reason"] == "Unschedulable"
    scheduler.run(600)
    assert scheduler.evaluations <= 7
    for node in NODE_NAMES:
        world.kubernetes.recover_node(node)
    assert scheduler.run(60, until=lambda: scheduler.status["phase"] == "Ready") < 20
