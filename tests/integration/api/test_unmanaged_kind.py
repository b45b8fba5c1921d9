"""Tests validation of UnmanagedEtcd and of references to it, including the messages, on a real API server."""

import json
from typing import Any
from uuid import uuid4

import pytest

from integration.kubectl import Kubectl, assert_rejected

Manifest = dict[str, Any]

DRY_RUN = ("create", "--dry-run=server", "-o", "json", "-f", "-")
UNMANAGED = {"kind": "UnmanagedEtcd", "name": "a"}
STORE = {"volume": {"claimName": "a"}}
SOURCE = {"backupRef": {"name": "a"}}
SPECS: dict[str, Manifest] = {
    "UnmanagedEtcd": {"endpoints": ["https://192.0.2.1:2379"]},
    "EtcdBackup": {"store": STORE},
    "EtcdBackupSchedule": {"store": STORE, "schedule": "@daily"},
    "EtcdKeyRestore": {"from": SOURCE, "keys": {"prefix": "/a"}},
    "EtcdRestore": {"from": SOURCE},
}


def resource(kind: str = "UnmanagedEtcd", name: str = "a", /, **spec: Any) -> Manifest:
    metadata = {"name": name}
    return {"apiVersion": "externaletcd.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": SPECS[kind] | spec}


def test_undelete_is_not_allowed_by_default(kubectl: Kubectl) -> None:
    assert json.loads(kubectl.ok(*DRY_RUN, stdin=resource()))["spec"]["allowUndelete"] is False


@pytest.mark.parametrize(
    ("manifest", "field", "message"),
    [
        (resource(endpoints=[]), "spec.endpoints", "at least 1 items"),
        (resource(endpoints=["192.0.2.1:2379"]), "spec.endpoints[0]", "with scheme and port"),
        (resource(endpoints=["https://a:2379", "http://b:2379"]), "spec.endpoints", "the same scheme"),
        (resource(endpoints=["http://a:2379"], tlsRef={"name": "a"}), "spec.tlsRef", "has no effect"),
        (resource("UnmanagedEtcd", "a" * 43), "<nil>", "at most 42 characters"),
        (resource("EtcdRestore", clusterRef=UNMANAGED), "spec.clusterRef.kind", "restore it with etcdutl"),
        (resource("EtcdKeyRestore", clusterRef=UNMANAGED, mode="Replace"), "spec.mode", "must be Missing"),
    ],
)
def test_invalid_spec_is_rejected(kubectl: Kubectl, manifest: Manifest, field: str, message: str) -> None:
    assert_rejected(kubectl(*DRY_RUN, stdin=manifest), field, message)


@pytest.mark.parametrize("kind", ["EtcdBackup", "EtcdBackupSchedule", "EtcdKeyRestore", "EtcdRestore"])
def test_reference_is_to_an_etcd_cluster_by_default(kubectl: Kubectl, kind: str) -> None:
    stored = json.loads(kubectl.ok(*DRY_RUN, stdin=resource(kind, clusterRef={"name": "a"})))
    assert stored["spec"]["clusterRef"] == {"kind": "EtcdCluster", "name": "a"}


@pytest.mark.parametrize("kind", ["EtcdBackup", "EtcdBackupSchedule", "EtcdKeyRestore"])
def test_kind_of_a_reference_cannot_change(kubectl: Kubectl, kind: str) -> None:
    name = f"u-{uuid4().hex[:8]}"
    kubectl.ok("create", "-f", "-", stdin=resource(kind, name, clusterRef=UNMANAGED))
    result = kubectl("patch", kind, name, "--type=merge", "-p", json.dumps({"spec": {"clusterRef": {"kind": None}}}))
    kubectl.ok("delete", kind, name)
    assert_rejected(result, "spec.clusterRef", "immutable")
