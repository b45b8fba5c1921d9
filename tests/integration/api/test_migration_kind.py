"""Tests validation of EtcdMigration, including the messages, on a real API server."""

import json
from typing import Any
from uuid import uuid4

import pytest

from integration.kubectl import Kubectl, KubectlResult, assert_rejected

Manifest = dict[str, Any]
SOURCE = {"endpoints": ["https://192.0.2.1:2379"], "tlsRef": {"name": "old"}}
REFERENCE = {"unmanagedEtcdRef": {"name": "old"}}
KUBEADM = {"kubeconfigRef": {"name": "guest"}}
OTHER_SOURCE = {"source": {"endpoints": ["https://192.0.2.2:2379"]}}
TO_REFERENCE = {"source": {**REFERENCE, "endpoints": None, "tlsRef": None}}


def migration(name: str = "a", /, **spec: Any) -> Manifest:
    spec = {"source": SOURCE, "clusterRef": {"name": "a"}, **spec}
    return {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdMigration", "metadata": {"name": name}, "spec": spec}


def dry_run(kubectl: Kubectl, manifest: Manifest) -> KubectlResult:
    return kubectl("create", "--dry-run=server", "-o", "json", "-f", "-", stdin=manifest)


def change_in_phase(kubectl: Kubectl, phase: str, spec: Manifest, source: Manifest = SOURCE) -> KubectlResult:
    name = f"m-{uuid4().hex[:8]}"
    kubectl.ok("create", "-f", "-", stdin=migration(name, source=source, confirm="id", kubeadm=KUBEADM))
    patch = ("patch", "etcdmigration", name, "--type=merge", "-p")
    kubectl.ok(*patch, json.dumps({"status": {"phase": phase}}), "--subresource=status")
    result = kubectl(*patch, json.dumps({"spec": spec}))
    kubectl.ok("delete", "etcdmigration", name)
    return result


def test_defaults_start_no_cutover(kubectl: Kubectl) -> None:
    source = {"endpoints": ["http://[2001:db8::1]:2379", "http://etcd-0.etcd.old.svc:2379/"]}
    result = dry_run(kubectl, migration(source=source, kubeadm=KUBEADM))
    assert result.returncode == 0, result.stderr
    spec = json.loads(result.stdout)["spec"]
    assert (spec.get("confirm"), spec["fenceTimeout"]) == (None, "10m")
    assert (spec["kubeadm"]["prefix"], spec["kubeadm"]["endpoints"]) == ("/registry", "Proxy")


@pytest.mark.parametrize(
    ("manifest", "field", "message"),
    [
        (migration(source={"endpoints": ["192.0.2.1:2379"]}), "endpoints[0]", "with scheme and port"),
        (migration(source={"endpoints": ["https://etcd"]}), "endpoints[0]", "with scheme and port"),
        (migration(source={"endpoints": ["https://a:1,https://b:1"]}), "endpoints[0]", "one member"),
        (migration(source={"endpoints": ["https://root:secret@a:1"]}), "endpoints[0]", "one member"),
        (migration(source={"endpoints": ["https://a:1", "http://b:1"]}), "endpoints", "same scheme"),
        (migration(source={**SOURCE, "endpoints": ["http://a:1"]}), "tlsRef", "has no effect"),
        (migration(source={}), "source", "exactly one of endpoints or unmanagedEtcdRef"),
        (migration(source={**REFERENCE, "endpoints": ["http://a:1"]}), "source", "exactly one of"),
        (migration(source={**REFERENCE, "tlsRef": {"name": "old"}}), "unmanagedEtcdRef", "cannot be combined"),
        (migration(source={**REFERENCE, "passwordRef": {"name": "old"}}), "unmanagedEtcdRef", "cannot be combined"),
        (migration(fenceTimeout="5s"), "fenceTimeout", "between 30s and 24h"),
        (migration(fenceTimeout="ten"), "fenceTimeout", "between 30s and 24h"),
    ],
)
def test_invalid_spec_is_rejected(kubectl: Kubectl, manifest: Manifest, field: str, message: str) -> None:
    assert_rejected(dry_run(kubectl, manifest), field, message)


@pytest.mark.parametrize("name", ["a" * 33, "a.b"])
def test_name_must_fit_the_names_of_other_objects(kubectl: Kubectl, name: str) -> None:
    assert "at most 32 characters and no dots" in dry_run(kubectl, migration(name)).stderr


@pytest.mark.parametrize(
    ("phase", "spec", "field", "message"),
    [
        ("Blocked", {"clusterRef": {"name": "b"}}, "spec.clusterRef", "is immutable"),
        ("Copying", OTHER_SOURCE, "spec.source", "is immutable during and after a cutover"),
        ("Copying", TO_REFERENCE, "spec.source", "is immutable during and after a cutover"),
        ("Canceling", TO_REFERENCE, "spec.source.unmanagedEtcdRef", "cannot be set while a cutover is being canceled"),
        ("Canceling", {"kubeadm": None}, "spec.kubeadm", "is immutable during and after a cutover"),
        ("Switching", {"confirm": None}, "spec.confirm", "cannot be withdrawn"),
        ("Completed", {"confirm": "other"}, "spec.confirm", "cannot be withdrawn"),
    ],
)
def test_unsafe_change_is_rejected(kubectl: Kubectl, phase: str, spec: Manifest, field: str, message: str) -> None:
    assert_rejected(change_in_phase(kubectl, phase, spec), field, message)


@pytest.mark.parametrize(
    ("phase", "spec"),
    [
        ("Blocked", {**OTHER_SOURCE, "kubeadm": None}),
        ("Verifying", {"confirm": None, "fenceTimeout": "1h"}),
        ("Canceling", OTHER_SOURCE),
        ("Canceled", TO_REFERENCE),
        ("Completed", {"fenceTimeout": "1h"}),
    ],
)
def test_safe_change_is_accepted(kubectl: Kubectl, phase: str, spec: Manifest) -> None:
    result = change_in_phase(kubectl, phase, spec)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("spec", [{"confirm": None}, {"source": {**SOURCE, "unmanagedEtcdRef": None}}])
def test_cancellation_of_an_unmanaged_source_can_be_corrected(kubectl: Kubectl, spec: Manifest) -> None:
    result = change_in_phase(kubectl, "Canceling", spec, REFERENCE)
    assert result.returncode == 0, result.stderr
