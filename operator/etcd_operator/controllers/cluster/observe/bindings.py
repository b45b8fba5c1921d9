"""What of an EtcdCluster API servers still hold on to: an authority that is rotated, a member that is gone.

I/O, no judgement. Of ApiServerBindings it knows no more than what their status tells everybody.
"""

import re
from collections.abc import Mapping, Sequence

import structlog

from etcd_operator.clients.kube import Forbidden, Kube, KubeError
from etcd_operator.clients.kube.resources import APISERVERBINDINGS
from etcd_operator.core.kube.names import Manifest, cluster_of_binding
from etcd_operator.core.pki.digests import authority_digest, certificate_digest

log = structlog.get_logger(__name__)


async def behind(
    kube: Kube, served: Sequence[str], cluster: Manifest, *, trusted: bytes, access: Mapping[str, bytes]
) -> tuple[str, ...]:
    """The bindings of this EtcdCluster whose workloads were wired, but do not all trust these authorities yet.

    Nodes of other clusters have copies of the client Secret, `access`, and are behind until all have this one: a new
    authority would shut an older certificate out.

    served: the namespaces that the operator serves; empty: all. An API server that a person wires is not among them:
    nobody sees what it trusts. Nor is one of a namespace that may not use this etcd any more: a new authority is what
    shuts it out.
    """
    metadata, wanted = cluster["metadata"], (authority_digest(trusted), certificate_digest(access))
    bindings = ((cluster.get("spec") or {}).get("access") or {}).get("bindings") or ()
    allowed = {metadata["namespace"], *bindings}
    found: list[str] = []
    for namespace in tuple(served) or (None,):
        try:
            listed = await kube.list(APISERVERBINDINGS, namespace)
        except Forbidden:
            continue
        found += [
            f"{each['metadata']['namespace']}/{each['metadata']['name']}"
            for each in listed
            if cluster_of_binding(each) == (metadata["namespace"], metadata["name"])
            if each["metadata"]["namespace"] in allowed and _is_behind(each, *wanted)
        ]
    return tuple(sorted(found))


async def listed(kube: Kube, served: Sequence[str]) -> frozenset[str] | None:
    """The URLs by which API servers are told to reach their etcd, or still run with; `None` where that is not known."""
    found: set[str] = set()
    try:
        for namespace in tuple(served) or (None,):
            for binding in await kube.list(APISERVERBINDINGS, namespace):
                found |= _servers(binding.get("status") or {})
    except KubeError as error:
        log.info("api_servers.unknown", error=str(error))
        return None
    return frozenset(found)


def _servers(status: Manifest) -> set[str]:
    told = [each for each in status.get("arguments") or () if each.startswith("--etcd-servers=")]
    running = [each.get("etcdServers") or "" for each in status.get("instances") or ()]
    return {url for text in (*told, *running) for url in re.findall(r"https?://[^,\s]+", text)}


def _is_behind(binding: Manifest, authority: str, certificate: str) -> bool:
    status, target = binding.get("status") or {}, (binding.get("spec") or {}).get("target") or {}
    if not status.get("arguments") or "manual" in target:
        return False
    return status.get("authority") != authority or ("kubeadm" in target and status.get("certificate") != certificate)
