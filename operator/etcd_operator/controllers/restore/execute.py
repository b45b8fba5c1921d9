"""Executes the steps of an EtcdRestore, guarding against concurrent edits."""

import contextlib

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION, RestoreRequest
from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL, RestoreSource
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict, NotFound
from etcd_operator.clients.kube.resources import ETCDCLUSTERS
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.restorable import damaged_backup_status
from etcd_operator.core.kube.conditions import as_json, status_manifest
from etcd_operator.core.kube.names import CREATED_BY_RESTORE, GROUP, RESTORE_SOURCE, Manifest


async def set_request(kube: Kube, observed: Observation, request: RestoreRequest | None) -> None:
    """Annotate the EtcdCluster with the request, or withdraw the request if it is None.

    Raises `Conflict` if the EtcdCluster changed since it was read. Another restore may have been requested, or the
    members may have begun to switch to the restored data.
    """
    assert observed.cluster is not None
    metadata = observed.cluster.metadata
    value = request.model_dump_json(by_alias=True, exclude_none=True) if request else None
    patch = {"resourceVersion": metadata.resource_version, "annotations": {RESTORE_ANNOTATION: value}}
    await kube.patch(ETCDCLUSTERS, metadata.namespace, metadata.name, {"metadata": patch}, kind="merge")


async def mark_backup_damaged(kube: Kube, observed: Observation, backup: Manifest) -> None:
    """Mark an EtcdBackup as damaged, so that schedules do not count it as good and restores do not use it."""
    new_status = damaged_backup_status(EtcdBackup.model_validate(backup), observed.damage, observed.at)
    with contextlib.suppress(NotFound):
        await kube.apply_status(status_manifest(backup, as_json(new_status)))


async def create_if_missing(kube: Kube, manifest: Manifest) -> None:
    """Create the object, unless one with its name exists."""
    try:
        await kube.create(manifest)
    except Conflict as error:
        if not error.already_exists:
            raise


def safety_snapshot(observed: Observation, name: str) -> Manifest:
    """Build the EtcdBackup that saves the pre-restore data to the same store as the source backup.

    It has no owner and never expires, because only the user knows when that data is no longer needed.
    """
    assert isinstance(observed.source, RestoreSource)
    store = observed.source.location.store.model_dump(by_alias=True, exclude_none=True, mode="json")
    spec: Manifest = {"clusterRef": {"name": observed.cluster_name}, "store": store}
    annotations = {}
    if observed.snapshot_recipients:
        spec["encryption"] = {"recipients": list(observed.snapshot_recipients)}
    elif observed.restore.spec.from_.location and observed.source.location.name:
        annotations[RESTORE_SOURCE] = observed.source.location.name
    return {
        "apiVersion": f"{GROUP}/v1alpha1",
        "kind": "EtcdBackup",
        "metadata": {
            "name": name,
            "namespace": observed.restore.metadata.namespace,
            "labels": {SAFETY_SNAPSHOT_LABEL: observed.restore.metadata.name},
            "annotations": annotations,
        },
        "spec": spec,
    }


def new_cluster(observed: Observation, source: RestoreSource) -> Manifest:
    """Build the EtcdCluster for `spec.newCluster`. It has no owner, so it outlives the EtcdRestore."""
    desired = observed.restore.spec.new_cluster
    assert desired is not None
    location = source.location.model_dump(by_alias=True, exclude_none=True, mode="json")
    bootstrap: Manifest = {"from": {"location": location}}
    if decryption := observed.restore.spec.decryption:
        bootstrap["decryption"] = as_json(decryption)
    return {
        "apiVersion": f"{GROUP}/v1alpha1",
        "kind": "EtcdCluster",
        "metadata": {
            "name": desired.name,
            "namespace": observed.restore.metadata.namespace,
            "annotations": {CREATED_BY_RESTORE: observed.restore.request_id},
        },
        "spec": {**desired.spec, "bootstrap": bootstrap},
    }
