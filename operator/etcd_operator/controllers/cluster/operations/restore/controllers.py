"""Restarts the controllers of bound control planes while all members are down for a restore or a quorum recovery."""

from datetime import datetime

from etcd_operator.controllers.cluster.operations.common.steps import Plan
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.apiserver.controllers import (
    advise_manual_restart,
    describe_restart,
    describe_survivors,
    restart_steps,
)
from etcd_operator.core.problem import sentences


def restart_controllers(state: ClusterState) -> Plan | None:
    """Delete the pods of the controllers that knew the previous data. Their successors cannot read it any more."""
    since = _members_stopped_at(state)
    return Plan.if_any(restart_steps(state.observed.controllers, since, state.observed.at)) if since else None


def wait_for_controllers(state: ClusterState) -> Plan | None:
    """Keep the members stopped until the deleted pods are gone."""
    since = _members_stopped_at(state)
    return Plan.wait_if(describe_restart(state.observed.controllers, since, state.observed.at)) if since else None


def _members_stopped_at(state: ClusterState) -> datetime | None:
    """Return since when the previous data is unavailable, or `None` unless other data is about to be served."""
    restored, recovery = state.applied.restored, state.applied.recovery
    if restored and restored.phase == "Switching":
        # A migration's copy equals the data that the controllers know.
        return None if restored.migration_fences else datetime.fromisoformat(restored.since)
    if recovery and recovery.phase == "Switching":
        return datetime.fromisoformat(state.applied.recorded_at)
    if (
        recovery
        and recovery.phase == "BumpingRevision"
        and state.observed.cluster.spec.recovery.allow_revision_decrease
    ):
        return datetime.fromisoformat(recovery.quorum_lost_at)
    return None


def warn_about_controllers(state: ClusterState) -> str:
    """Return what the user must do about the controllers because of the running restore, or ""."""
    observed, restore, restored = state.observed, state.applied.restore, state.applied.restored
    if restore is not None:
        is_exempt = restore.for_migration or restore.phase == "Failed"
        return "" if is_exempt else sentences(advise_manual_restart(observed.controllers))
    if restored is None or restored.migration_fences:
        return ""
    if restored.phase != "Starting":
        return sentences(advise_manual_restart(observed.controllers))
    prefixes = observed.restored_keys.api_server_prefixes if observed.restored_keys else ()
    return sentences(
        advise_manual_restart(observed.controllers, prefixes),
        describe_survivors(observed.controllers, datetime.fromisoformat(state.applied.recorded_at), observed.at),
    )
