"""Prepares an EtcdCluster for its deletion, which can happen at any time, also while the operator is down.

The finalizer lets `controller.finalizer` wait for bindings and apply `spec.storage.deletionPolicy`. A cluster that has
neither a binding nor the policy Delete has no finalizer, so that it can be deleted without an operator.

A finalizer does not stop a foreground deletion: the garbage collector deletes the dependents at once, unless they have
another owner. While a binding uses the cluster, the *in-use ConfigMap* is that second owner. It has no owner itself.

With a second owner, a foreground deletion leaves the same trace on an object as `--cascade=orphan`: the reference to
the EtcdCluster is gone. The *orphan marker* is a ConfigMap that only the EtcdCluster owns, so only an orphan deletion
leaves it without an owner. The operator never adopts it again, which preserves that evidence while the deletion waits.
"""

from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete, Plan, Step, set_owners
from etcd_operator.controllers.cluster.resources.applied import owned_object, owner_reference
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.deletion import (
    FOREGROUND_FINALIZER,
    MARKER_UID_KEY,
    is_marker_of,
    was_orphaned,
)
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import is_owned, record_objects
from etcd_operator.core.kube.names import CLUSTER_FINALIZER, Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.steps import update_metadata

_IN_USE_REASON = "Protecting the cluster's objects from deletion, because an ApiServerBinding uses them."
_UNUSED_REASON = "Ending the protection of the cluster's objects, because no ApiServerBinding uses them."
_IN_USE_NOTE = "This ConfigMap keeps the cluster's objects while an ApiServerBinding uses them. Do not delete it."


def sync_finalizer(state: ClusterState) -> Plan | None:
    """Add or remove the finalizer. Turn a foreground deletion that waits into a background deletion."""
    observed = state.observed
    finalizers = observed.cluster.metadata.finalizers
    if _is_terminating(observed):
        if FOREGROUND_FINALIZER not in finalizers or CLUSTER_FINALIZER not in finalizers:
            return None
        reason = "The garbage collector must not delete new objects while the deletion waits."
        return Plan.of(*update_metadata(observed.cluster, finalizers={FOREGROUND_FINALIZER: False}, reason=reason))
    is_needed = observed.cluster.spec.storage.deletion_policy == "Delete" or bool(observed.accepted_bindings)
    if CLUSTER_FINALIZER not in finalizers:
        if not is_needed or not _has_adopted_objects(observed):
            return None
        reason = "Adding the finalizer, so that a deletion waits for bindings and applies the deletion policy."
        return Plan.of(*update_metadata(observed.cluster, finalizers={CLUSTER_FINALIZER: True}, reason=reason))
    if is_needed or observed.accepted_bindings is None or _in_use_config_map(observed):
        return None
    reason = "Removing the finalizer, which is no longer needed."
    unwanted = {CLUSTER_FINALIZER: False, FOREGROUND_FINALIZER: False}
    return Plan.of(*update_metadata(observed.cluster, finalizers=unwanted, reason=reason))


def create_orphan_marker(state: ClusterState) -> Plan | None:
    observed, applied = state.observed, state.applied
    live = observed.objects.config_maps.get(observed.names.orphan_marker)
    if not _needs_protection(observed) or (live and is_marker_of(live, applied.uid)):
        return None
    marker = owned_object(applied, "ConfigMap", observed.names.orphan_marker, data={MARKER_UID_KEY: applied.uid})
    if is_orphaned(observed):
        del marker["metadata"]["ownerReferences"]
    return Plan.of(Apply.of(marker, _IN_USE_REASON, is_silent=True))


def protect_objects(state: ClusterState) -> Plan | None:
    """While a binding uses the cluster, make the in-use ConfigMap the second owner of the cluster's objects."""
    observed = state.observed
    if not _needs_protection(observed):
        return None
    in_use = _in_use_config_map(observed)
    if in_use is None:
        manifest = owned_object(state.applied, "ConfigMap", observed.names.in_use, data={"note": _IN_USE_NOTE})
        del manifest["metadata"]["ownerReferences"]
        return Plan.of(Apply.of(manifest, _IN_USE_REASON, is_silent=True))
    if in_use.is_terminating:
        return None
    second = {"apiVersion": "v1", "kind": "ConfigMap", "name": in_use.name, "uid": in_use.uid}
    return Plan.if_any(_set_owners(observed, in_use, [second], _IN_USE_REASON))


def release_objects(state: ClusterState) -> Plan | None:
    """After the last binding is gone, remove the second owner from the objects, and then delete both ConfigMaps."""
    observed = state.observed
    if observed.accepted_bindings != () or _is_terminating(observed) or not _has_adopted_objects(observed):
        return None
    in_use = _in_use_config_map(observed)
    if in_use and (steps := _set_owners(observed, in_use, [], _UNUSED_REASON)):
        return Plan.if_any(steps)
    marker = observed.objects.config_maps.get(observed.names.orphan_marker)
    return Plan.if_any(
        Delete.of(live, _UNUSED_REASON, is_silent=True) for live in (in_use, marker) if live and not live.is_terminating
    )


def is_orphaned(observed: Observation) -> bool:
    """Whether the EtcdCluster was deleted with `--cascade=orphan`."""
    metadata = observed.cluster.metadata
    objects = observed.objects.all()
    return _is_terminating(observed) and was_orphaned(metadata.finalizers, observed.names, metadata.uid, objects)


def _is_terminating(observed: Observation) -> bool:
    return observed.cluster.metadata.deletion_timestamp is not None


def _has_adopted_objects(observed: Observation) -> bool:
    """Whether this EtcdCluster has started to run its data. Until then, its deletion must not touch retained claims."""
    has_finalizer = CLUSTER_FINALIZER in observed.cluster.metadata.finalizers
    return has_finalizer or any(live and is_owned(observed, live) for live in record_objects(observed))


def _needs_protection(observed: Observation) -> bool:
    """Whether a binding uses the cluster. Without the finalizer, nothing would delete the in-use ConfigMap."""
    return bool(observed.accepted_bindings) and CLUSTER_FINALIZER in observed.cluster.metadata.finalizers


def _in_use_config_map(observed: Observation) -> KubeObject | None:
    return observed.objects.config_maps.get(observed.names.in_use)


def _set_owners(observed: Observation, in_use: KubeObject, second: list[Manifest], reason: str) -> list[Step]:
    """Give each object that the EtcdCluster or `in_use` owns the EtcdCluster and `second` as its owners.

    Helper pods keep their single owner. The operator recreates them.
    """
    first = owner_reference(observed.names, observed.cluster.metadata.uid)
    managed_uids, wanted_uids = {first["uid"], in_use.uid}, {owner["uid"] for owner in (first, *second)}
    steps: list[Step] = []
    for live in observed.objects.all():
        is_marker = (live.kind, live.name) == ("ConfigMap", observed.names.orphan_marker)
        if live.kind == "Pod" or is_marker or live.is_terminating:
            continue
        current_uids = managed_uids.intersection(owner["uid"] for owner in live.owners)
        if current_uids and current_uids != wanted_uids:
            others = [owner for owner in live.owners if owner["uid"] != in_use.uid and owner["kind"] != first["kind"]]
            steps.append(set_owners(live, (first, *second, *others), reason))
    return steps
