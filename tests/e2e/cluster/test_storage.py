"""Volumes are expanded in place if the StorageClass allows it. For any other change, members move to new volumes."""

import json
from collections.abc import Iterator

import pytest

from devtools import kube
from e2e.framework.cluster import Cluster, Etcd, Manifest, identity
from e2e.framework.writers import run_writers

pytestmark = pytest.mark.slow

#: A local-path class that claims to support expansion. The tests simulate the storage driver.
EXPANDABLE = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "e2e-expandable"},
    "provisioner": "rancher.io/local-path",
    "allowVolumeExpansion": True,
    "volumeBindingMode": "WaitForFirstConsumer",
}
MEMBERS = ("a-0", "a-1", "a-2")


@pytest.fixture
def expandable(cluster: Cluster) -> Iterator[str]:
    cluster.apply(EXPANDABLE)
    yield "e2e-expandable"
    cluster.delete("storageclasses", None, "e2e-expandable")


def create(etcd: Etcd, members: int = 3, **storage: str) -> None:
    etcd.create(members=members, storage={"size": "1Gi", **storage})
    etcd.put("kept", "yes")


def request_expansion(etcd: Etcd) -> None:
    etcd.patch({"spec": {"storage": {"size": "2Gi"}}})


def requested_sizes(etcd: Etcd) -> dict[str, str]:
    """Return the requested size of each claim, by member name."""
    return {
        name.removeprefix("data-"): claim["spec"]["resources"]["requests"]["storage"]
        for name, claim in etcd.claims().items()
    }


def template_size(etcd: Etcd) -> str:
    """Return the size in the StatefulSet's claim template."""
    (claim,) = etcd.stateful_set()["spec"]["volumeClaimTemplates"]
    return str(claim["spec"]["resources"]["requests"]["storage"])


def pods(etcd: Etcd) -> dict[str, tuple[str, int]]:
    """Return each pod's UID and restart count."""
    return {
        name: (pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"])
        for name, pod in etcd.pods().items()
    }


def set_status(etcd: Etcd, member: str, status: Manifest) -> None:
    """Patch a claim's status as a storage driver and the kubelet would."""
    path = f"{kube.path_of('persistentvolumeclaims', etcd.namespace, f'data-{member}')}/status"
    headers = {"Content-Type": "application/merge-patch+json"}
    etcd.cluster.request("PATCH", path, data=json.dumps({"status": status}), headers=headers).raise_for_status()


def wait_expanded(etcd: Etcd) -> None:
    """Wait until every volume has 2Gi and the cluster matches its spec."""
    expected_sizes = {f"data-{member}": "2Gi" for member in MEMBERS}
    etcd.cluster.wait_for(
        lambda claims: (
            {name: item.get("status", {}).get("capacity", {}).get("storage") for name, item in claims.items()}
            == expected_sizes
        ),
        "persistentvolumeclaims",
        etcd.namespace,
        timeout=300,
        what="volumes of 2Gi",
    )
    observed = etcd.wait_reconciled()
    assert not observed["status"].get("pendingChanges")
    assert observed["status"]["quorum"] == "3/3"
    assert etcd.voters() == set(MEMBERS)
    assert template_size(etcd) == "2Gi"
    assert etcd.read("kept") == "yes"


def test_volumes_expand_without_restarting_members(etcd: Etcd, expandable: str) -> None:
    create(etcd, storageClassName=expandable)
    before, original_pods, original_uid = identity(etcd), pods(etcd), etcd.stateful_set()["metadata"]["uid"]
    with run_writers(etcd) as writers:
        request_expansion(etcd)
        etcd.wait_condition("ChangingVolumes", "0 of 3 done", "data-a-0: Waiting for the storage driver")
        assert set(requested_sizes(etcd).values()) == {"2Gi"}
        etcd.cluster.wait_for_one(
            lambda observed: observed["metadata"]["uid"] != original_uid,
            "statefulsets",
            etcd.namespace,
            "a",
            what="another one",
        )
        set_status(etcd, "a-0", {"capacity": {"storage": "2Gi"}})
        etcd.wait_condition("ChangingVolumes", "1 of 3 done")
        failed = {"type": "ControllerResizeError", "status": "True", "message": "the array is full"}
        set_status(etcd, "a-1", {"conditions": [failed]})
        etcd.wait_condition("VolumeChangeBlocked", "data-a-1", "the array is full")
        assert any("spec.storage" in line for line in etcd.status()["pendingChanges"])
        for member in ("a-1", "a-2"):
            set_status(etcd, member, {"capacity": {"storage": "2Gi"}, "conditions": []})
        wait_expanded(etcd)
    writers.check()
    assert (identity(etcd), pods(etcd)) == (before, original_pods)
    controllers = {pod["metadata"]["ownerReferences"][0]["uid"] for pod in etcd.pods().values()}
    assert controllers == {etcd.stateful_set()["metadata"]["uid"]}


def check_volumes_retained(etcd: Etcd, volumes: set[str]) -> None:
    """Assert that the volumes have outlived their claims. Then let the provisioner delete them."""
    for volume in volumes:
        etcd.cluster.wait_for_one(lambda item: item["status"]["phase"] == "Released", "persistentvolumes", None, volume)
        etcd.cluster.kubectl("patch", "pv", volume, "-p", '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}')


def test_members_are_replaced_if_volumes_cannot_expand(etcd: Etcd) -> None:
    create(etcd, deletionPolicy="Delete")
    status, before = etcd.status(), etcd.member_ids()
    old = {claim["spec"]["volumeName"] for claim in etcd.claims().values()}
    with run_writers(etcd) as writers:
        request_expansion(etcd)
        etcd.wait_condition("ChangingVolumes", "1 of 3 done", timeout=120)
        wait_expanded(etcd)
    writers.check()
    assert etcd.status()["clusterID"] == status["clusterID"]
    assert not set(before.values()) & set(etcd.member_ids().values()), "all members are replaced"
    assert not old & {claim["spec"]["volumeName"] for claim in etcd.claims().values()}
    for member in MEMBERS:
        assert etcd.read_from(member, "kept") == "yes"
    etcd.wait_event("MovingLeader", "needs a volume of 2Gi", timeout=10)


def test_members_move_to_smaller_volumes_of_another_class_after_a_typo(etcd: Etcd, expandable: str) -> None:
    create(etcd, size="4Gi", deletionPolicy="Retain")
    before, old = identity(etcd), {claim["spec"]["volumeName"] for claim in etcd.claims().values()}
    with run_writers(etcd) as writers:
        etcd.patch({"spec": {"storage": {"storageClassName": "typo"}}})
        etcd.wait_condition("VolumeChangeBlocked", "StorageClass typo", timeout=210)
        assert identity(etcd) == before

        etcd.patch({"spec": {"storage": {"storageClassName": expandable, "size": "2Gi"}}})
        wait_expanded(etcd)
    writers.check()
    assert {claim["spec"]["storageClassName"] for claim in etcd.claims().values()} == {expandable}
    check_volumes_retained(etcd, old)


def test_single_member_volume_is_replaced_only_after_scale_up(etcd: Etcd) -> None:
    create(etcd, 1)
    original_pods = pods(etcd)
    request_expansion(etcd)
    etcd.wait_condition("VolumeChangeBlocked", "set spec.members to 3")
    assert any("spec.storage" in line for line in etcd.status()["pendingChanges"])
    assert requested_sizes(etcd) == {"a-0": "1Gi"}
    assert pods(etcd) == original_pods
    etcd.scale(3)
    wait_expanded(etcd)
