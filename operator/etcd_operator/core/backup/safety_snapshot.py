"""Builds the safety snapshot, which is the EtcdBackup of the data that a restore is about to replace."""

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.key_restore import AnyRestore
from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL, RestoreSource
from etcd_operator.core.backup.encryption import IdentitySecret
from etcd_operator.core.kube.names import RESTORE_SOURCE, Manifest


def snapshot_recipients(
    of_schedule: tuple[str, ...], source: RestoreSource, identity: IdentitySecret | None
) -> tuple[str, ...]:
    """Return the public keys to encrypt for. The result is empty if nothing indicates encryption.

    The schedule's keys take precedence, because the source backup may use a retired key or another cluster's key.
    """
    return of_schedule or source.recipients or (identity.recipients if identity else ())


def build_safety_snapshot(
    name: str, restore: AnyRestore, source: RestoreSource, recipients: tuple[str, ...]
) -> Manifest:
    """Build an EtcdBackup in the same store as the source.

    It has no owner and never expires, because only the user knows when that data is no longer needed.
    """
    store = source.location.store.model_dump(by_alias=True, exclude_none=True, mode="json")
    spec: Manifest = {"clusterRef": {"name": restore.spec.cluster_ref.name}, "store": store}
    annotations = {}
    if recipients:
        spec["encryption"] = {"recipients": list(recipients)}
    elif restore.spec.from_.store and source.location.name:
        annotations[RESTORE_SOURCE] = source.location.name
    return {
        "apiVersion": API_VERSION,
        "kind": "EtcdBackup",
        "metadata": {
            "name": name,
            "namespace": restore.metadata.namespace,
            "labels": {SAFETY_SNAPSHOT_LABEL: restore.metadata.name},
            "annotations": annotations,
        },
        "spec": spec,
    }
