"""`kubectl etcd recover-quorum`, which restarts a cluster from one member's data after a permanent loss of quorum."""

from functools import partial

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.recovery import QuorumLost
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.problem import sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.controllers import controller_warnings
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.cluster.members import member_reports
from kubectl_etcd.commands import changes
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model import consequences
from kubectl_etcd.model.arguments import ChangeOptions
from kubectl_etcd.model.members import advised_recovery, newest_member
from kubectl_etcd.model.progress import OperationError, Progress, recovery_progress

_NO_REQUEST = {"spec": {"recovery": {"forceFrom": None, "confirm": None, "acceptDataLoss": None}}}


def recover_quorum(
    kubectl: Kubectl, name: str, options: ChangeOptions, *, member: str | None, accept_data_loss: bool
) -> None:
    cluster = _get_cluster_with_current_id(kubectl, name, options)
    loss = _open_loss(cluster)
    members = [entry.name for entry in cluster.status.members]
    if member and member not in members:
        raise CommandError(f"EtcdCluster {name} has no member {member}. The members are {', '.join(members)}.")
    if any(entry.name == member and entry.reason == Reason.DATA_MISSING for entry in cluster.status.members):
        raise CommandError(f"Member {member} has no data. Use kubectl etcd status to see which member has.")
    try:
        reports = member_reports(kubectl, cluster)
    except CommandError as error:
        if not member:
            advice = "Choose a member with --member and add --accept-data-loss, or restore a backup."
            if command := advised_recovery(cluster):
                advice = f"The status advises 'kubectl {command}', and says what may be lost."
            raise CommandError(sentences(str(error), advice)) from None
        terminal.note(f"Warning: {error}")
        reports = {}
    source = member or newest_member(reports)
    revisions = {survivor: report.revision for survivor, report in reports.items()}
    effects = consequences.of_recovery(cluster, source, revisions, accept_data_loss=accept_data_loss)
    changes.confirm(kubectl, cluster, [*effects, *controller_warnings(kubectl, cluster)], options)

    # The confirmation applies only to the quorum loss that was shown to the user.
    if _open_loss(changes.get_active_cluster(kubectl, name)).id != loss.id:
        raise CommandError(
            "Nothing was changed, because the quorum was lost again, an earlier request has ended, or the operator "
            "has restarted. Check the status, then run the command again."
        )

    acceptance = loss.id if accept_data_loss else None
    request = {"spec": {"recovery": {"forceFrom": source, "confirm": loss.id, "acceptDataLoss": acceptance}}}
    result = changes.patch(kubectl, cluster, request, dry_run=options.dry_run)
    check = partial(recovery_progress, loss.since)
    try:
        changes.finish(kubectl, EtcdCluster, result, options, verb="recovery requested", check=check)
    except OperationError as error:
        # Remove the request. Otherwise, the recovery could start unattended once the cause of the rejection is gone.
        changes.patch(kubectl, cluster, _NO_REQUEST)
        # That retires the ID, so the operator's advice to repeat it no longer applies.
        message = str(error).replace(f"set spec.recovery.acceptDataLoss to {loss.id}", "pass --accept-data-loss")
        raise CommandError(sentences(message, "The request was removed.")) from None
    if options.dry_run:
        return
    if options.wait:
        changes.patch(kubectl, cluster, _NO_REQUEST)
    else:
        terminal.note(
            "The operator can still reject the request. Use kubectl etcd status to check the result, "
            "then remove forceFrom, confirm and acceptDataLoss from spec.recovery."
        )


def _get_cluster_with_current_id(kubectl: Kubectl, name: str, options: ChangeOptions) -> EtcdCluster:
    """Read the cluster. If a request was just withdrawn, wait until the operator has replaced its ID."""
    cluster = changes.get_active_cluster(kubectl, name)
    loss = cluster.status.quorum_lost
    if loss is None or loss.expires_at is None or cluster.spec.recovery.confirms(loss.id):
        return cluster
    manifest = objects.get_manifest(kubectl, EtcdCluster, name)
    done = Progress("The earlier request was withdrawn.", done=True)
    outcome = "No recovery was requested."
    changes.wait(kubectl, EtcdCluster, manifest, lambda _: done, options.timeout_seconds, outcome=outcome)
    return changes.get_active_cluster(kubectl, name)


def _open_loss(cluster: EtcdCluster) -> QuorumLost:
    name = cluster.metadata.name
    if cluster.status.phase == "Recovering":
        raise CommandError(f"EtcdCluster {name} is already recovering. Use kubectl etcd status --watch to follow it.")
    if cluster.status.quorum_lost is None:
        raise CommandError(f"EtcdCluster {name} reports no loss of quorum. Use kubectl etcd status to see its state.")
    return cluster.status.quorum_lost
