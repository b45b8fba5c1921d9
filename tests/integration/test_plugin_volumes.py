"""Runs `kubectl etcd volumes` and `adopt-volumes` against a real API server, on volumes with the operator's record."""

import json

import pytest

from devtools.plugin import Plugin
from etcd_operator.core.kube.names import CLAIM_UID, CLUSTER_ID, SUPERSEDED, Manifest
from etcd_operator.core.kube.retained_volumes import PersistentVolume, retention_patch
from etcd_operator.core.kube.views import Claim
from integration.kubectl import Kubectl
from integration.plugin_process import assert_one_line_error, kubectl, plugin

__all__ = ["kubectl", "plugin"]  # fixtures

pytestmark = pytest.mark.merge

ACCESS = {"accessModes": ["ReadWriteOnce"], "storageClassName": "fast"}


def read(kubectl: Kubectl, name: str) -> Manifest:
    return dict(json.loads(kubectl.ok("get", name, "-o", "json")))


def leave_volume(kubectl: Kubectl, member: str, cluster_id: str = "c2", year: int = 2020) -> str:
    """Create the volume that an earlier namespace has left, and return its name."""
    name = f"{kubectl.namespace}-{cluster_id}-{member}"
    reference = {"namespace": kubectl.namespace, "name": f"data-{member}", "uid": f"old-{member}"}
    spec = {**ACCESS, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}, "claimRef": reference}
    manifest = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
    kubectl.ok("create", "-f", "-", stdin=manifest)
    claim = Claim({"metadata": {**reference, "annotations": {CLUSTER_ID: cluster_id}}})
    patch = retention_patch(PersistentVolume(read(kubectl, f"pv/{name}")), claim, "a", f"{year}-01-01T00:00:00Z/old")
    kubectl.ok("patch", f"pv/{name}", "--type=merge", "-p", json.dumps(patch))
    status = {"phase": "Released", "lastPhaseTransitionTime": f"{year}-02-03T04:05:06Z"}
    kubectl.ok("patch", f"pv/{name}", "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))
    return name


def states(plugin: Plugin) -> dict[str, str]:
    return {item["name"]: item["state"] for item in json.loads(plugin.try_run("volumes", "-o", "json").stdout)["items"]}


def import_claim(kubectl: Kubectl, member: str, volume: str) -> None:
    metadata = {"name": f"data-{member}", "annotations": {CLUSTER_ID: "c1", CLAIM_UID: "old"}}
    spec = {**ACCESS, "resources": {"requests": {"storage": "1Gi"}}, "volumeName": volume}
    manifest = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
    kubectl.ok("create", "-f", "-", stdin=manifest)


def test_volumes_are_bound_to_new_and_imported_claims(plugin: Plugin, kubectl: Kubectl) -> None:
    volumes = {member: leave_volume(kubectl, member) for member in ("a-0", "a-1")}
    import_claim(kubectl, "a-1", volumes["a-1"])
    assert "released at 2020-02-03T04:05:06Z" in plugin.try_run("adopt-volumes", "a", "--dry-run").stderr
    assert "no terminal to confirm" in plugin.try_run("adopt-volumes", "a").stderr
    assert "data-a-0" not in kubectl.ok("get", "pvc")

    for _ in range(2):
        plugin.run("adopt-volumes", "a", "--yes")
    for member, volume in volumes.items():
        claim = Claim(read(kubectl, f"pvc/data-{member}"))
        assert PersistentVolume(read(kubectl, f"pv/{volume}")).is_bound_to(claim)
        assert claim.annotations == {CLUSTER_ID: "c2"}
        assert ACCESS.items() <= claim.spec.items()


def test_handover_is_refused(plugin: Plugin, kubectl: Kubectl) -> None:
    def refuses(text: str) -> None:
        assert_one_line_error(plugin.try_run("adopt-volumes", "a", "--yes"), text)

    refuses("No PersistentVolume of EtcdCluster a")
    volume = leave_volume(kubectl, "a-0")
    kubectl.ok("create", "configmap", "a-config")
    refuses("has begun to bootstrap")
    import_claim(kubectl, "a-0", "another")
    refuses("have other volumes: data-a-0")
    assert read(kubectl, f"pv/{volume}")["spec"]["claimRef"]["uid"] == "old-a-0"


def test_superseded_volumes_are_adopted_only_by_name(plugin: Plugin, kubectl: Kubectl) -> None:
    old = [leave_volume(kubectl, member, "c1", year=2019) for member in ("a-0", "a-1")]
    kubectl.ok("annotate", "pv", *old, f"{SUPERSEDED}=true")
    assert_one_line_error(plugin.try_run("adopt-volumes", "a", "--yes"), "--volume")
    newer = leave_volume(kubectl, "a-0")
    assert_one_line_error(plugin.try_run("adopt-volumes", "a", "--volume=typo"), "typo is no leftover")

    result = plugin.try_run("adopt-volumes", "a", "--volume", old[0], "--yes")
    assert result.returncode == 0
    assert "They are superseded" in result.stderr
    assert [Claim(read(kubectl, f"pvc/data-a-{number}")).volume_name for number in (0, 1)] == old
    assert states(plugin) == {**dict.fromkeys(old, "Superseded"), newer: "Waiting"}  # Until a cluster runs on them.


def test_waiting_volumes_are_deleted_only_with_consent(plugin: Plugin, kubectl: Kubectl) -> None:
    old, newer = leave_volume(kubectl, "a-0", "c1", year=2019), leave_volume(kubectl, "a-0")
    rows = [line.split() for line in plugin.try_run("volumes", "-A").stdout.splitlines() if kubectl.namespace in line]
    assert [row[:-1] for row in rows] == [
        [kubectl.namespace, "a", old, "data-a-0", "1Gi", "Superseded"],
        [kubectl.namespace, "a", newer, "data-a-0", "1Gi", "Waiting"],
    ]
    assert old in plugin.try_run("volumes", "--free", "--dry-run").stderr
    assert "no terminal to confirm" in plugin.try_run("volumes", "--free").stderr
    assert states(plugin) == {old: "Superseded", newer: "Waiting"}

    plugin.run("volumes", "--free", "--yes")
    assert states(plugin) == {old: "Deleting", newer: "Waiting"}
    assert_one_line_error(plugin.try_run("volumes", "a", "--free", "--yes"), "--accept-data-loss")
    plugin.run("volumes", "a", "--free", "--accept-data-loss", "--yes")
    assert PersistentVolume(read(kubectl, f"pv/{newer}")).reclaim_policy == "Delete"
