"""`kubectl etcd restart`, `defrag`, `rotate-ca`, `pause`, `hibernate` and `resume`."""

import time
from datetime import UTC, datetime
from functools import partial

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.kube.names import DEFRAGMENT, FORCE_CA_ROTATION, RESTART, ROTATE_CLIENT, ROTATE_PEER, Manifest
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.arguments import ChangeOptions, Side
from kubectl_etcd.model.members import is_hibernated


def restart_members(kubectl: Kubectl, name: str, options: ChangeOptions) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
    if cluster.spec.members == 1:
        terminal.note(f"Warning: {consequences.SINGLE_MEMBER_OUTAGE}")
    old_pods = objects.member_pods(kubectl, name) if options.wait else []

    def check(current: EtcdCluster) -> progress.Progress:
        return progress.restart_progress(cluster, old_pods, current, objects.member_pods(kubectl, name))

    result = changes.patch(kubectl, cluster, _new_request(RESTART), dry_run=options.dry_run)
    changes.finish(kubectl, EtcdCluster, result, options, verb="restart requested", check=check)


def request_defragmentation(kubectl: Kubectl, name: str, options: ChangeOptions) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
    if cluster.status.phase is None:
        raise CommandError(f"The operator has not processed EtcdCluster {name} yet. Wait until it is ready.")
    if cluster.spec.members == 1:
        terminal.note("Warning: The cluster has one member, so it is unavailable during a defragmentation.")
    result = changes.patch(kubectl, cluster, _new_request(DEFRAGMENT), dry_run=options.dry_run)
    check = progress.defragmentation_progress
    changes.finish(kubectl, EtcdCluster, result, options, verb="defragmentation requested", check=check)


def request_rotation(kubectl: Kubectl, name: str, side: Side, options: ChangeOptions) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
    tls = cluster.spec.tls.client if side == "client" else cluster.spec.tls.peer
    if tls.mode == "Disabled":
        raise CommandError(f"EtcdCluster {name} has no {side} CA, because spec.tls.{side}.mode is Disabled.")
    if tls.secret_ref:
        raise CommandError(f"The {side} CA comes from Secret {tls.secret_ref.name}. To rotate it, update that Secret.")
    changes.confirm(kubectl, cluster, consequences.of_rotation(cluster, side), options)
    annotation = ROTATE_CLIENT if side == "client" else ROTATE_PEER
    result = changes.patch(kubectl, cluster, _new_request(annotation), dry_run=options.dry_run)
    check = partial(progress.rotation_progress, objects.parse(EtcdCluster, result), side)
    changes.finish(kubectl, EtcdCluster, result, options, verb=f"{side} CA rotation requested", check=check)


def force_rotation(kubectl: Kubectl, name: str, side: Side, options: ChangeOptions) -> None:
    if side != "client":
        raise CommandError("A peer CA rotation does not wait for API servers. Omit --force.")
    cluster = changes.get_active_cluster(kubectl, name)
    rotation = cluster.status.client_ca_rotation
    if rotation is None:
        raise CommandError(f"EtcdCluster {name} has no client CA rotation to force. To start one, omit --force.")
    changes.confirm(kubectl, cluster, consequences.of_forced_rotation(rotation), options)
    request = {"metadata": {"annotations": {FORCE_CA_ROTATION: rotation.id}}}
    result = changes.patch(kubectl, cluster, request, dry_run=options.dry_run)
    check = progress.forced_rotation_progress
    changes.finish(kubectl, EtcdCluster, result, options, verb="client CA rotation forced", check=check)


def pause_cluster(kubectl: Kubectl, name: str, options: ChangeOptions) -> None:
    cluster = objects.get(kubectl, EtcdCluster, name)
    result = changes.patch(kubectl, cluster, {"spec": {"paused": True}}, dry_run=options.dry_run)
    changes.finish(kubectl, EtcdCluster, result, options, verb="paused", check=progress.pause_progress)


def hibernate_cluster(kubectl: Kubectl, name: str, options: ChangeOptions, *, force: bool) -> None:
    cluster = objects.get(kubectl, EtcdCluster, name)
    if cluster.spec.storage.medium == "Memory":
        raise CommandError(f"EtcdCluster {name} cannot hibernate, because its data is in memory and would be lost.")
    if not is_hibernated(cluster):
        changes.check_active(kubectl, cluster)
        changes.confirm(kubectl, cluster, consequences.of_hibernation(force=force), options)
    request = {"spec": {"hibernation": {"enabled": True, "allowDisruption": force}}}
    result = changes.patch(kubectl, cluster, request, dry_run=options.dry_run)
    check = progress.hibernation_progress
    changes.finish(kubectl, EtcdCluster, result, options, verb="hibernation requested", check=check)


def resume_cluster(kubectl: Kubectl, name: str, options: ChangeOptions) -> None:
    cluster = objects.get(kubectl, EtcdCluster, name)
    spec: Manifest = {}
    if cluster.spec.paused:
        spec["paused"] = False
    if cluster.spec.hibernation.enabled:
        spec["hibernation"] = {"enabled": False, "allowDisruption": False}
    result = changes.patch(kubectl, cluster, {"spec": spec}, dry_run=options.dry_run)
    verb = "resumed" if spec else "unchanged (not paused or hibernated)"
    if changes.finish(kubectl, EtcdCluster, result, options, verb=verb, check=progress.resume_progress) and spec:
        time.sleep(1)  # The operator refuses a restore from the second in which it saw the resume.


def _new_request(annotation: str) -> Manifest:
    return {"metadata": {"annotations": {annotation: datetime.now(UTC).isoformat(timespec="milliseconds")}}}
