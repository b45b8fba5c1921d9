"""`kubectl etcd restore --from-file`.

The file is streamed with `kubectl exec` to a temporary pod, where the operator's agent program writes it to a new
PersistentVolumeClaim. The EtcdRestore is created only after the agent has confirmed the file's digest. If anything
fails before that, the claim is deleted.
"""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL, EtcdRestore
from etcd_operator.api.units import Quantity
from etcd_operator.core.helper.protocol import Failed, parse_result
from etcd_operator.core.helper.settings import rejection_advice
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster.controllers import controller_warnings
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands import changes
from kubectl_etcd.commands.backups import request_manifest
from kubectl_etcd.commands.restore import check_no_unfinished_restore, get_restorable_cluster
from kubectl_etcd.commands.temporary import create_temporary, delete_temporary, fit_to_namespace, wait_until_started
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import check_snapshot
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.arguments import ChangeOptions
from kubectl_etcd.model.backups import expiry_fields, generated_name
from kubectl_etcd.model.uploads import (
    UPLOAD_CONTAINER,
    Upload,
    is_claim_unneeded,
    receive_command,
    restore_source,
    upload_claim,
    upload_pod,
)

_BLOCK_BYTES = 256 << 10
_CLAIM_ADVICE = (
    "To change the PVC, pass --storage-class or --storage-size, or set spec.objectMetadata of the EtcdCluster."
)
_POD_ADVICE = "To change the pod, set spec.helpers of the EtcdCluster."


def restore_file(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    path: Path,
    sha256: str | None,
    allow_missing_checksum: bool,
    restore_name: str | None,
    expires_after: str | None,
    safety_snapshot: bool,
    identity_secret: str | None,
    storage_class: str | None,
    storage_size: Quantity | None,
) -> None:
    cluster = get_restorable_cluster(kubectl, name)
    if cluster.status.helpers is None:
        raise CommandError(
            f"EtcdCluster {name} has no status.helpers, which names the image of the upload pod. "
            "Check that the operator is running and has the version of this plugin."
        )
    check_no_unfinished_restore(kubectl, name)
    size, digest = check_snapshot(path, sha256=sha256, allow_missing_checksum=allow_missing_checksum)
    restore_name = restore_name or generated_name(name, datetime.now(UTC))
    upload = Upload(name=f"{restore_name}-upload-{secrets.token_hex(3)}", cluster_name=name, size=size, sha256=digest)
    source = restore_source(upload, allow_missing_checksum=allow_missing_checksum)
    spec: Manifest = {"from": source, "safetySnapshot": safety_snapshot, **expiry_fields(expires_after)}
    if identity_secret:
        spec["decryption"] = {"identityRef": {"name": identity_secret}}
    manifest = request_manifest("EtcdRestore", restore_name, cluster, spec)
    # Validate the EtcdRestore with a dry run, so that an invalid request fails before the upload.
    result = changes.create(kubectl, manifest, dry_run=True)
    claim = upload_claim(
        cluster, upload, safety_snapshot=safety_snapshot, storage_class=storage_class, storage_size=storage_size
    )
    pod = upload_pod(cluster, upload, cluster.status.helpers)
    _check_admission(kubectl, claim, _CLAIM_ADVICE)
    _check_admission(kubectl, pod, rejection_advice("the EtcdCluster"))
    effects = consequences.of_file_restore(
        path, upload, safety_snapshot=safety_snapshot, allow_missing_checksum=allow_missing_checksum
    )
    changes.confirm(kubectl, cluster, [*effects, *controller_warnings(kubectl, cluster)], options)
    if options.dry_run:
        changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=progress.restore_progress)
        return

    with ExitStack() as claim_cleanup:
        terminal.note(f"Creating the PVC and the Pod {upload.name} for the upload.")
        create_temporary(claim_cleanup, kubectl, claim)
        with ExitStack() as pod_cleanup:
            create_temporary(pod_cleanup, kubectl, pod)
            advice = sentences(_CLAIM_ADVICE, _POD_ADVICE)
            wait_until_started(kubectl, upload.name, UPLOAD_CONTAINER, outcome="No restore was started", advice=advice)
            _send(kubectl, path, upload)
        _check_unchanged(kubectl, cluster)
        # Keep the PVC from here on. Even a create request that times out may have created the EtcdRestore.
        claim_cleanup.pop_all()
    _restore(kubectl, manifest, upload, options, namespace=cluster.metadata.namespace)


