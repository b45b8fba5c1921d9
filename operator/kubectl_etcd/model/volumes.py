"""Plans the handover and the deletion of leftover PersistentVolumes. See `core.kube.retained_volumes`."""

from collections.abc import Mapping, Sequence
from datetime import datetime

from rich.console import RenderableType

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.kube.names import CLAIM_UID, CLUSTER_ID, Manifest, object_labels
from etcd_operator.core.kube.retained_volumes import (
    LeftoverState,
    PersistentVolume,
    describe_age,
    find_waiting,
    record_of,
)
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Claim, KubeObject
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.formats import duration, table

Leftover = tuple[PersistentVolume, LeftoverState]

#: The fields in which a claim must match its volume.
_MATCHING_FIELDS = ("accessModes", "volumeMode", "volumeAttributesClassName")


def offers_volumes(cluster: EtcdCluster) -> bool:
    """Whether the status names waiting volumes. Its reader may have no permission to list them."""
    return f"etcd adopt-volumes {cluster.metadata.name} " in (cluster.status.message or "")


def find_named(leftovers: Sequence[PersistentVolume], name: str) -> PersistentVolume:
    """Raises `CommandError` unless a leftover has this name."""
    for volume in leftovers:
        if volume.name == name:
            return volume
    raise CommandError(
        f"{name} is no leftover volume of the selected clusters. List all with 'kubectl etcd volumes -A'."
    )


def check_handover(
    name: str, volumes: Mapping[str, PersistentVolume], claims: Mapping[str, Claim], config_map: KubeObject | None
) -> None:
    """Raise `CommandError` unless the cluster can start on the volumes. Both mappings are by the claim's name."""
    if taken := sorted(key for key in volumes.keys() & claims.keys() if claims[key].volume_name != volumes[key].name):
        raise CommandError(
            f"Nothing was changed, because these PVCs have other volumes: {', '.join(taken)}. To give up their data, "
            f"delete them and EtcdCluster {name}. Then run the command again."
        )
    if config_map and CLUSTER_ID not in config_map.annotations:
        raise CommandError(
            f"Nothing was changed, because EtcdCluster {name} has begun to bootstrap. Delete it, and run the command "
            "again."
        )
    if config_map and config_map.annotations[CLUSTER_ID] not in {volume.cluster_id for volume in volumes.values()}:
        raise CommandError(
            f"Nothing was changed, because EtcdCluster {name} has other data. Delete it, and run the command again."
        )


def describe_handover(
    volumes: Mapping[str, PersistentVolume], leftovers: Sequence[PersistentVolume], namespace_id: str
) -> list[str]:
    effects = [
        f"PVC {name} will be bound to PersistentVolume {volume.name}." for name, volume in sorted(volumes.items())
    ]
    effects.append(describe_age(volumes.values()))
    waiting = {volume.name for volume in find_waiting(leftovers).values()}
    if any(volume.name not in waiting for volume in volumes.values()):
        effects.append("They are superseded: the cluster has run without them, and they lack those writes.")
    if any(volume.namespace_id != namespace_id for volume in volumes.values()):
        effects.append(
            "They are from an earlier namespace with this name. Everyone who can create pods in the present one can "
            "then read them, so check that it has the same owner."
        )
    return [effect for effect in effects if effect]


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


def as_item(leftover: Leftover) -> Manifest:
    volume, state = leftover
    namespace, cluster = volume.cluster
    return {
        "name": volume.name,
        "namespace": namespace,
        "cluster": cluster,
        "claim": volume.claim_ref["name"],
        "size": volume.spec["capacity"]["storage"],
        "state": state.value,
        "releasedAt": timestamp(volume.released_at),
    }


def leftovers_view(leftovers: Sequence[Leftover], now: datetime) -> RenderableType:
    columns = ("namespace", "cluster", "name", "claim", "size", "state")
    rows = []
    for leftover in leftovers:
        item, (volume, _) = as_item(leftover), leftover
        rows.append([*(item[column] for column in columns), duration(now - (volume.released_at or now))])
    return table([*map(str.upper, columns), "AGE"], rows)
