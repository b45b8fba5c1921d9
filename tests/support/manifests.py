"""Accessors for the plain manifests that the fake API servers store and that steps contain."""

from collections.abc import Mapping

from etcd_operator.api.units import Quantity
from etcd_operator.controllers.cluster.state.applied import volume_sizes
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Claim, KubeObject, Secret


def annotations(manifest: Manifest | None) -> Mapping[str, str]:
    return KubeObject(manifest or {}).annotations


def is_terminating(manifest: Manifest | None) -> bool:
    return KubeObject(manifest or {}).is_terminating


def is_ready(manifest: Manifest | None) -> bool:
    return KubeObject(manifest or {}).is_ready


def secret_data(manifest: Manifest | None) -> dict[str, bytes]:
    return Secret(manifest or {}).data


def owner_uids(manifest: Manifest) -> list[str]:
    """Return the UIDs of the EtcdClusters that own the object."""
    return [owner["uid"] for owner in KubeObject(manifest).owners if owner.get("kind") == "EtcdCluster"]


def claim_requested_size(claim: Manifest) -> Quantity | None:
    return volume_sizes.claim_requested_size(Claim(claim))
