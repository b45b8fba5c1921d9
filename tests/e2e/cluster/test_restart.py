"""Rolling restarts replace one member pod at a time, the leader last, with little client disruption."""

import pytest

from devtools.endpoints import Endpoints
from e2e.framework.cluster import Etcd, Manifest, identity, is_ready_pod, reports_unhealthy
from e2e.framework.faults import FaultContext, block_peer_traffic
from e2e.framework.rollouts import MEMBERS, RESTART, Restarts, images, is_running, quotas, uids
from e2e.framework.writers import run_writers
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow


def test_rollout_of_missing_image_stops_at_first_member(shared: Etcd) -> None:
    before, old = identity(shared), images(shared)
    shared.apply(image={"repository": "registry.invalid/etcd"})
    message = shared.wait_condition("ImageUnavailable", "registry.invalid/etcd", timeout=60)
    (stopped,) = (name for name, image in images(shared).items() if image != old[name])
    assert stopped in message
    shared.wait(lambda observed: reports_unhealthy(observed, stopped), what=f"only {stopped} down")
    assert shared.condition("Available")["status"] == "True"
    assert shared.condition("Progressing")["status"] == "False"
    shared.put("meanwhile", "written")
    shared.cluster.wait_for_one(
        lambda observed: observed["spec"]["template"]["spec"]["containers"][0]["image"] == old[stopped],
        "statefulsets",
        shared.namespace,
        "a",
        what="the last known good template",
    )
    other = min(MEMBERS - {stopped})
    back = shared.wait_replaced(other, shared.kill(other, grace=0))
    assert back["spec"]["containers"][0]["image"] == old[other]
    shared.wait(lambda observed: reports_unhealthy(observed, stopped), what=f"only {stopped} down again")
    shared.apply()
    shared.wait_reconciled()
    assert images(shared) == old
    assert identity(shared) == before
    assert shared.read("meanwhile") == "written"


def request_restart(etcd: Etcd, value: str) -> None:
    etcd.cluster.kubectl("-n", etcd.namespace, "annotate", "etcd/a", f"{RESTART}={value}", "--overwrite")


def wait_restarted(etcd: Etcd, before: set[str]) -> None:
    """Wait until all pods are replaced and all members are healthy."""

    def are_replaced(pods: dict[str, Manifest]) -> bool:
        uids = {pod["metadata"]["uid"] for pod in pods.values()}
        return set(pods) == MEMBERS and not uids & before and all(map(is_ready_pod, pods.values()))

    etcd.cluster.wait_for(are_replaced, "pods", etcd.namespace, labels=etcd.labels, timeout=90, what="replacement pods")
    etcd.wait_reconciled()


def test_the_annotation_restarts_all_members_once(shared: Etcd) -> None:
    before, old = identity(shared), uids(shared)
    with run_writers(shared) as writers, Restarts(etcd=shared) as restarts:
        request_restart(shared, "first")
        wait_restarted(shared, old)
    restarts.check()
    writers.check()
    assert identity(shared) == before
    old = uids(shared)
    request_restart(shared, "first")
    shared.apply(healing={"oldDataRetention": "1h"})  # The new generation proves that the operator has reconciled.
    shared.wait_reconciled()
    assert uids(shared) == old
    request_restart(shared, "second")
    wait_restarted(shared, old)


@pytest.mark.usefixtures("discard_shared")
def test_member_that_hangs_after_restart_is_restarted_again(shared: Etcd, local: LocalCluster) -> None:
    """Without its peers, the member answers only its liveness probe. It would block the rolling restart forever."""
    before, old = identity(shared), uids(shared)
    with run_writers(shared) as writers:
        shared.apply(options={"quotaBackendBytes": "1Gi"}, healing={"replaceAfter": "20s"})
        pods = shared.cluster.wait_for(
            lambda pods: any(pod["metadata"]["uid"] not in old and is_running(pod) for pod in pods.values()),
            "pods",
            shared.namespace,
            labels=shared.labels,
            what="the first member restarted",
        )
        (first,) = (pod for pod in pods.values() if pod["metadata"]["uid"] not in old and is_running(pod))
        endpoints = Endpoints(cluster=shared.cluster, namespace=shared.namespace, name=shared.name)
        with block_peer_traffic(FaultContext(etcd=shared, local=local, endpoints=endpoints), first):
            shared.wait_event("Deleting", "has not recovered in time", timeout=180)
            shared.wait_reconciled()
    writers.check()
    assert identity(shared) == before
    assert quotas(shared) == {1024**3}
