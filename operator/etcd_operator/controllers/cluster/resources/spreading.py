"""Spreads member pods and proxy pods across nodes and zones."""

from collections.abc import Mapping

from etcd_operator.core.kube.names import Manifest


def spread_affinity(selector: Mapping[str, str]) -> Manifest:
    """Build an affinity that prefers separate nodes, and then separate zones, for the selected pods.

    It is only a preference, so that a cluster also runs on too few nodes. The status reports members that share a node.
    Topology spread constraints do not work here. The scheduler ignores all of them on a node that lacks any of their
    labels, so without zones it does not spread across nodes either (observed).
    """
    terms = [_weighted_term(selector, "kubernetes.io/hostname", weight=100)]
    terms += [_weighted_term(selector, "topology.kubernetes.io/zone", weight=50)]
    return {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}}


def _weighted_term(selector: Mapping[str, str], topology_key: str, *, weight: int) -> Manifest:
    term = {"topologyKey": topology_key, "labelSelector": {"matchLabels": dict(selector)}}
    return {"weight": weight, "podAffinityTerm": term}
