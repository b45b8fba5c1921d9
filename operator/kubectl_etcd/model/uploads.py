"""Builds the PersistentVolumeClaim and the pod to which `restore --from-file` uploads a local snapshot file.

The claim also receives the safety snapshot, which is the backup of the current data that a restore takes first.
"""

import math
from dataclasses import dataclass

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import HelpersStatus
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.units import Quantity
from etcd_operator.core.backup.store_access import AGENT_USER
from etcd_operator.core.helper.pod import (
    AGENT_COMMAND,
    IDLE_COMMAND,
    Purpose,
    helper_container,
    helper_pod,
    with_pull_secrets,
)
from etcd_operator.core.helper.settings import apply_settings, helper_settings
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, PLUGIN_MANAGER, PURPOSE_LABEL, Manifest
from etcd_operator.core.kube.pod_security import restricted_pod
from kubectl_etcd.errors import CommandError

UPLOAD_CONTAINER = "upload"
_MOUNT_PATH = "/backups"
#: Ends the pod if the plugin is killed before it can delete the pod.
_POD_LIFETIME_SECONDS = 24 * 3600
#: Leaves room on the volume for the file system's own overhead.
_CAPACITY_FACTOR = 1.2
_GIB = 1 << 30


@dataclass(frozen=True, kw_only=True, slots=True)
class Upload:
    """A snapshot file of `size` bytes to upload. `name` is the name of both the claim and the upload pod."""

    name: str
    cluster_name: str
    size: int
    sha256: str

    @property
    def path(self) -> str:
        """The file's path on the volume.

        The path has no random part, because `EtcdRestore.request_id` is derived from it. The Helm chart's admission
        policy recognizes this format, and lets a user restore the file only into the cluster that the path names.
        """
        return f"upload-{self.cluster_name}-{self.sha256[:12]}"


def restore_source(upload: Upload, *, allow_missing_checksum: bool) -> Manifest:
    """Return spec.from of the EtcdRestore."""
    snapshot = {"path": upload.path, "sha256": upload.sha256, "allowMissingChecksum": allow_missing_checksum}
    return {"store": {"volume": {"claimName": upload.name}}, "snapshot": snapshot}


def upload_claim(
    cluster: EtcdCluster,
    upload: Upload,
    *,
    safety_snapshot: bool,
    storage_class: str | None = None,
    storage_size: Quantity | None = None,
) -> Manifest:
    """Return a claim with room for the file and the safety snapshot, which the restore stores next to the file.

    The claim has no owner reference, because the safety snapshot must outlive the EtcdRestore and the EtcdCluster.

    Args:
        storage_class: None selects the members' class. "" selects a PersistentVolume without a class.
        storage_size: None leaves room for a database that grows to its quota, and for a rollback's snapshot.

    Raises:
        CommandError: `storage_size` is too small for the file and the current database.
    """
    database_bytes = cluster.status.largest_database_bytes
    needed_bytes = upload.size + (database_bytes if safety_snapshot else 0)
    if storage_size is None:
        largest_bytes = max(database_bytes, cluster.spec.options.quota_backend_bytes.bytes)
        snapshots_bytes = largest_bytes + upload.size if safety_snapshot else 0
        storage_size = _capacity_for(upload.size + snapshots_bytes)
    elif storage_size.bytes < needed_bytes * _CAPACITY_FACTOR:
        content = "the file and the safety snapshot" if safety_snapshot else "the file"
        raise CommandError(
            f"{storage_size} is too small for {content}. Use --storage-size={_capacity_for(needed_bytes)}."
        )
    spec: Manifest = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": str(storage_size)}}}
    if storage_class is None:
        storage_class = cluster.spec.storage.storage_class_name
    if storage_class is not None:
        spec["storageClassName"] = storage_class
    extra = cluster.spec.object_metadata.of_kind("PersistentVolumeClaim")
    labels = {**extra.labels, MANAGED_BY_LABEL: PLUGIN_MANAGER, PURPOSE_LABEL: Purpose.UPLOAD.value}
    metadata = {"name": upload.name, "labels": labels, "annotations": extra.annotations}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}


def _capacity_for(content_bytes: int) -> Quantity:
    return Quantity(f"{math.ceil(content_bytes * _CAPACITY_FACTOR / _GIB)}Gi")


def is_claim_unneeded(restore: EtcdRestore) -> bool:
    """Whether the restore has finished without a safety snapshot. Its rollback then takes none either."""
    may_have_snapshot = restore.spec.safety_snapshot or restore.status.safety_snapshot is not None
    return restore.is_finished and not may_have_snapshot


def upload_pod(cluster: EtcdCluster, upload: Upload, agent: HelpersStatus) -> Manifest:
    """Return an idle pod in which `receive_command` runs.

    The pod has the same user ID and placement as the operator's restore pods, which mount the volume later.
    """
    container = helper_container(
        UPLOAD_CONTAINER,
        agent.image,
        IDLE_COMMAND,
        resources={
            "requests": {"cpu": "10m", "memory": "64Mi"},
            "limits": {"cpu": "1", "memory": "256Mi"},
        },
        volumeMounts=[{"name": "backups", "mountPath": _MOUNT_PATH}],
    )
    spec = {
        "activeDeadlineSeconds": _POD_LIFETIME_SECONDS,
        "terminationGracePeriodSeconds": 1,
        "securityContext": restricted_pod(AGENT_USER),
        "volumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": upload.name}}],
    }
    pod = helper_pod(Purpose.UPLOAD, upload.sha256, metadata={"name": upload.name}, spec=spec, containers=[container])
    pod["metadata"]["labels"][MANAGED_BY_LABEL] = PLUGIN_MANAGER
    return with_pull_secrets(apply_settings(pod, helper_settings(cluster.spec)), agent.pull_secrets)


def receive_command(upload: Upload) -> list[str]:
    """Return the command that writes its standard input to the volume. Its first output line is the result."""
    flags = [f"--size={upload.size}", f"--sha256={upload.sha256}", "--result=/dev/null"]
    return [*AGENT_COMMAND, "receive", f"{_MOUNT_PATH}/{upload.path}", *flags]
