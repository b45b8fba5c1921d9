"""Reads the status of ApiServerBindings to find API servers that still use an old CA or a removed member."""

import re
from collections.abc import Mapping, Sequence

import structlog

from etcd_operator.clients.kube.cache import ListedBindings, WatchCache
from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.core.kube.names import Manifest, binding_namespaces
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.inspection import ca_bundle_digest, certificate_digest

log = structlog.get_logger(__name__)


async def find_outdated_bindings(
    cache: WatchCache,
    watch_namespaces: Sequence[str],
    cluster: Manifest,
    *,
    trusted: bytes,
    access: Mapping[str, bytes],
    refresh: bool,
) -> tuple[str, ...]:
    """Return, as "namespace/name", the cluster's configured bindings that do not yet trust the CA bundle.

    Manual bindings are skipped, because the operator cannot observe what they trust. Bindings in namespaces that are
    no longer allowed are also skipped, because the new CA is what revokes their access.

    Args:
        watch_namespaces: The namespaces that the operator watches. Empty means all.
        trusted: The CA bundle, as PEM.
        access: The data of the client Secret. A kubeadm binding is also outdated until all its nodes have this
            certificate, because an older one stops working with the new CA.
        refresh: Whether to read from the API server instead of the cache.
    """
    digests = (ca_bundle_digest(trusted), certificate_digest(access))
    listed = await _list_bindings(cache, watch_namespaces, cluster, refresh=refresh)
    outdated = [f"{namespace}/*" for namespace in listed.oversized]
    bindings = map(KubeObject, listed.items)
    outdated += [f"{binding.namespace}/{binding.name}" for binding in bindings if _is_outdated(binding, *digests)]
    return tuple(sorted(outdated))


async def list_etcd_server_urls(
    cache: WatchCache, watch_namespaces: Sequence[str], cluster: Manifest, *, refresh: bool
) -> frozenset[str] | None:
    """Return the etcd URLs in the desired or running arguments of the cluster's API servers, or None if unknown."""
    try:
        listed = await _list_bindings(cache, watch_namespaces, cluster, refresh=refresh)
    except KubeError as error:
        log.info("bindings.list_failed", error=str(error))
        return None
    if listed.oversized or listed.forbidden:
        return None
    return frozenset(url for raw in listed.items for url in _server_urls(KubeObject(raw).status))


async def _list_bindings(
    cache: WatchCache, watch_namespaces: Sequence[str], cluster: Manifest, *, refresh: bool
) -> ListedBindings:
    location = (cluster["metadata"]["namespace"], cluster["metadata"]["name"])
    return await cache.list_bindings(binding_namespaces(cluster, watch_namespaces), location, refresh=refresh)


def _server_urls(status: Manifest) -> set[str]:
    desired = [entry for entry in status.get("arguments") or () if entry.startswith("--etcd-servers=")]
    running = [entry.get("etcdServers") or "" for entry in status.get("instances") or ()]
    return {url for text in (*desired, *running) for url in re.findall(r"https?://[^,\s]+", text)}


def _is_outdated(binding: KubeObject, ca_digest: str, certificate: str) -> bool:
    status, target = binding.status, binding.spec.get("target") or {}
    if not status.get("arguments") or "manual" in target:
        return False
    return status.get("caBundleDigest") != ca_digest or (
        "kubeadm" in target and status.get("certificateDigest") != certificate
    )
