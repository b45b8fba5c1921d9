"""Names the bindings and backups whose changes must trigger the reconcile of an EtcdCluster."""

from collections.abc import Iterable

from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.resources import APISERVERBINDINGS
from etcd_operator.controllers.cluster.observe.auth import tracks_bindings
from etcd_operator.controllers.cluster.observe.objects import Inventory
from etcd_operator.controllers.cluster.observe.restore import bootstrap_backup_name
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.apiserver.overrides import clusters_of_binding
from etcd_operator.core.kube.names import binding_namespaces
from etcd_operator.runtime.controller import Key


def binding_keys(cache: WatchCache, binding: Key) -> Iterable[Key]:
    """Return the dependency keys that a change of the binding triggers."""
    yield from (binding, _any_binding(binding.namespace))
    for entry in cache.entries(APISERVERBINDINGS, binding.namespace, name=binding.name):
        if entry.content:
            yield from (_any_binding_of(binding.namespace, cluster) for cluster in clusters_of_binding(entry.parse()))


def dependency_keys(inventory: Inventory, observed: Observation) -> Iterable[Key]:
    location = (inventory.names.namespace, inventory.names.name)
    yield from (_any_binding_of(namespace, location) for namespace in binding_namespaces(inventory.raw))
    yield from (Key("ApiServerBinding", *name.split("/")) for name in observed.accepted_bindings or ())
    if backup := bootstrap_backup_name(inventory.cluster):
        yield Key("EtcdBackup", inventory.names.namespace, backup)
    source = inventory.cluster.spec.bootstrap.from_
    if source and source.schedule_ref:  # The volumes record whether its recorder runs.
        yield Key("EtcdBackupSchedule", inventory.names.namespace, source.schedule_ref.name)
    if observed.consumers is not None:
        yield from (Key("EtcdBackup", inventory.names.namespace, name) for name in observed.consumers.backups)
    if observed.upgrade_backup is not None:  # Their status changes with each of their backups.
        schedules = observed.upgrade_backup.schedules
        yield from (Key("EtcdBackupSchedule", inventory.names.namespace, name) for name in schedules)
    if tracks_bindings(inventory.cluster) or observed.consumers is not None:
        yield from map(_any_binding, binding_namespaces(inventory.raw))


def _any_binding(namespace: str) -> Key:
    """Return the key that stands for all bindings of a namespace, including those that do not exist yet."""
    return Key("ApiServerBinding", namespace, "")


def _any_binding_of(namespace: str, cluster: tuple[str, str]) -> Key:
    """Return the key that stands for the existing bindings of a namespace that refer to one EtcdCluster."""
    return Key("ApiServerBinding", namespace, "/".join(cluster))
