"""Handles a `spec.bootstrap.from` whose store may be older than retained volumes, or has no usable backup."""

from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.shutdown import record_applied_state
from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.operations.restore.request import describe_missing_backup
from etcd_operator.controllers.cluster.resources.records import empty_start_entry
from etcd_operator.controllers.cluster.state.applied.cluster import applied_for_new_bootstrap
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.retained_volumes import waiting_volumes
from etcd_operator.controllers.cluster.state.served_data import may_start_empty


def compare_store_with_volumes(state: ClusterState) -> Plan | None:
    """While volumes wait, find the latest point first. New claims would be in the way of a handover."""
    observed, initial = state.observed, state.observed.initial_data
    source = observed.cluster.spec.bootstrap.from_
    is_unknown = source is not None and source.is_latest and initial.source is None
    if not is_unknown or not state.applied.awaits_backup or not waiting_volumes(observed):
        return None
    return Plan.if_any(initial.run.steps() if initial.run else ()) or Plan(waiting=describe_missing_backup(state))


def start_empty(state: ClusterState) -> Plan | None:
    """Begin an ordinary bootstrap, for `spec.bootstrap.startEmptyIfNoBackup`. One write records both."""
    observed, url = state.observed, state.observed.initial_data.empty_store
    if not url or not state.applied.awaits_backup or not may_start_empty(observed):
        return None
    applied = replace(
        applied_for_new_bootstrap(observed), empty_start=empty_start_entry(observed.cluster.spec.bootstrap)
    )
    return record_applied_state(applied, f"Starting empty, because {url} has no backup.")


def mark_damaged_backup(state: ClusterState) -> Plan | None:
    """Mark the EtcdBackup whose data could not be staged."""
    return Plan.if_any(state.observed.initial_data.damage_marks)
