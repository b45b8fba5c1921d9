"""Decides when a command stops waiting. The functions raise `OperationError` if the operation has failed.

A restart or a CA rotation is requested with an annotation, which does not change metadata.generation. A Ready status
can therefore be older than the request, so these operations also wait for restarted pods or new certificates.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.source import Source
from etcd_operator.core.kube.conditions import find_condition
from etcd_operator.core.kube.names import DEFRAGMENT, TEMPLATE_HASH
from etcd_operator.core.kube.views import Pod
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import Side
from kubectl_etcd.model.members import names_of
from kubectl_etcd.model.volumes import offers_volumes


class OperationError(CommandError):
    """The operator has rejected or abandoned the request."""


@dataclass(frozen=True, slots=True)
class Progress:
    message: str
    done: bool = False


WAITING_FOR_OPERATOR = Progress("Waiting for the operator to process the request.")
OPERATOR_IS_SILENT = Progress(
    "The operator has not acted on the request yet. Use kubectl etcd status to check that it is running."
)


def _describe(resource: EtcdCluster | EtcdBackup | EtcdRestore) -> str:
    return f"{resource.status.phase}: {resource.status.message}"


def _progressing_message(cluster: EtcdCluster, reason: Reason) -> str | None:
    """Return the message of the Progressing condition if it has this reason."""
    condition = find_condition(cluster.status.conditions, "Progressing")
    return condition.message if condition and condition.reason == reason else None


def until_ready(cluster: EtcdCluster, *, has_taken_effect: bool = True) -> Progress:
    if not cluster.status.is_settled:
        return Progress(_describe(cluster))
    if has_taken_effect and _progressing_message(cluster, Reason.RECONCILED) is not None:
        return Progress(_describe(cluster), done=True)
    return WAITING_FOR_OPERATOR


def replacement_progress(cluster: EtcdCluster, *, has_old_claim: bool) -> Progress:
    if has_old_claim and (refusal := _progressing_message(cluster, Reason.VOLUME_CHANGE_BLOCKED)):
        raise OperationError(f"{refusal} The request expires after 10 minutes.")
    # A Ready status from before the request names no replacement either, so the PVC must be gone too.
    return until_ready(cluster, has_taken_effect=not has_old_claim and cluster.status.volume_replacement is None)


def pause_progress(cluster: EtcdCluster) -> Progress:
    if not cluster.spec.paused:
        raise OperationError("Another client has reset spec.paused. Check whether a GitOps tool manages the field.")
    return Progress("The operator has stopped changing the cluster.", done=True)


def hibernation_progress(cluster: EtcdCluster) -> Progress:
    if not cluster.spec.hibernation.enabled:
        raise OperationError(
            "Another client has reset spec.hibernation. Check whether a GitOps tool manages the field."
        )
    if refusal := _progressing_message(cluster, Reason.HIBERNATION_BLOCKED):
        raise OperationError(f"{refusal} The request remains active. To withdraw it, use kubectl etcd resume.")
    return Progress(_describe(cluster), done=cluster.status.phase == "Hibernated")


def resume_progress(cluster: EtcdCluster) -> Progress:
    """Do not wait for a repair. A user often resumes a cluster in order to request one."""
    if cluster.status.phase == "QuorumLost":
        raise OperationError(f"The cluster was resumed, but does not accept writes. {_describe(cluster)}")
    return Progress(_describe(cluster), done=True) if cluster.status.phase == "Degraded" else until_ready(cluster)


def restart_progress(
    before: EtcdCluster, old_pods: Sequence[Pod], cluster: EtcdCluster, pods: Sequence[Pod]
) -> Progress:
    # Users also request a restart to retry a rollout that the operator reverted. A RestartReverted condition that
    # existed before this request is therefore not a failure of this request.
    reverted = _progressing_message(cluster, Reason.RESTART_REVERTED)
    previous = find_condition(before.status.conditions, "Progressing")
    if reverted and previous not in cluster.status.conditions:
        raise OperationError(reverted)
    old_hashes = {pod.annotations.get(TEMPLATE_HASH) for pod in old_pods}
    restarted = [pod for pod in pods if pod.is_ready and pod.annotations.get(TEMPLATE_HASH) not in old_hashes]
    return until_ready(cluster, has_taken_effect=len(restarted) == cluster.spec.members)


def version_progress(version: str, cluster: EtcdCluster) -> Progress:
    if cluster.spec.version != version:
        raise OperationError("Another client has changed spec.version. Check whether a GitOps tool manages the field.")
    for reason in (Reason.DOWNGRADE_REJECTED, Reason.INVALID_SPEC, Reason.RESTART_REVERTED, Reason.VERSION_MISMATCH):
        if message := _progressing_message(cluster, reason):
            raise OperationError(f"The operator cannot change the version: {message}")
    return until_ready(cluster)


def defragmentation_progress(cluster: EtcdCluster) -> Progress:
    """Wait for the defragmentation that the annotation requests now, even if another user has replaced our request."""
    request, status = cluster.metadata.annotations.get(DEFRAGMENT), cluster.status.defragmentation
    if request is None:
        raise OperationError(f"The annotation {DEFRAGMENT} was removed. Check whether a GitOps tool manages it.")
    if status is None or status.run is None or status.accepted_request != request:
        return Progress(status.waiting_for) if status and status.waiting_for else WAITING_FOR_OPERATOR
    if status.run.phase in ("Failed", "Canceled"):
        raise OperationError(status.run.message)
    return Progress(status.run.message, done=status.run.phase == "Completed")


def rotation_progress(before: EtcdCluster, side: Side, cluster: EtcdCluster) -> Progress:
    is_replaced = _issue_time(cluster, side) not in (None, _issue_time(before, side))
    return until_ready(cluster, has_taken_effect=is_replaced)


def forced_rotation_progress(cluster: EtcdCluster) -> Progress:
    return until_ready(cluster, has_taken_effect=cluster.status.client_ca_rotation is None)


def _issue_time(cluster: EtcdCluster, side: Side) -> datetime | None:
    """Return the issue time of a certificate that every rotation replaces.

    That is normally the CA. A cert-manager issuer may keep its CA, so the server or peer certificate is used instead.
    """
    names = names_of(cluster)
    if side == "client":
        secret = names.server_certificate if cluster.spec.tls.client.issuer_ref else names.client_ca
    else:
        secret = names.peer_certificate if cluster.spec.tls.peer.issuer_ref else names.peer_ca
    return next((entry.not_before for entry in cluster.status.certificates or () if entry.name == secret), None)


def recovery_progress(lost_at: datetime, cluster: EtcdCluster) -> Progress:
    recovery = cluster.status.recovery
    if recovery and recovery.quorum_lost_at == lost_at:
        return until_ready(cluster, has_taken_effect=recovery.phase == "Completed")
    loss = cluster.status.quorum_lost
    if loss and loss.since != lost_at:
        raise OperationError("The cluster has lost its quorum again. Use kubectl etcd status to see the cause.")
    if rejection := _progressing_message(cluster, Reason.RECOVERY_REJECTED):
        raise OperationError(f"The operator rejected the recovery: {rejection}")
    if loss is None:
        return Progress("The quorum has returned, so no recovery was necessary.", done=True)
    if cluster.spec.recovery.force_from is None:
        raise OperationError("Another client has reset spec.recovery. Check whether a GitOps tool manages the field.")
    return Progress(_describe(cluster))


def backup_progress(backup: EtcdBackup) -> Progress:
    if backup.status.phase == "Failed":
        raise OperationError(f"EtcdBackup {backup.metadata.name} failed. {backup.status.message}")
    is_completed = backup.status.phase == "Completed"
    ready = find_condition(backup.status.conditions, "Ready")
    if is_completed and ready and ready.status != "True":
        raise OperationError(f"EtcdBackup {backup.metadata.name} is not Ready. {backup.status.message}")
    if is_completed and backup.spec.accept_cluster_id and not backup.status.accepted:
        raise OperationError(f"EtcdBackup {backup.metadata.name} did not accept the data. {backup.status.message}")
    return Progress(_describe(backup), done=is_completed)


def bootstrap_progress(source: Source, cluster: EtcdCluster) -> Progress:
    if cluster.status.bootstrap is None and cluster.spec.bootstrap.from_ != source:
        raise OperationError("Another client has reset spec.bootstrap. Check whether a GitOps tool manages the field.")
    status = cluster.status
    if (
        status.phase == "Blocked"
        and status.observed_generation == cluster.metadata.generation
        and offers_volumes(cluster)
    ):
        raise OperationError(status.message)
    return until_ready(cluster)


def restore_progress(restore: EtcdRestore) -> Progress:
    if restore.status.phase in ("Failed", "Skipped"):
        raise OperationError(f"EtcdRestore {restore.metadata.name} did not complete. {_describe(restore)}")
    return Progress(_describe(restore), done=restore.status.phase == "Completed")
