"""`kubectl etcd downgrade`."""

from functools import partial

from etcd_operator.api.cluster.spec import EtcdCluster
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.model import consequences
from kubectl_etcd.model.arguments import ChangeOptions
from kubectl_etcd.model.downgrade import cancel_patch, start_patch
from kubectl_etcd.model.progress import version_progress


def start_downgrade(kubectl: Kubectl, name: str, options: ChangeOptions, *, version: str, image: str | None) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
    request = start_patch(cluster, version, image)
    changes.confirm(kubectl, cluster, consequences.of_downgrade(cluster, version), options)
    result = changes.patch(kubectl, cluster, request, dry_run=options.dry_run)
    check = partial(version_progress, version)
    changes.finish(kubectl, EtcdCluster, result, options, verb="downgrade requested", check=check)
    if options.dry_run:
        return
    if options.wait:
        changes.patch(kubectl, cluster, {"spec": {"allowDowngradeTo": None}})
        terminal.note("The downgrade is complete. Take a new backup.")
    else:
        terminal.note("When the cluster is ready, remove spec.allowDowngradeTo and take a new backup.")


def cancel_downgrade(kubectl: Kubectl, name: str, options: ChangeOptions, *, image: str | None) -> None:
    cluster = changes.get_active_cluster(kubectl, name)
    request = cancel_patch(cluster, image)
    result = changes.patch(kubectl, cluster, request, dry_run=options.dry_run)
    check = partial(version_progress, request["spec"]["version"])
    changes.finish(kubectl, EtcdCluster, result, options, verb="downgrade canceled", check=check)
