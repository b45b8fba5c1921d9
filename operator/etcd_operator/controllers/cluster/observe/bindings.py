"""Reads the ApiServerBindings of a cluster.

The results show which API servers are running, delay a deletion, need an etcd user, do not trust the current CAs yet,
or still use the URL of a removed member.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace

from etcd_operator.clients.kube.bindings import ListedBindings, find_bindings
from etcd_operator.clients.kube.cache import Reader, WatchCache
from etcd_operator.clients.kube.resources import ETCDCLUSTERS, SECRETS
from etcd_operator.controllers.cluster.state.ca import parse_stored_ca
from etcd_operator.controllers.cluster.state.deletion import is_accepted
from etcd_operator.controllers.cluster.state.observation import Objects, ObservedBinding, RotationPartner
from etcd_operator.core.apiserver.identity import BindingIdentity, client_secret_of
from etcd_operator.core.apiserver.overrides import as_binding_of, clusters_of_binding
from etcd_operator.core.kube.names import Manifest, Names, binding_namespaces, cluster_of_binding
from etcd_operator.core.kube.views import KubeObject, Secret
from etcd_operator.core.pki.inspection import ca_bundle_digest, certificate_digest


async def list_bindings(
    cache: WatchCache, watch_namespaces: Sequence[str], cluster: Manifest, *, refresh: bool
) -> ListedBindings:
    """List the bindings that may use the cluster, each as if that were its only cluster. Raises `KubeError`.

    Args:
        watch_namespaces: The namespaces that the operator watches. Empty means all.
        refresh: Whether to read from the API server instead of the cache.
    """
    listed = await list_whole_bindings(cache, watch_namespaces, cluster, refresh=refresh)
    return replace(listed, items=[as_binding_of(raw, cluster["metadata"]["name"]) for raw in listed.items])


async def list_whole_bindings(
    cache: WatchCache, watch_namespaces: Sequence[str], cluster: Manifest, *, refresh: bool
) -> ListedBindings:
    """Like `list_bindings`, but return the bindings as they are stored. A CA rotation concerns all their clusters."""
    location = (cluster["metadata"]["namespace"], cluster["metadata"]["name"])
    return await find_bindings(cache, binding_namespaces(cluster, watch_namespaces), location, refresh=refresh)


def outdated_bindings(listed: ListedBindings, cluster: Manifest, trusted: bytes, objects: Objects) -> tuple[str, ...]:
    """Return, as "namespace/name", the cluster's configured bindings that do not yet trust the CA bundle.

    Manual bindings are skipped, because the operator cannot observe what they trust. Bindings in namespaces that are
    no longer allowed are also skipped, because the new CA is what revokes their access. A binding gets its CA bundle
    and certificate from its main cluster, so only that cluster waits for it. See `read_rotation_partners`.

    Args:
        listed: The result of `list_whole_bindings`.
        trusted: The CA bundle, as PEM.
        objects: The cluster's objects. A kubeadm binding is also outdated until all its nodes have the current client
            certificate, because an older one stops working with the new CA.
    """
    ca_digest = ca_bundle_digest(trusted)
    outdated = [f"{namespace}/*" for namespace in listed.oversized]
    for binding in map(KubeObject, listed.items):
        certificate = certificate_digest(objects.secret_data(client_secret_of(cluster, binding.raw)))
        is_main = cluster_of_binding(binding.raw)[1] == cluster["metadata"]["name"]
        if is_main and _is_outdated(binding, ca_digest, certificate):
            outdated.append(f"{binding.namespace}/{binding.name}")
    return tuple(sorted(outdated))


async def read_rotation_partners(reader: Reader, listed: ListedBindings, names: Names) -> tuple[RotationPartner, ...]:
    """Read the other EtcdClusters of the API servers that use this one. Raises `KubeError`.

    Args:
        listed: The result of `list_whole_bindings`.
    """
    partner_names: set[str] = set()
    for raw in listed.items:
        used = {name for _, name in clusters_of_binding(raw) if _is_reserving(as_binding_of(raw, name))}
        if names.name in used:
            partner_names |= used - {names.name}
    partners = []
    for name in sorted(partner_names):
        cluster = await reader.get(ETCDCLUSTERS, names.namespace, name)
        secret = await reader.get(SECRETS, names.namespace, replace(names, name=name).client_ca)
        if cluster is not None:
            rotation = KubeObject(cluster).status.get("clientCARotation") or {}
            ca = parse_stored_ca("client", Secret(secret).data) if secret else None
            is_current = ca is not None and rotation.get("id") == ca_bundle_digest(ca.trust_bundle)
            completed_phase = rotation.get("completedPhase") if is_current else None
            partners.append(RotationPartner(name=name, ca=ca, completed_phase=completed_phase))
    return tuple(partners)


def _is_reserving(binding: Manifest) -> bool:
    return bool(KubeObject(binding).status.get("arguments"))


def bindings_by_priority(listed: ListedBindings) -> tuple[ObservedBinding, ...]:
    """Sort the readable bindings. If two request overlapping key prefixes, the earlier one in the result wins.

    Bindings that have published their API server's arguments come first, and each group is sorted oldest first.
    """
    by_age = sorted(map(KubeObject, listed.items), key=lambda binding: (binding.created_at, binding.uid))
    bindings = (
        ObservedBinding(identity=BindingIdentity.of(binding.raw), has_reservation=_is_reserving(binding.raw))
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
    instances = status.get("instances") or ()
    running = [entry.get(field) or "" for entry in instances for field in ("etcdServers", "etcdServersOverrides")]
    return {url for text in (*applied, *running) for url in re.findall(r"https?://[^,;\s]+", text)}


def _is_outdated(binding: KubeObject, ca_digest: str, certificate: str) -> bool:
    status, target = binding.status, binding.spec.get("target") or {}
    if not status.get("arguments") or "manual" in target:
        return False
    loaded = status.get("internal") or {}
    return loaded.get("caBundleDigest") != ca_digest or (
        "kubeadm" in target and loaded.get("certificateDigest") != certificate
    )
