"""Volumes outlive their EtcdCluster and are adopted when it is recreated. Foreign volumes are never adopted."""

import json

import pytest

from devtools import environment
from e2e.cluster.helpers import OWNED, pinned_pod_template, run
from e2e.framework.cluster import Etcd, Manifest, condition_of
from e2e.framework.members import resize
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow


def delete_all(etcd: Etcd) -> None:
    """Delete the etcdctl pod and the EtcdCluster, and wait until all owned objects are gone."""
    etcd.delete_client_pod()
    etcd.delete()
    for plural in OWNED:
        etcd.cluster.wait_until_gone(plural, etcd.namespace, labels=etcd.labels)


def annotate_cluster_id(etcd: Etcd, claim: str, cluster_id: str) -> None:
    """Set the cluster ID annotation on a claim."""
    patch = json.dumps({"metadata": {"annotations": {"externaletcd.io/cluster-id": cluster_id}}})
    etcd.cluster.kubectl("-n", etcd.namespace, "patch", "pvc", claim, "--type=merge", "-p", patch)


def test_volume_of_another_cluster_blocks_adoption(shared: Etcd) -> None:
    resize(shared, 3)
    before = shared.status()["clusterID"]
    delete_all(shared)
    annotate_cluster_id(shared, "data-a-1", "badc0ffee0ddf00d")
    shared.apply()
    shared.wait_condition("ConflictingRecords", "data-a-1 has cluster ID badc0ffee0ddf00d", before)
    assert condition_of(shared.get(), "Available")["status"] != "True"
    assert shared.cluster.get("secrets", shared.namespace, "a-client") is None
    assert shared.pods() == {}
    annotate_cluster_id(shared, "data-a-1", before)
    assert shared.wait_available()["status"]["clusterID"] == before


def test_all_members_are_adopted_before_scale_down(shared: Etcd) -> None:
    resize(shared, 3)
    before = shared.status()["clusterID"]
    first = shared.member_ids()["a-0"]
    delete_all(shared)
    shared.apply(members=1)
    assert shared.wait_reconciled()["status"]["clusterID"] == before
    assert shared.member_ids() == {"a-0": first}
    assert shared.read("kept") == "yes"
    assert set(shared.claims()) == {"data-a-0", "data-a-1", "data-a-2"}


def test_cluster_can_be_recreated_before_cleanup_finishes(shared: Etcd) -> None:
    resize(shared, 1)
    before = shared.status()["clusterID"]
    old = shared.get()["metadata"]["uid"]
    shared.delete(wait=False)
    shared.apply(members=1)
    shared.wait(lambda observed: observed["metadata"]["uid"] != old and environment.is_available(observed), timeout=90)
    assert shared.status()["clusterID"] == before
    # The existing etcdctl pod trusts the deleted cluster's CA.
    shared.delete_client_pod()
    assert shared.read("kept") == "yes"


def test_retained_volumes_determine_initial_size(shared: Etcd) -> None:
    resize(shared, 1)
    before = shared.status()["clusterID"]
    first = shared.member_ids()["a-0"]
    delete_all(shared)
    shared.apply(members=3)
    shared.wait_status(
        lambda current: current.get("quorum") == "1/1" and current.get("clusterID") == before,
        what="1/1 members ready again",
        timeout=90,
    )
    assert shared.wait_reconciled()["status"]["clusterID"] == before
    assert shared.voters() == {"a-0", "a-1", "a-2"}
    assert shared.member_ids()["a-0"] == first
    assert shared.read("kept") == "yes"


@pytest.mark.usefixtures("discard_shared")
def test_recreated_cluster_adopts_retained_volumes(shared: Etcd) -> None:
    resize(shared, 3)
    before = shared.status()["clusterID"]
    ids = shared.member_ids()
    claims = {name: claim["metadata"]["uid"] for name, claim in shared.claims().items()}
    delete_all(shared)
    assert {name: claim["metadata"]["uid"] for name, claim in shared.claims().items()} == claims
    shared.apply(members=5)
    shared.wait_status(
        lambda current: [member.get("healthy") for member in current.get("members", [])] == [True] * 3,
        what="the three recorded members before the scale-up",
        timeout=90,
    )
    assert shared.wait_reconciled()["status"]["clusterID"] == before
    assert shared.voters() == {f"a-{number}" for number in range(5)}
    assert shared.read("kept") == "yes"
    now = shared.member_ids()
    assert {name: now[name] for name in ids} == ids
    current_claims = shared.claims()
    assert {name: current_claims[name]["metadata"]["uid"] for name in claims} == claims


