"""Builds the safety snapshot, which is the EtcdBackup of the data that a restore is about to replace."""

from collections.abc import Iterable

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.key_restore import AnyRestore
from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL, RestoreSource
from etcd_operator.api.schedule import EtcdBackupScheduleSpec
from etcd_operator.api.store import Store
from etcd_operator.core.backup.encryption import IdentitySecret, describe_invalid_recipient
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.kube.names import RESTORE_SOURCE, Manifest


def schedule_recipients(schedules: Iterable[EtcdBackupScheduleSpec]) -> tuple[str, ...]:
    """Return the public keys of the first schedule with valid encryption, or () if none has it."""
    return next((spec.recipients for spec in schedules if spec.recipients and not _has_invalid_recipient(spec)), ())


def rollback_store(schedules: Iterable[EtcdBackupScheduleSpec], source: Store) -> Store:
    """Prefer a store that a schedule writes to. The source's may be gone by now, such as the claim of an upload."""
    # With an invalid recipient, nothing could be encrypted as that store requires.
    active = [spec for spec in schedules if not spec.suspend and not _has_invalid_recipient(spec)]
    if not active or any(store_identity(spec.store) == store_identity(source) for spec in active):
        return source
    return max(active, key=lambda spec: spec.continuous.enabled).store


def _has_invalid_recipient(schedule: EtcdBackupScheduleSpec) -> bool:
    return bool(schedule.recipients and describe_invalid_recipient(schedule.recipients))


def snapshot_recipients(
    of_schedule: tuple[str, ...], source: RestoreSource, identity: IdentitySecret | None
) -> tuple[str, ...]:
    """Return the public keys to encrypt for. The result is empty if nothing indicates encryption.

    The schedule's keys take precedence, because the source backup may use a retired key or another cluster's key.
    """
    return of_schedule or source.recipients or (identity.recipients if identity else ())


def build_safety_snapshot(
    name: str, restore: AnyRestore, source: RestoreSource, recipients: tuple[str, ...], store: Store | None = None
) -> Manifest:
    """Build an EtcdBackup, by default in the same store as the source.

    It has no owner and never expires, because only the user knows when that data is no longer needed.
    """
    store_fields = (store or source.location.store).model_dump(by_alias=True, exclude_none=True, mode="json")
    spec: Manifest = {"clusterRef": {"name": restore.spec.cluster_ref.name}, "store": store_fields}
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
