"""Builds the pod that previews or writes the keys of an EtcdKeyRestore."""

from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from pydantic import TypeAdapter

from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.restore import RestoreSource
from etcd_operator.core.backup.etcd_access import EtcdAccess
from etcd_operator.core.backup.key_restore_request import preview_pod_name, selection_of, writer_pod_name
from etcd_operator.core.backup.keyspace_container import keyspace_container
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.replay_pod import replay_stages
from etcd_operator.core.backup.restorable import lifetime_of
from etcd_operator.core.backup.store_access import StoreAccess, with_identity, with_revision
from etcd_operator.core.backup.store_pod import STORE_CONTAINER, StoreRun, StoreTask
from etcd_operator.core.helper.progress import Stage
from etcd_operator.core.keyrestore.protocol import ConfirmedPreview, KeyRestoreTask
from etcd_operator.core.keyrestore.transactions import TransactionLimits
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import CLIENT_PORT, Manifest, proxy_selector, selector_labels
from etcd_operator.core.kube.network_policy import allow_dns, allow_object_store, allow_to, pods

SUBCOMMAND = "restore-keys"
PREVIEW_ACTIVITY = "Comparing the backup with the current keys"
_DOWNLOAD_STAGE = Stage(STORE_CONTAINER, "Downloading the backup", "Downloading")
_READ_STAGES = (
    Stage(STORE_CONTAINER, "Reading the backup", "Reading"),
    Stage(STORE_CONTAINER, "Reading the current keys", "Comparing"),
)
_LEASE_STAGE = Stage(STORE_CONTAINER, "Waiting for kube-controller-manager to exit", "Stopping")
_WRITE_STAGE = Stage(STORE_CONTAINER, "Writing the keys", "Writing")


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyRestorePod(StoreTask):
    """`identity` names the Secret with the private keys, if any. `revision` is that of the `BackupLocation`."""

    etcd: EtcdAccess
    restore: KeyRestoreTask
    identity: str | None
    revision: int | None
    arguments: tuple[str, ...] = (SUBCOMMAND,)

    @property
    def id(self) -> str:
        source = [self.backup, self.revision]
        return digest({"source": source, "restore": self._restore_json, "identity": self.identity})

    @property
    def _restore_json(self) -> str:
        return TypeAdapter(KeyRestoreTask).dump_json(self.restore).decode()

    def build_containers(self, access: StoreAccess, image: str) -> tuple[StoreAccess, list[Manifest]]:
        access = self.etcd.add_to(with_revision(access, self.revision))
        access = with_identity(access, self.identity) if self.identity else access
        access, container = keyspace_container(access, image, SUBCOMMAND, self._restore_json)
        return access, [container]

    def egress_rules(self) -> list[Manifest]:
        assert self.network is not None
        if not self.etcd.is_managed:
            return []
        name = self.etcd.managed_name
        etcd = [allow_to(pods(labels(name)), CLIENT_PORT) for labels in (selector_labels, proxy_selector)]
        return [*etcd, *allow_dns(), *([] if self.store.volume else [allow_object_store(self.network)])]


def expiry_of(restore: EtcdKeyRestore) -> datetime:
    """Return the time after which the writing must not start."""
    assert restore.metadata.creation_timestamp is not None
    return (
        restore.metadata.creation_timestamp
        + lifetime_of(restore.spec.expires_after, restore.status.source).as_timedelta()
    )


def build_run(restore: EtcdKeyRestore, cluster: ProtectedEtcd, source: RestoreSource) -> StoreRun:
    """Describe the pod. It writes only once the status has recorded the phase Restoring."""
    spec, preview = restore.spec, restore.status.preview
    etcd = cluster.access
    confirmed = None
    if preview and restore.status.phase == "Restoring":
        confirmed = ConfirmedPreview(
            id=preview.id,
            revision=preview.revision,
            expires_at=expiry_of(restore),
            needs_lease=preview.controllers == "Elected",
        )
    task = KeyRestoreTask(
        uid=restore.metadata.uid,
        address=etcd.client,
        certificate=etcd.certificate,
        password=etcd.password,
        cluster_id=restore.status.cluster_id or "",
        lineage=tuple(sorted(cluster_lineage(cluster))),
        sha256=source.sha256 or "",
        selection=selection_of(restore),
        is_before_deletion=restore.status.deleted_at is not None,
        replaces=spec.mode == "Replace",
        known_prefixes=cluster.key_prefixes if spec.mode == "Replace" else (),
        quota_bytes=cluster.quota.bytes,
        limits=_transaction_limits(cluster.managed.spec.options.extra if cluster.managed else {}),
        confirmed=confirmed,
    )
    download = replay_stages(STORE_CONTAINER) if source.location.revision else (_DOWNLOAD_STAGE,)
    if confirmed:
        lease = (_LEASE_STAGE,) if task.selection.selects_objects else ()
        stages = (*download, *_READ_STAGES, *lease, _WRITE_STAGE)
    else:  # The user sees a preview as one activity.
        stages = tuple(replace(stage, activity=PREVIEW_ACTIVITY) for stage in (*download, *_READ_STAGES))
    pod = KeyRestorePod(
        name=writer_pod_name(restore) if confirmed else preview_pod_name(restore),
        store=source.location.store,
        backup=source.location.stored_name,
        settings=cluster.helpers,
        network=cluster.network,
        deadline_seconds=int(lifetime_of(spec.expires_after, source).total_seconds()),
        stages=stages,
        revision=source.location.revision,
        etcd=etcd,
        restore=task,
        identity=spec.decryption.identity_ref.name if spec.decryption else None,
    )
    return StoreRun(owner=restore, task=pod)


def _transaction_limits(extra: dict[str, Any]) -> TransactionLimits:
    """More operations than the default would only make the response larger than the client accepts."""
    defaults = TransactionLimits()
    operations, request_bytes = extra.get("max-txn-ops"), extra.get("max-request-bytes")
    return TransactionLimits(
        max_operations=min(operations, defaults.max_operations)
        if isinstance(operations, int)
        else defaults.max_operations,
        max_request_bytes=request_bytes if isinstance(request_bytes, int) else defaults.max_request_bytes,
    )
