"""Tests for finding API servers that still use an old CA or a removed member's address."""

import asyncio
import base64
from types import SimpleNamespace
from typing import Any, cast

import pytest

from etcd_operator.clients.kube.bindings import ListedBindings
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.clients.kube.resources import APISERVERBINDINGS, Resource
from etcd_operator.controllers.cluster.observe.bindings import (
    active_bindings,
    etcd_server_urls,
    list_bindings,
    outdated_bindings,
)
from etcd_operator.controllers.cluster.state.observation import Objects
from etcd_operator.core.apiserver.identity import client_secret_of
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Secret
from etcd_operator.core.pki.inspection import ca_bundle_digest, certificate_digest

CLUSTER = {"metadata": {"name": "a", "namespace": "ns"}, "spec": {"bindingNamespaces": ["other"]}}
NEW, NEWEST = ca_bundle_digest(b"new"), certificate_digest({"tls.crt": b"newest"})


def with_certificate(secret: str) -> Objects:
    return Objects(secrets={secret: Secret({"data": {"tls.crt": base64.b64encode(b"newest").decode()}})})


OBJECTS = with_certificate("a-client")


def read(list_objects: object, *watch_namespaces: str) -> ListedBindings:
    cache = WatchCache(cast(Kube, SimpleNamespace(list=list_objects)))
    return asyncio.run(list_bindings(cache, watch_namespaces, CLUSTER, refresh=True))


def binding(name: str = "b", namespace: str = "ns", *, reference: Manifest | None = None, **status: Any) -> Manifest:
    named = {"manual": {"manual": {}}, "nodes": {"kubeadm": {"kubeconfigRef": {"name": "admin"}}}}
    target = named.get(name, {"deployment": {"name": "api"}})
    return {
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"clusterRef": reference or {"name": "a"}, "target": target},
        "status": status,
    }


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        pytest.param(binding(arguments=["--x"], internal={"caBundleDigest": NEW}), (), id="trusts it"),
        pytest.param(binding(arguments=["--x"], internal={"caBundleDigest": "old"}), ("ns/b",), id="trusts another"),
        pytest.param(binding(arguments=["--x"]), ("ns/b",), id="never fully healthy"),
        pytest.param(binding(), (), id="never configured"),
        pytest.param(
            binding("nodes", arguments=["--x"], internal={"caBundleDigest": NEW}),
            ("ns/nodes",),
            id="nodes never reported",
        ),
        pytest.param(
            binding("nodes", arguments=["--x"], internal={"caBundleDigest": NEW, "certificateDigest": "old"}),
            ("ns/nodes",),
            id="older certificates",
        ),
        pytest.param(
            binding("nodes", arguments=["--x"], internal={"caBundleDigest": NEW, "certificateDigest": NEWEST}),
            (),
            id="newest certificates",
        ),
        pytest.param(binding("manual", arguments=["--x"]), (), id="not observed"),
        pytest.param(binding(reference={"name": "b"}, arguments=["--x"]), (), id="another etcd"),
        pytest.param(binding(namespace="other", arguments=["--x"]), (), id="another namespace's etcd"),
        pytest.param(
            binding(namespace="other", reference={"name": "a", "namespace": "ns"}, arguments=["--x"]),
            ("other/b",),
            id="from another namespace",
        ),
        pytest.param(
            binding(namespace="former", reference={"name": "a", "namespace": "ns"}, arguments=["--x"]),
            (),
            id="from a namespace that may not use it any more",
        ),
    ],
)
def test_configured_bindings_without_new_ca_are_reported(found: Manifest, expected: tuple[str, ...]) -> None:
    async def listed(resource: Resource, namespace: str | None) -> list[Manifest]:
        assert resource == APISERVERBINDINGS
        return [found] if found["metadata"]["namespace"] == namespace else []

    assert outdated_bindings(read(listed), CLUSTER, b"new", OBJECTS) == expected


