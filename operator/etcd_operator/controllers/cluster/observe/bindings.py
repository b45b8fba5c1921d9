"""Reads the ApiServerBindings of a cluster.

The results show which API servers are running, delay a deletion, need an etcd user, do not trust the current CAs yet,
or still use the URL of a removed member.
"""

import re
from collections.abc import Callable, Sequence

from etcd_operator.clients.kube.cache import ListedBindings, WatchCache
from etcd_operator.controllers.cluster.state.deletion import is_accepted
from etcd_operator.controllers.cluster.state.observation import Objects, ObservedBinding
from etcd_operator.core.apiserver.identity import BindingIdentity, client_secret_of
from etcd_operator.core.kube.names import Manifest, binding_namespaces
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.inspection import ca_bundle_digest, certificate_digest


async def list_bindings(
    cache: WatchCache, watch_namespaces: Sequence[str], cluster: Manifest, *, refresh: bool
) -> ListedBindings:
    """List the bindings that may use the cluster. Raises `KubeError`.

    Args:
        watch_namespaces: The namespaces that the operator watches. Empty means all.
        refresh: Whether to read from the API server instead of the cache.
    """
    location = (cluster["metadata"]["namespace"], cluster["metadata"]["name"])
    return await cache.list_bindings(binding_namespaces(cluster, watch_namespaces), location, refresh=refresh)


def outdated_bindings(listed: ListedBindings, cluster: Manifest, trusted: bytes, objects: Objects) -> tuple[str, ...]:
    """Return, as "namespace/name", the cluster's configured bindings that do not yet trust the CA bundle.

    Manual bindings are skipped, because the operator cannot observe what they trust. Bindings in namespaces that are
    no longer allowed are also skipped, because the new CA is what revokes their access.

    Args:
        trusted: The CA bundle, as PEM.
        objects: The cluster's objects. A kubeadm binding is also outdated until all its nodes have the current client
            certificate, because an older one stops working with the new CA.
    """
    ca_digest = ca_bundle_digest(trusted)
    outdated = [f"{namespace}/*" for namespace in listed.oversized]
    for binding in map(KubeObject, listed.items):
        certificate = certificate_digest(objects.secret_data(client_secret_of(cluster, binding.raw)))
        if _is_outdated(binding, ca_digest, certificate):
            outdated.append(f"{binding.namespace}/{binding.name}")
    return tuple(sorted(outdated))


def bindings_by_priority(listed: ListedBindings) -> tuple[ObservedBinding, ...]:
    """Sort the readable bindings. If two request overlapping key prefixes, the earlier one in the result wins.

    Bindings that have published their API server's arguments come first, and each group is sorted oldest first.
    """
    by_age = sorted(map(KubeObject, listed.items), key=lambda binding: (binding.created_at, binding.uid))
    bindings = (
        ObservedBinding(identity=BindingIdentity.of(binding.raw), has_reservation=bool(binding.status.get("arguments")))
        for binding in by_age
    )
    return tuple(sorted(bindings, key=lambda binding: not binding.has_reservation))


def etcd_server_urls(listed: ListedBindings) -> frozenset[str] | None:
    """Return the etcd URLs in the desired or running arguments of the cluster's API servers, or None if unknown."""
    if listed.oversized or listed.forbidden:
        return None
    return frozenset(url for raw in listed.items for url in _server_urls(KubeObject(raw).status))


def active_bindings(listed: ListedBindings) -> tuple[str, ...]:
    """Name the bindings whose API servers may be running against the cluster."""
    return _name_bindings(listed, _is_active)


def accepted_bindings(listed: ListedBindings, cluster: Manifest) -> tuple[str, ...]:
    """Name the bindings that a deletion of the cluster waits for."""
    return _name_bindings(listed, lambda binding: is_accepted(binding, KubeObject(cluster)))


def _name_bindings(listed: ListedBindings, matches: Callable[[KubeObject], bool]) -> tuple[str, ...]:
    """Return the matching bindings as "namespace/name", and each unreadable namespace as "namespace/*"."""
    unreadable = [f"{namespace}/*" for namespace in listed.oversized | listed.forbidden]
    matching = [f"{binding.namespace}/{binding.name}" for binding in map(KubeObject, listed.items) if matches(binding)]
    return tuple(sorted([*unreadable, *matching]))


def _is_active(binding: KubeObject) -> bool:
    """Whether the binding's API servers may be running.

    Only a workload that is scaled to zero is known to be stopped. With a manual or kubeadm target, API servers can run
    that the operator does not see.
    """
    status, target = binding.status, binding.spec.get("target") or {}
    is_workload = "manual" not in target and "kubeadm" not in target
    is_stopped = is_workload and status.get("readyInstances") == "0/0" and not status.get("instances")
    return bool(status.get("arguments")) and not is_stopped


def _server_urls(status: Manifest) -> set[str]:
    applied = [entry for entry in status.get("arguments") or () if entry.startswith("--etcd-servers=")]
    running = [entry.get("etcdServers") or "" for entry in status.get("instances") or ()]
    return {url for text in (*applied, *running) for url in re.findall(r"https?://[^,\s]+", text)}


def _is_outdated(binding: KubeObject, ca_digest: str, certificate: str) -> bool:
    status, target = binding.status, binding.spec.get("target") or {}
    if not status.get("arguments") or "manual" in target:
        return False
    return status.get("caBundleDigest") != ca_digest or (
        "kubeadm" in target and status.get("certificateDigest") != certificate
    )
