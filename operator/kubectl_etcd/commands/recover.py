"""`kubectl etcd recover`, which restarts a cluster from one member's data after a permanent loss of quorum."""

from functools import partial

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.recovery import QuorumLost
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.cluster.members import member_reports
from kubectl_etcd.commands import changes
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model import consequences
from kubectl_etcd.model.arguments import ChangeOptions
from kubectl_etcd.model.members import advised_recovery, newest_member
from kubectl_etcd.model.progress import OperationError, Progress, recovery_progress


def recover_quorum(
    kubectl: Kubectl, name: str, options: ChangeOptions, *, member: str | None, accept_data_loss: bool
) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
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
    changes.confirm(kubectl, cluster, effects, options)

    earlier = cluster.spec.recovery
    if (earlier.force_from or earlier.accept_data_loss) and not options.dry_run:
        # An earlier request may predate the loss or have expired. The operator accepts the same values again only after
        # it has seen them removed.
        cleared = changes.patch(kubectl, cluster, _request(None))
        removed = Progress("The earlier request was removed.", done=True)
        changes.wait(kubectl, EtcdCluster, cleared, lambda _: removed, options.timeout_seconds)
    # The confirmation applies only to the quorum loss that was shown to the user.
    if _open_loss(changes.get_active_cluster(kubectl, name)).since != loss.since:
        raise CommandError("The quorum returned and was lost again. Check the status, then run the command again.")

    request = _request(source, accept_data_loss=accept_data_loss)
    result = changes.patch(kubectl, cluster, request, dry_run=options.dry_run)
    check = partial(recovery_progress, loss.since)
    try:
        changes.finish(kubectl, EtcdCluster, result, options, verb="recovery requested", check=check)
    except OperationError as error:
        # Remove the request. Otherwise, the recovery could start unattended once the cause of the rejection is gone.
        changes.patch(kubectl, cluster, _request(None))
        advice = "To set acceptDataLoss, pass --accept-data-loss." if "acceptDataLoss" in str(error) else ""
        raise CommandError(sentences(str(error), "The request was removed.", advice)) from None
    if options.dry_run:
        return
    if options.wait:
        changes.patch(kubectl, cluster, _request(None))
    else:
        terminal.note(
            "The operator can still reject the request. Use kubectl etcd status to check the result, "
            "then remove forceFrom and acceptDataLoss from spec.recovery."
        )


def _open_loss(cluster: EtcdCluster) -> QuorumLost:
    name = cluster.metadata.name
    if cluster.status.phase == "Recovering":
        raise CommandError(f"EtcdCluster {name} is already recovering. Use kubectl etcd status --watch to follow it.")
    if cluster.status.quorum_lost is None:
        raise CommandError(f"EtcdCluster {name} reports no loss of quorum. Use kubectl etcd status to see its state.")
    return cluster.status.quorum_lost


def _request(source: str | None, *, accept_data_loss: bool = False) -> Manifest:
    return {"spec": {"recovery": {"forceFrom": source, "acceptDataLoss": accept_data_loss}}}