def test_confined_nodes_are_compared_with_their_own_certificate() -> None:
    nodes = binding("nodes", arguments=["--x"], internal={"caBundleDigest": NEW, "certificateDigest": NEWEST})
    cluster = {"metadata": CLUSTER["metadata"], "spec": {"accessControl": {"enabled": True}}}
    listed = ListedBindings(items=[nodes])
    assert outdated_bindings(listed, cluster, b"new", with_certificate(client_secret_of(cluster, nodes))) == ()
    assert outdated_bindings(listed, cluster, b"new", OBJECTS) == ("ns/nodes",)


def test_forbidden_namespace_does_not_block_rotation() -> None:
    async def refused(resource: Resource, namespace: str | None) -> list[Manifest]:
        raise Forbidden(status=403, reason="Forbidden", message="no", details={}, request="list")

    assert outdated_bindings(read(refused, "ns"), CLUSTER, b"new", OBJECTS) == ()


def test_servers_are_collected_from_allowed_bindings_of_the_cluster() -> None:
    running = [{"name": "p", "etcdServers": "https://192.0.2.1:30001"}, {"name": "q"}]
    arguments = ["--etcd-cafile=/x", "--etcd-servers=https://192.0.2.1:30000,https://[2001:db8::1]:30002"]
    forged = ["--etcd-servers=https://192.0.2.1:30003"]
    ignored = [binding(namespace="other", arguments=forged)]
    bindings = {"ns": [binding(arguments=arguments, instances=running), binding("new")], "other": ignored}
    bindings["stranger"] = [binding(namespace="stranger", reference={"name": "a", "namespace": "ns"}, arguments=forged)]

    async def list_objects(resource: Resource, namespace: str | None) -> list[Manifest]:
        assert resource == APISERVERBINDINGS
        return bindings[str(namespace)]

    assert etcd_server_urls(read(list_objects, *bindings)) == frozenset(
        {
            "https://192.0.2.1:30000",
            "https://192.0.2.1:30001",
            "https://[2001:db8::1]:30002",
        }
    )


def test_forbidden_namespace_makes_server_list_unknown() -> None:
    async def refused(resource: Resource, namespace: str | None) -> list[Manifest]:
        if namespace == "ns":
            return [binding(arguments=["--etcd-servers=https://192.0.2.1:30000"])]
        raise Forbidden(status=403, reason="Forbidden", message="no", details={}, request="list")

    assert etcd_server_urls(read(refused, "ns", "other")) is None


@pytest.mark.parametrize(
    ("found", "is_active"),
    [
        pytest.param(binding(arguments=["--x"], readyInstances="0/2"), True, id="not ready"),
        pytest.param(binding(arguments=["--x"], readyInstances="0/0"), False, id="scaled to zero"),
        pytest.param(binding(arguments=["--x"], readyInstances="0/0", instances=[{}]), True, id="a pod is left"),
        pytest.param(binding("nodes", arguments=["--x"], readyInstances="0/0"), True, id="nodes unknown"),
        pytest.param(binding("manual", arguments=["--x"]), True, id="manual"),
        pytest.param(binding(readyInstances="0/2"), False, id="never configured"),
    ],
)
def test_binding_is_active_unless_its_api_servers_are_known_to_be_stopped(found: Manifest, is_active: bool) -> None:
    async def list_objects(resource: Resource, namespace: str | None, **options: Any) -> list[Manifest]:
        return [found] if namespace in (None, "ns") else []

    assert bool(active_bindings(read(list_objects))) == is_active


def test_addresses_of_an_override_are_in_use_until_the_last_instance_has_left() -> None:
    published = {"name": "a", "servers": ["https://192.0.2.1:30000"]}
    running = [{"name": "p", "etcdServersOverrides": "/events#https://192.0.2.1:30001;https://192.0.2.1:30002"}]
    main = ["--etcd-servers=https://192.0.2.1:31000"]

    async def list_objects(resource: Resource, namespace: str | None) -> list[Manifest]:
        return [binding(reference={"name": "main"}, arguments=main, overrides=[published], instances=running)]

    assert etcd_server_urls(read(list_objects, "ns")) == frozenset(
        f"https://192.0.2.1:3000{digit}" for digit in range(3)
    )
