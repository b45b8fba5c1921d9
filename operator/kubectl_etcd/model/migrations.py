"""Builds the objects of a migration, and decides when the `migrate` commands stop waiting."""

import base64
from collections.abc import Mapping
from typing import Literal

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.migration import CANCELABLE_PHASES, COMMITTED_PHASES, MIGRATION_LABEL, EtcdMigration
from etcd_operator.core.kube.names import MANAGED_BY_LABEL, PLUGIN_MANAGER, Manifest
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import sentences
from kubectl_etcd.model.arguments import SourceOptions
from kubectl_etcd.model.progress import WAITING_FOR_OPERATOR, OperationError, Progress

SecretRole = Literal["source-tls", "source-password", "kubeconfig"]


def secret_name(migration: str, role: SecretRole) -> str:
    return f"{migration}-{role}"


def secret_labels(migration: str) -> dict[str, str]:
    return {MANAGED_BY_LABEL: PLUGIN_MANAGER, MIGRATION_LABEL: migration}


def secret_manifest(migration: str, role: SecretRole, data: Mapping[str, bytes]) -> Manifest:
    """Return a Secret for the migration. It has no owner reference, because it must outlive the EtcdMigration.

    The ApiServerBinding still needs the kubeconfig after the migration. The operator needs the source's credentials to
    lift the fence while the EtcdMigration is being deleted, but a foreground deletion would remove owned Secrets first.
    """
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": secret_name(migration, role), "labels": secret_labels(migration)},
        "type": "kubernetes.io/basic-auth" if role == "source-password" else "Opaque",
        "data": {key: base64.b64encode(value).decode() for key, value in data.items()},
    }


def migration_manifest(name: str, target: str, source: SourceOptions, fence_timeout: str | None) -> Manifest:
    spec: Manifest = {"source": {"endpoints": list(source.endpoints)}, "clusterRef": {"name": target}}
    if source.unmanaged_etcd:
        spec["source"] = {"unmanagedEtcdRef": {"name": source.unmanaged_etcd}}
    if source.tls_secret or source.cacert:
        spec["source"]["tlsRef"] = {"name": source.tls_secret or secret_name(name, "source-tls")}
    if source.password_secret or source.user:
        spec["source"]["passwordRef"] = {"name": source.password_secret or secret_name(name, "source-password")}
    if source.kubeadm_kubeconfig:
        spec["kubeadm"] = {"kubeconfigRef": {"name": secret_name(name, "kubeconfig")}}
    if fence_timeout:
        spec["fenceTimeout"] = fence_timeout
    return {"apiVersion": API_VERSION, "kind": "EtcdMigration", "metadata": {"name": name}, "spec": spec}


def is_current(migration: EtcdMigration) -> bool:
    """Whether the operator has processed the current spec."""
    return migration.status.observed_generation == migration.metadata.generation


def is_cutover_requested(migration: EtcdMigration) -> bool:
    """Whether a cutover is running, has completed, or will start without another request."""
    return migration.spec.confirm is not None and migration.spec.confirm == migration.status.cutover_id


def _describe(migration: EtcdMigration) -> str:
    return f"{migration.status.phase}: {migration.status.message}"


def preflight_progress(migration: EtcdMigration) -> Progress:
    """Wait for the preflight checks to end.

    Keep waiting if the only blocker is that the target is not ready, because the target is often still being created.
    """
    phase = migration.status.phase
    reasons = {blocker.reason for blocker in migration.status.blockers}
    if phase in (None, "Checking") or (phase == "Blocked" and reasons == {MigrationReason.TARGET_NOT_READY}):
        return Progress(_describe(migration))
    return Progress(str(phase), done=True)


def check_not_blocked(migration: EtcdMigration) -> None:
    """Raise `OperationError` with the blockers, if the preflight check found any."""
    if migration.status.phase == "Blocked":
        causes = [finding.message for finding in migration.status.blockers] or [migration.status.message or ""]
        raise OperationError(sentences(f"EtcdMigration {migration.metadata.name} is blocked.", *causes))


def cutover_progress(before: EtcdMigration, migration: EtcdMigration) -> Progress:
    """Wait until the cutover has completed.

    `before` is the EtcdMigration from before the request. If `before` already shows a canceled cutover, that is
    not reported as a failure of this request.
    """
    status = migration.status
    is_previous = before.status.phase == "Canceled" and status.attempt == before.status.attempt
    if status.phase == "Canceled" and not is_previous:
        cause = (
            status.attempt.cancellation.message if status.attempt and status.attempt.cancellation else status.message
        )
        raise OperationError(sentences("The cutover was canceled.", cause, "To try again, run this command again."))
    if status.phase not in ("Canceling", *COMMITTED_PHASES) and not is_cutover_requested(migration):
        if migration.spec.confirm == before.status.cutover_id:
            raise OperationError(sentences("The cutover has not started, because its ID has changed.", status.message))
        raise OperationError("Someone has changed spec.confirm. Check whether a GitOps tool manages the field.")
    if status.phase == "Canceled":
        return WAITING_FOR_OPERATOR
    return Progress(_describe(migration), done=status.phase == "Completed")


def check_cancelable(migration: EtcdMigration) -> None:
    """Raise `OperationError` if the operator has already decided to let the target accept writes."""
    if migration.status.phase in COMMITTED_PHASES:
        raise OperationError(
            f"EtcdMigration {migration.metadata.name} is {migration.status.phase} and can no longer be canceled. "
            f"EtcdCluster {migration.spec.cluster_ref.name} may have writes that the source does not have. "
            "Do not lift the source's fence, which is the alarm that blocks writes to the source."
        )


def cancel_progress(migration: EtcdMigration) -> Progress:
    check_cancelable(migration)
    if is_cutover_requested(migration):
        raise OperationError("Someone has set spec.confirm again. Check whether a GitOps tool manages the field.")
    return Progress(_describe(migration), done=migration.status.phase not in (*CANCELABLE_PHASES, "Canceling"))


def retirement_progress(binding: ApiServerBinding) -> Progress:
    if binding.spec.stacked_etcd != "Retire":
        raise OperationError(
            "Another client has reset spec.stackedEtcd. Check whether a GitOps tool manages the field."
        )
    if binding.status.stacked_etcd == "Retired":
        return Progress("The stacked etcd is retired. Its data directory remains on each node.", done=True)
    return Progress(f"{binding.status.phase}: {binding.status.message}")
