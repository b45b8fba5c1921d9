"""Helpers that scale and damage the members of EtcdCluster `a`, and check the result. They expect the key `kept`."""

from e2e.framework.cluster import Etcd, Manifest, suspend_operator
from localcluster.cluster import Cluster as LocalCluster

MEMBER_STATE = "externaletcd.io/member-state"
#: Time for a complete quorum recovery, including operator crashes.
RECOVERY_TIMEOUT_SECONDS = 240.0


def names(count: int) -> set[str]:
    return {f"a-{number}" for number in range(count)}


def check_cluster_size(etcd: Etcd, size: int) -> None:
    """Assert that etcd, Kubernetes and the status all show `size` members, and that the data is intact."""
    observed = etcd.wait_reconciled()
    assert etcd.voters() == names(size)
    assert etcd.stateful_set()["spec"]["replicas"] == size
    without_proxies = f"{etcd.labels},app.kubernetes.io/name!=etcd-proxy"
    etcd.cluster.wait_for(
        lambda pods: set(pods) == names(size),
        "pods",
        etcd.namespace,
        labels=without_proxies,
        what="only the expected pods",
    )
    status = observed["status"]
    assert status["quorum"] == f"{size}/{size}"
    assert status["toleratedFailures"] == (size - 1) // 2
    assert {member["name"] for member in status["members"]} == names(size)
    assert {member["role"] for member in status["members"]} == {"Voter"}
    assert {member["id"] for member in status["members"]} == set(etcd.member_ids().values())
    assert not status.get("pendingChanges")
    assert etcd.read("kept") == "yes"


def wait_for_removed_volumes(etcd: Etcd, policy: str, *ordinals: int) -> None:
    """Wait until the claims of removed members are deleted or marked as removed, depending on `policy`."""
    removed = {f"data-a-{ordinal}" for ordinal in ordinals}

    def retired(claims: dict[str, Manifest]) -> bool:
        if policy == "Delete":
            return not removed & set(claims)
        states = {claims[name]["metadata"].get("annotations", {}).get(MEMBER_STATE) for name in removed}
        return states == {"removed"}

    etcd.cluster.wait_for(retired, "persistentvolumeclaims", etcd.namespace, timeout=60, what=f"{removed}: {policy}")


def delete_claim_and_pod(etcd: Etcd, member: str) -> None:
    """Delete a member's volume and its pod."""
    etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, f"data-{member}")
    etcd.kill(member, grace=0)


def check_replaced(etcd: Etcd, member: str, before: dict[str, str], cluster_id: str) -> None:
    """Assert that the member that lost its data is replaced, and that the other members keep their IDs."""

    def replaced(current: Manifest) -> bool:
        ids = {item["name"]: item.get("id") for item in current.get("members", [])}
        return ids.get(member) not in (None, before[member]) and current.get("quorum") == f"{len(before)}/{len(before)}"

    etcd.wait_status(replaced, what=f"{member} replaced", timeout=90)
    check_cluster_size(etcd, len(before))
    now = etcd.member_ids()
    assert {name for name in now if now[name] != before[name]} == {member}
    assert etcd.status()["clusterID"] == cluster_id
    etcd.wait_event("RemovingMember", member, timeout=10)
    assert etcd.read_from(member, "kept") == "yes"


def destroy_volumes(etcd: Etcd, *members: str) -> None:
    """Delete the members' claims and pods while the operator is stopped."""
    with suspend_operator(etcd.cluster):
        old = {name: claim["metadata"]["uid"] for name, claim in etcd.claims().items()}
        for member in members:
            etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, f"data-{member}")
        for member in members:
            etcd.kill(member, grace=0)

        def replaced(claims: dict[str, Manifest]) -> bool:
            claim_uids = {name: claim["metadata"]["uid"] for name, claim in claims.items()}
            return all(claim_uids.get(f"data-{member}") not in (None, old[f"data-{member}"]) for member in members)

        etcd.cluster.wait_for(
            replaced, "persistentvolumeclaims", etcd.namespace, labels=etcd.labels, what="new volumes"
        )


def list_directories(local: LocalCluster, node: str, folder: str) -> set[str]:
    """The data directories on a volume."""
    result = local.exec(node, ["ls", folder])
    assert result.returncode == 0, result
    return set(result.stdout.split())


def member_on(etcd: Etcd, node: str) -> str:
    return next(name for name, pod in etcd.pods().items() if pod["spec"].get("nodeName") == node)


def resize(etcd: Etcd, size: int) -> None:
    """Give a shared cluster the size that a test starts with."""
    etcd.scale(size)
    etcd.wait_reconciled()