def _check_admission(kubectl: Kubectl, manifest: Manifest, advice: str) -> None:
    """Raise `CommandError` if a dry run shows that a permission, a quota or a policy would reject the object."""
    try:
        changes.create(kubectl, fit_to_namespace(kubectl, manifest), dry_run=True)
    except KubectlError as error:
        summary = f"No restore was started, because the upload's {manifest['kind']} cannot be created."
        raise CommandError(sentences(summary, str(error), advice)) from None


def _send(kubectl: Kubectl, path: Path, upload: Upload) -> None:
    """Stream the file to the upload pod. Raises `CommandError` unless the agent confirms the file.

    kubectl's exit code is ignored, because it can be 0 after a lost connection.
    """
    command = ["exec", upload.name, f"--container={UPLOAD_CONTAINER}", "--stdin", "--", *receive_command(upload)]
    with path.open("rb") as file, terminal.progress_bar() as update:

        def blocks() -> Iterator[bytes]:
            for block in iter(partial(file.read, _BLOCK_BYTES), b""):
                yield block
                update(file.tell(), upload.size)

        output, failure = kubectl.stream(*command, blocks=blocks())
    result = parse_result(output.partition("\n")[0])
    if result is None or isinstance(result, Failed):
        cause = result.message if result else str(failure)
        raise CommandError(f"No restore was started, because the upload failed. {cause}")
    terminal.note(f"Uploaded {path} ({Quantity.from_bytes(upload.size)}). The copy has the same SHA-256 digest.")


def _check_unchanged(kubectl: Kubectl, cluster: EtcdCluster) -> None:
    """Check again that the same cluster can still be restored, because an upload can take hours."""
    name = cluster.metadata.name
    if get_restorable_cluster(kubectl, name).metadata.uid != cluster.metadata.uid:
        raise CommandError(
            f"No restore was started, because {name} now refers to another EtcdCluster. "
            "Check the current context and namespace, then run the command again."
        )
    check_no_unfinished_restore(kubectl, name)


def _restore(kubectl: Kubectl, manifest: Manifest, upload: Upload, options: ChangeOptions, *, namespace: str) -> None:
    """Create the EtcdRestore. Delete the PVC if it is known to be unneeded, and otherwise say how to delete it."""
    name = manifest["metadata"]["name"]
    last_seen: EtcdRestore | None = None

    def check(restore: EtcdRestore) -> progress.Progress:
        nonlocal last_seen
        last_seen = restore
        return progress.restore_progress(restore)

    try:
        result = changes.create(kubectl, manifest, dry_run=False)
        changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=check)
    finally:
        if last_seen and is_claim_unneeded(last_seen):
            terminal.note(f"Deleting PVC {upload.name}, which holds no safety snapshot.")
            delete_temporary(kubectl, "PersistentVolumeClaim", upload.name)
        else:
            scope = kubectl.scope(namespace)
            terminal.note(f"PVC {upload.name} keeps the uploaded file and any safety snapshot.")
            terminal.note(f"When EtcdRestore {name} has finished and you need neither, run:")
            if manifest["spec"]["safetySnapshot"]:
                terminal.note(f"  kubectl delete etcdbackups -l {SAFETY_SNAPSHOT_LABEL}={name} {scope}")
            terminal.note(f"  kubectl delete pvc {upload.name} {scope}")
