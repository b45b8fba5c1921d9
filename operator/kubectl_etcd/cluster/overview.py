"""Reads the objects that `kubectl etcd status` shows.

Only the EtcdCluster must be readable. Other failed reads are recorded in `Overview.unreadable`. No Secret is read.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import TypeVar

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.migration import EtcdMigration
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.core.kube.views import KubeObject, Workload
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.overview import Overview

T = TypeVar("T")


def read_overview(kubectl: Kubectl, name: str) -> Overview:
    cluster = objects.get(kubectl, EtcdCluster, name)
    unreadable: dict[str, str] = {}
    with ThreadPoolExecutor() as pool:
        pods = pool.submit(objects.member_pods, kubectl, name)
        zones = pool.submit(_zones, kubectl, cluster)
        backups = pool.submit(objects.list_for, kubectl, EtcdBackup, name)
        schedules = pool.submit(objects.list_for, kubectl, EtcdBackupSchedule, name)
        migrations = pool.submit(objects.list_for, kubectl, EtcdMigration, name)
        operators = pool.submit(_operators, kubectl)
        neighbors = pool.submit(objects.list_all, kubectl, EtcdCluster) if cluster.status.access_control else None
        namespaces = sorted({cluster.metadata.namespace, *cluster.spec.access.binding_namespaces})
        reads = {namespace: pool.submit(_bindings, kubectl, cluster, namespace) for namespace in namespaces}
    groups = [_optional(f"bindings in {namespace}", read.result, unreadable) for namespace, read in reads.items()]
    bindings = [binding for group in groups for binding in group or ()]
    return Overview(
        cluster=cluster,
        now=datetime.now(UTC),
        scope=kubectl.scope(cluster.metadata.namespace),
        pods=_optional("pods", pods.result, unreadable),
        zones=_optional("zones", zones.result, unreadable),
        backups=_optional("backups", backups.result, unreadable),
        schedules=_optional("schedules", schedules.result, unreadable),
        migrations=_optional("migrations", migrations.result, unreadable),
        bindings=None if None in groups and not bindings else bindings,
        operators=_optional("operator health", operators.result, unreadable),
        neighbors=_optional("other clusters", neighbors.result, unreadable) if neighbors else None,
        unreadable=unreadable,
    )


def list_overviews(kubectl: Kubectl, *, all_namespaces: bool) -> list[Overview]:
    """Return an overview of each cluster, with the operator's Deployments but no pods, backups or other objects."""
    clusters = objects.list_all(kubectl, EtcdCluster, all_namespaces=all_namespaces)
    unreadable: dict[str, str] = {}
    operators = _optional("operator health", lambda: _operators(kubectl), unreadable)
    return [
        Overview(
            cluster=cluster,
            now=datetime.now(UTC),
            scope=kubectl.scope(cluster.metadata.namespace),
            operators=operators,
            unreadable=unreadable,
        )
        for cluster in clusters
    ]


def _optional(section: str, read: Callable[[], T], unreadable: dict[str, str]) -> T | None:
    try:
        return read()
    except CommandError as error:
        is_forbidden = isinstance(error, KubectlError) and error.reason == "Forbidden"
        unreadable[section] = "forbidden" if is_forbidden else str(error)
        return None


def _zones(kubectl: Kubectl, cluster: EtcdCluster) -> dict[str, str | None]:
    names = {member.node for member in cluster.status.members if member.node}
    nodes = KubeObject.by_name(kubectl.items("nodes", *sorted(names)) if names else [])
    return {name: node.labels.get("topology.kubernetes.io/zone") for name, node in nodes.items()}


def _operators(kubectl: Kubectl) -> list[Workload]:
    return [Workload(raw) for raw in kubectl.items("deployments.apps", objects.OPERATOR_SELECTOR, all_namespaces=True)]


def _bindings(kubectl: Kubectl, cluster: EtcdCluster, namespace: str) -> list[ApiServerBinding]:
    found = objects.binding_manifests(kubectl, namespace, (cluster.metadata.namespace, cluster.metadata.name))
    return [objects.parse(ApiServerBinding, raw) for raw in found]
