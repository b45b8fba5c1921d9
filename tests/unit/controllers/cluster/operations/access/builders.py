"""Builders for clusters with client Secrets."""

from dataclasses import replace
from typing import Any

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.controllers.cluster.resources.secrets import client_copy, named_client_leaf
from etcd_operator.controllers.cluster.state.observation import NamespacedName, Observation, ObservedClientSecrets
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from support.builders import leaf_secret, live, make_applied, observation, with_object, with_spec
from support.manifests import secret_data

DESIRED = make_applied()
SHOP: dict[str, Any] = {"name": "web", "namespaces": ["shop"]}
COPY_KEY: NamespacedName = ("shop", "ns.a-client-web")


def namespace(accepts: str = "ns", **metadata: Any) -> Manifest:
    return {"kind": "Namespace", "metadata": {"name": "shop", "labels": {n.ACCEPTS_CLIENTS: accepts}, **metadata}}


def source(client: str = "web", *, days: int = 1) -> Manifest:
    """Build a client's Secret in the cluster's namespace."""
    return leaf_secret(DESIRED, named_client_leaf(DESIRED, ClientAccess(name=client)), days=days)


def with_clients(*clients: dict[str, Any], has_finalizer: bool = False, **cross_namespace: Any) -> Observation:
    """Build a cluster whose clients have their local Secrets. Extra arguments describe the other namespaces."""
    observed = with_spec(observation(), clients=list(clients))
    for item in clients:
        observed = with_object(observed, "secrets", source(item["name"]))
    finalizers = (n.CLIENT_COPIES_FINALIZER,) if has_finalizer else ()
    metadata = observed.cluster.metadata.model_copy(update={"finalizers": finalizers, "resource_version": "7"})
    cluster = observed.cluster.model_copy(update={"metadata": metadata})
    return replace(
        observed,
        cluster=cluster,
        client_secrets=ObservedClientSecrets(**{"namespaces": {"shop": KubeObject(namespace())}, **cross_namespace}),
    )


def current_copy(**metadata: Any) -> Manifest:
    """Build an up-to-date copy of the client's Secret."""
    return live(client_copy(DESIRED, "web", "shop", secret_data(source())), **metadata)


def unowned_copy(annotations: dict[str, str] | None = None) -> Manifest:
    return current_copy(annotations=annotations or {})