def test_latest_deletion_policy_applies_to_volumes(etcd: Etcd) -> None:
    etcd.create(members=1, storage={"size": "1Gi", "deletionPolicy": "Delete"})
    etcd.apply(members=1)
    delete_all(etcd)
    assert set(etcd.claims()) == {"data-a-0"}
    etcd.create(members=1, storage={"size": "1Gi", "deletionPolicy": "Delete"})
    delete_all(etcd)
    etcd.cluster.wait_until_gone("persistentvolumeclaims", etcd.namespace)


def test_data_on_unannotated_volumes_is_not_served(etcd: Etcd) -> None:
    """Without the operator's annotations, a claim's name does not prove that its data belongs to this cluster."""
    before = etcd.create(members=1)["status"]["clusterID"]
    etcd.put("foreign", "yes")
    delete_all(etcd)
    for name, claim in etcd.claims().items():
        ours = [key for key in claim["metadata"].get("annotations", {}) if key.startswith("externaletcd.io/")]
        assert ours, "a claim with known data must be annotated"
        patch = json.dumps({"metadata": {"annotations": dict.fromkeys(ours)}})
        etcd.cluster.kubectl("-n", etcd.namespace, "patch", "pvc", name, "--type=merge", "-p", patch)
    etcd.apply(members=1)
    etcd.wait_condition("RecordUnreadable", "data-a-0 may contain etcd data")
    assert etcd.pods() == {}
    etcd.cluster.kubectl("-n", etcd.namespace, "annotate", "pvc", "data-a-0", "externaletcd.io/allow-bootstrap=true")
    etcd.wait_available()
    assert etcd.status()["clusterID"] != before
    assert etcd.read("foreign") == ""


def is_in_restart_backoff(pod: Manifest) -> bool:
    """Whether the container has exited after a restart. The kubelet delays each further one by at least 10 s."""
    (container,) = pod["status"]["containerStatuses"]
    return container["restartCount"] > 0 and "running" not in container["state"]


def test_data_copied_from_another_cluster_is_not_served(etcd: Etcd, local: LocalCluster) -> None:
    """Copies the foreign data first under its own directory name, then under this cluster's directory name."""
    other = Etcd(cluster=etcd.cluster, namespace=etcd.namespace, name="other")
    for item in (etcd, other):
        item.apply(members=1, podTemplate=pinned_pod_template(local))
    for item in (etcd, other):
        item.wait_available()
        item.put("whose", item.name)
    own, foreign = etcd.volume_folder("a-0"), other.volume_folder("other-0")
    bootstrap_id = etcd.status()["bootstrap"]["id"]
    delete_all(other)
    run(local, f"mkdir {own}/aside; mv {own}/{bootstrap_id} {own}/aside; cp -a {foreign}/* {own}/")
    etcd.kill("a-0", grace=0)
    etcd.wait_condition("a-0", "the data directory is empty", timeout=30)
    assert etcd.condition("Available")["status"] == "False"

    # etcd creates an empty directory at each start, so replace it while the kubelet delays the next one.
    etcd.cluster.wait_for_one(is_in_restart_backoff, "pods", etcd.namespace, "a-0", what="a delayed restart")
    run(local, f"rm -r {own}/{bootstrap_id}; mv -T {own}/{only_data_directory(local, foreign)} {own}/{bootstrap_id}")
    etcd.kill("a-0", grace=0)
    etcd.wait_condition("a-0", "data of another etcd cluster", timeout=60)
    assert etcd.condition("Available")["status"] != "True"
    etcd.cluster.wait_for(
        lambda _: not etcd.ready_addresses(),
        "endpointslices",
        etcd.namespace,
        timeout=15,
        what="Service a has no endpoints",
    )

    run(local, f"rm -r {own}/{bootstrap_id}; mv {own}/aside/{bootstrap_id} {own}/")
    etcd.kill("a-0", grace=0)
    etcd.wait_available()
    assert etcd.read("whose") == "a"


def only_data_directory(local: LocalCluster, folder: str) -> str:
    """The name of the one data directory on a volume."""
    listed = local.exec(local.nodes[-1].name, ["ls", folder]).stdout.split()
    (name,) = listed
    return str(name)
