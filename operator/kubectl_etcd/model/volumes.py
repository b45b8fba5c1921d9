"""Plans the handover of the volumes that a deleted namespace has left. See `core.kube.retained_volumes`."""

from collections.abc import Mapping

from etcd_operator.core.kube.names import CLAIM_UID, CLUSTER_ID, Manifest, object_labels
from etcd_operator.core.kube.retained_volumes import (
    PersistentVolume,
    describe_orphan_age,
    identify_namespace,
    record_of,
)
from etcd_operator.core.kube.views import Claim, KubeObject
from kubectl_etcd.errors import CommandError

#: The fields in which a claim must match its volume.
_MATCHING_FIELDS = ("accessModes", "volumeMode", "volumeAttributesClassName")


def check_handover(
    name: str,
    namespace: str,
    orphans: Mapping[str, PersistentVolume],
    claims: Mapping[str, Claim],
    config_map: KubeObject | None,
) -> None:
    """Raise `CommandError` unless the cluster can start on the volumes. Both mappings are by the claim's name."""
    if not orphans:
        raise CommandError(f"No deleted namespace named {namespace} has left PersistentVolumes of EtcdCluster {name}.")
    if taken := sorted(key for key, claim in claims.items() if claim.volume_name != orphans[key].name):
        raise CommandError(
            f"Nothing was changed, because these PVCs have other volumes: {', '.join(taken)}. To give up their data, "
            f"delete them and EtcdCluster {name}. Then run the command again."
        )
    if config_map and CLUSTER_ID not in config_map.annotations:
        raise CommandError(
            f"Nothing was changed, because EtcdCluster {name} has begun to bootstrap. Delete it, and run the command "
            "again."
        )


def describe_handover(orphans: Mapping[str, PersistentVolume], namespace: KubeObject) -> list[str]:
    created_at = next(iter(orphans.values())).namespace_id.partition("/")[0]
    return [
        *(f"PVC {name} will be bound to PersistentVolume {volume.name}." for name, volume in sorted(orphans.items())),
        f"The volumes are from an earlier namespace with this name, which was created at {created_at}.",
        describe_orphan_age(identify_namespace(namespace)),
        "Everyone who can create pods in the namespace can then read them. Check that it has the same owner.",
    ]


def claim_for(volume: PersistentVolume, cluster: str) -> Manifest:
    """Build the claim from which the EtcdCluster adopts the volume's data."""
    metadata = {
        "name": volume.claim_ref["name"],
        "namespace": volume.claim_ref["namespace"],
        "labels": object_labels(cluster),
        "annotations": {key: value for key, value in record_of(volume).items() if value is not None},
    }
    spec = {
        **{field: volume.spec[field] for field in _MATCHING_FIELDS if field in volume.spec},
        "storageClassName": volume.spec.get("storageClassName", ""),
        "volumeName": volume.name,
        "resources": {"requests": {"storage": volume.spec["capacity"]["storage"]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}


def record_patch(volume: PersistentVolume, claim: Claim) -> Manifest:
    """Return the patch that updates the record of an imported claim. The volume is no copy, so its timeline goes on."""
    return {"metadata": {"uid": claim.uid, "annotations": record_of(volume) | {CLAIM_UID: None}}}


def binding_patch(volume: PersistentVolume, claim: Claim) -> Manifest:
    """Return the patch that binds the volume. With the claim's UID, it is never available to any other claim."""
    return {
        "metadata": {"resourceVersion": volume.metadata["resourceVersion"]},
        "spec": {"claimRef": {"uid": claim.uid, "resourceVersion": None}},
    }
