"""Tests on a real API server that unsafe access settings are refused, unless an earlier release has stored them."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import DEFAULT_VERSION
from integration.api_server import ApiServer
from integration.etcd_processes import until
from integration.kubectl import Kubectl, KubectlResult

ROOT = Path(__file__).parents[3]
ENABLED = {"accessControl": {"enabled": True}}
CONSENT = {"accessControl": {"allowRootForBindings": True}}
WEB = {"name": "web", "permissions": [{"prefix": "/web/", "access": "Read"}]}
SHOP = {"name": "web", "namespaces": ["shop"]}
SHOP_READS_ALL = {**SHOP, "permissions": [{"prefix": "", "access": "Read"}]}
CORP = {"mode": "Issuer", "issuerRef": {"name": "corp", "kind": "ClusterIssuer"}}
EXTERNAL = {
    "mode": "Issuer",
    "issuerRef": {"name": "corp", "kind": "StepClusterIssuer", "group": "certmanager.step.sm"},
}
ALLOWED = {"allowClusterIssuer": True}
ISSUER_MESSAGE = "consent with allowClusterIssuer"
PERMISSIONS_MESSAGE = "must be true while an entry of spec.clients has permissions"
ROOT_MESSAGE = "spec.accessControl.allowRootForBindings"
VERSION_MESSAGE = "must be at least 3.7.5 while spec.accessControl.enabled is true"
STORED: dict[str, dict[str, Any]] = {
    "permissions": {"clients": [WEB]},
    "namespaces": {"bindingNamespaces": ["red", "blue"]},
    "version": ENABLED,
    "copies": {"clients": [SHOP]},
    "reader": {**ENABLED, "clients": [SHOP_READS_ALL]},
    "issuer": {"tls": {"client": CORP}},
}
#: Each of them is stored once for each kind of apply, with this suffix.
APPLY_OPTIONS = {"": (), "-server-side": ("--server-side",)}


def manifest(name: str, spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": name}, "spec": spec}


def try_patch(kubectl: Kubectl, name: str, patch: dict[str, Any], *options: str) -> KubectlResult:
    return kubectl("patch", "etcd", name, "--type=merge", "--dry-run=server", "--patch", json.dumps(patch), *options)


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubectl]:
    """Yield kubectl for an API server that stored the clusters in `STORED` before its CRD was upgraded."""
    lines = (ROOT / "tests/unit/releases/0.1.0/crds.jsonl").read_text().splitlines()
    old = next(crd for crd in map(json.loads, lines) if crd["name"].startswith("etcdclusters."))
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": old["spec"]}
    with closing(ApiServer(tmp_path_factory.mktemp("api-server"))) as server:
        server.start()
        tool = Kubectl(server.admin_kubeconfig, "default")
        tool.ok("create", "-f", "-", stdin={**crd, "metadata": {"name": old["name"]}})
        tool.ok("wait", "--for=condition=Established", "crd", old["name"])
        for name, spec in STORED.items():
            for suffix, options in APPLY_OPTIONS.items():
                tool.ok("apply", *options, "-f", "-", stdin=manifest(name + suffix, spec))
        tool.ok("apply", "--server-side", "--force-conflicts", "-f", str(ROOT / "crds/etcdclusters.yaml"))
        probe = ("create", "--dry-run=server", "-o", "jsonpath={.spec.version}", "-f", "-")
        asyncio.run(until(lambda: tool.ok(*probe, stdin=manifest("new", {})) == DEFAULT_VERSION, within=30))
        yield tool


@pytest.mark.parametrize(
    ("safe", "change", "message"),
    [
        ({**ENABLED, "clients": [WEB]}, {"accessControl": None}, PERMISSIONS_MESSAGE),
        ({**ENABLED, "clients": [WEB]}, {"accessControl": {"enabled": False}}, PERMISSIONS_MESSAGE),
        ({"clients": [{"name": "web", "permissions": []}]}, {"clients": [WEB]}, PERMISSIONS_MESSAGE),
        ({}, {"bindingNamespaces": ["red"]}, ROOT_MESSAGE),
        ({**ENABLED, "bindingNamespaces": ["red"]}, {"accessControl": None}, ROOT_MESSAGE),
        ({**CONSENT, "bindingNamespaces": ["red"]}, {"accessControl": None}, ROOT_MESSAGE),
        ({"clients": [{"name": "web"}]}, {"clients": [SHOP]}, ROOT_MESSAGE),
        ({**ENABLED, "clients": [WEB | SHOP]}, {"accessControl": None, "clients": [SHOP]}, ROOT_MESSAGE),
        ({**ENABLED, "clients": [{**SHOP, "permissions": []}]}, {"accessControl": None}, ROOT_MESSAGE),
        ({**CONSENT, "clients": [SHOP]}, {"accessControl": None}, ROOT_MESSAGE),
        *(
            (
                {**ENABLED, "clients": [WEB | SHOP]},
                {"clients": [{**SHOP, "permissions": [{"prefix": prefix, "access": "Read"}]}]},
                ROOT_MESSAGE,
            )
            for prefix in ("", "/", "/registry/")
        ),
        ({}, {"tls": {"client": CORP}}, ISSUER_MESSAGE),
        ({"tls": {"client": CORP | ALLOWED}}, {"tls": {"client": CORP | ALLOWED, "peer": CORP}}, ISSUER_MESSAGE),
        ({"tls": {"peer": CORP | ALLOWED}}, {"tls": {"peer": {**CORP, "allowClusterIssuer": False}}}, ISSUER_MESSAGE),
        ({"tls": {"client": {**CORP, "issuerRef": {"name": "corp"}}}}, {"tls": {"client": EXTERNAL}}, ISSUER_MESSAGE),
        (ENABLED, {"version": "3.7.4"}, VERSION_MESSAGE),
        ({"version": "3.7.4"}, ENABLED, VERSION_MESSAGE),
    ],
)
def test_unsafe_spec_is_refused_on_creation_and_on_update(
    kubectl: Kubectl, safe: dict[str, Any], change: dict[str, Any], message: str
) -> None:
    unsafe = {key: value for key, value in (safe | change).items() if value is not None}
    assert message in kubectl("create", "-f", "-", stdin=manifest("a", unsafe)).stderr
    kubectl.ok("create", "-f", "-", stdin=manifest("a", safe))
    refusal = try_patch(kubectl, "a", {"spec": change}).stderr
    kubectl.ok("delete", "etcd", "a")
    assert message in refusal


@pytest.mark.merge
@pytest.mark.parametrize("name", STORED)
def test_stored_cluster_stays_editable_and_keeps_its_version(upgraded: Kubectl, name: str) -> None:
    for suffix, options in APPLY_OPTIONS.items():
        upgraded.ok("apply", *options, "-f", "-", stdin=manifest(name + suffix, {**STORED[name], "members": 3}))
        assert upgraded.ok("get", "etcd", name + suffix, "-o", "jsonpath={.spec.version}") == "3.7.3", options
    upgraded.ok("scale", "etcd", name, "--replicas=5", "--dry-run=server")
    assert try_patch(upgraded, name, {"status": {"phase": "Degraded"}}, "--subresource=status").stderr == ""
    assert try_patch(upgraded, name, {"metadata": {"finalizers": ["example.com/a"]}}).stderr == ""
    assert try_patch(upgraded, name, {"spec": {"paused": True}}).stderr == ""
    confined = {**ENABLED, "version": "3.7.5", "clients": [WEB | SHOP]}
    assert try_patch(upgraded, name, {"spec": confined}).stderr == ""


@pytest.mark.merge
@pytest.mark.parametrize(
    ("name", "change", "message"),
    [
        ("permissions", {"clients": [{**WEB, "certificateDuration": "100h"}, {"name": "admin"}]}, ""),
        ("permissions", {"clients": [WEB, {**WEB, "name": "new"}]}, PERMISSIONS_MESSAGE),
        ("namespaces", {"bindingNamespaces": ["blue"]}, ""),
        ("namespaces", {"bindingNamespaces": ["blue", "green"]}, ROOT_MESSAGE),
        ("copies", {"clients": [{**SHOP, "certificateDuration": "100h"}, {"name": "local"}]}, ""),
        ("copies", {"clients": [{**SHOP, "namespaces": ["shop", "blog"]}]}, ROOT_MESSAGE),
        ("copies", {"clients": [SHOP, {**SHOP, "name": "new"}]}, ROOT_MESSAGE),
        ("copies", {**CONSENT, "clients": [SHOP, {**SHOP, "name": "new"}]}, ""),
        ("reader", {"accessControl": None, "clients": [SHOP]}, ROOT_MESSAGE),
        ("issuer", {"tls": {"client": {"extraSANs": ["etcd.example.com"]}}}, ""),
        ("issuer", {"tls": {"client": ALLOWED}}, ""),
        ("issuer", {"tls": {"client": {"mode": "Managed", "issuerRef": None}}}, ""),
        ("issuer", {"tls": {"client": {"issuerRef": {"name": "other"}}}}, ISSUER_MESSAGE),
        ("issuer", {"tls": {"peer": CORP}}, ISSUER_MESSAGE),
        ("version", {"clients": [WEB]}, ""),
        ("version", {"version": "3.7.1"}, VERSION_MESSAGE),
    ],
)
def test_stored_cluster_cannot_expose_more(upgraded: Kubectl, name: str, change: dict[str, Any], message: str) -> None:
    result = try_patch(upgraded, name, {"spec": change})
    assert (result.returncode != 0, message in result.stderr) == (bool(message), True), result.stderr


@pytest.mark.merge
def test_upgrade_from_a_version_with_a_bypass_can_be_reverted(upgraded: Kubectl) -> None:
    patch = ("patch", "etcd", "version", "--type=merge", "--patch")
    upgraded.ok(*patch, json.dumps({"status": {"version": "3.7.3"}}), "--subresource=status")
    for version in ("3.7.5", "3.7.3"):
        upgraded.ok(*patch, json.dumps({"spec": {"version": version}}))
