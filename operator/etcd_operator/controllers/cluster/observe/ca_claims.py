"""Reads the CA claims of the EtcdClusters in other namespaces. See `operations.tls.ca_claims`."""

from collections.abc import Iterator, Sequence

import structlog

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.tls import CAClaim
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, KubeError
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.controllers.cluster.operations.tls.ca_claims import competes
from etcd_operator.controllers.cluster.state.observation import RivalClaim
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject

log = structlog.get_logger(__name__)


async def list_rival_claims(
    kube: Kube, watch_namespaces: Sequence[str], cluster: EtcdCluster
) -> tuple[RivalClaim, ...] | None:
    """Return the claims that compete with the cluster's undecided ones, or None if it has none or the list failed.

    The list is always live. The watch cache could lack a claim that another shard has just published.
    """
    open_states = ("Requested", "Refused") if cluster.spec.tls.shared_with_namespaces else ("Requested",)
    undecided = [claim for claim in cluster.status.ca_claims or () if claim.state in open_states]
    if not undecided:
        return None

    def is_rival(raw: Manifest) -> bool:
        return any(competes(claim, rival.claim) for rival in _claims_of(raw, cluster) for claim in undecided)

    clusters: list[Manifest] = []
    omitted: set[str] = set()
    for namespace in watch_namespaces or (None,):
        try:
            clusters += await kube.list(OWN_KINDS["EtcdCluster"], namespace, keep=is_rival, omitted_namespaces=omitted)
        except KubeError as error:
            if isinstance(error, Forbidden) and namespace is not None:
                continue  # The Role in a watched namespace is deleted with the namespace.
            log.warning("ca_claims.list_failed", error=str(error))
            return None
    if omitted:
        log.warning("ca_claims.list_incomplete", namespaces=sorted(omitted))
        return None
    return tuple(rival for raw in clusters for rival in _claims_of(raw, cluster))


def _claims_of(raw: Manifest, cluster: EtcdCluster) -> Iterator[RivalClaim]:
    """Yield the claims of a raw EtcdCluster, unless it is in the namespace of `cluster`."""
    other, namespace = KubeObject(raw), cluster.metadata.namespace
    if other.namespace == namespace:
        return
    for claim in other.status.get("caClaims") or ():
        yield RivalClaim(
            claim=CAClaim.model_validate(claim),
            namespace=other.namespace,
            created_at=other.created_at,
            has_agreed=namespace in ((other.spec.get("tls") or {}).get("sharedWithNamespaces") or ()),
        )
