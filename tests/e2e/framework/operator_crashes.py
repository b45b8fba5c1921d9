"""Crashes the operator in each phase of a migration."""

from devtools import environment
from devtools.migration.driver import CUTOVER_PHASES, Migration
from devtools.migration.stacked import container_id
from e2e.framework.cluster import OPERATOR, Cluster, Manifest
from localcluster.cluster import Cluster as LocalCluster

#: Time for the Lease to expire, and for a new replica to start if no standby is ready.
TAKEOVER_TIMEOUT_SECONDS = 120.0


def crash_operator_in_each_phase(migration: Migration, local: LocalCluster) -> list[str]:
    """Crash the operator once in each phase of a running cutover, until it is Completed. Return these phases.

    A phase that ends before the signal arrives is not included. Raises AssertionError if the cutover cancels.
    """
    crashed_in: list[str] = []
    remaining = list(CUTOVER_PHASES)
    while (phase := migration.wait_phase(*remaining, "Completed")["phase"]) != "Completed":
        leader = _kill_leader(migration.cluster, local)
        phase_after_crash = migration.status()["phase"]
        print(f"Killed {leader} in phase {phase_after_crash}.", flush=True)
        crashed_in.append(phase_after_crash)
        remaining = remaining[remaining.index(phase) + 1 :]
        _wait_for_takeover(migration.cluster, leader)
    return crashed_in


def _kill_leader(cluster: Cluster, local: LocalCluster) -> str:
    """Send SIGKILL to the leading operator, and return the name of its pod."""
    leader = environment.leader_pod(cluster)
    assert leader, "No operator pod holds the Lease."
    pod = cluster.get("pods", OPERATOR, leader)
    assert pod is not None
    kill = ["ctr", "-n", "k8s.io", "tasks", "kill", "--all", "--signal", "SIGKILL", container_id(pod)]
    result = local.exec(pod["spec"]["nodeName"], kill)
    assert result.returncode == 0, result
    # A new pod has no restart backoff.
    cluster.delete("pods", OPERATOR, leader, gracePeriodSeconds=0)
    return leader


def _wait_for_takeover(cluster: Cluster, old_leader: str) -> None:
    def has_new_holder(lease: Manifest) -> bool:
        holder = lease["spec"].get("holderIdentity") or old_leader
        return not holder.startswith(old_leader)

    cluster.wait_for_one(
        has_new_holder, "leases", OPERATOR, OPERATOR, timeout=TAKEOVER_TIMEOUT_SECONDS, what="a new leader"
    )
