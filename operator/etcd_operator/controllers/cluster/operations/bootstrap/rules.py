"""Records a successful bootstrap, and restarts one that cannot succeed.

A bootstrap ID identifies one try at creating the etcd cluster, and is never reused. Clients have no access until etcd's
cluster ID is recorded. Until then, the operator may start over with new data directories and a new cluster token.
Afterward, no rule in this module starts another bootstrap.
"""

from datetime import datetime, timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.shutdown import record_applied_state
from etcd_operator.controllers.cluster.operations.common.steps import Delete, Plan, RecordBootstrap, Step
from etcd_operator.controllers.cluster.state.applied.cluster import applied_for_new_bootstrap
from etcd_operator.controllers.cluster.state.applied.rendering import applied_spec_json, is_rendering_outdated
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import has_been_ready
from etcd_operator.controllers.cluster.state.members import MemberState
from etcd_operator.controllers.cluster.state.records.cluster import read_cluster_record
from etcd_operator.core.backup.store_pod import delete_store_pod
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Claim
from etcd_operator.core.problem import sentences

#: How long all members may run without a leader. etcd normally elects one within seconds of the last start.
FIRST_ELECTION_TIMEOUT = timedelta(seconds=30)
#: Problems that show that a data directory belongs to a bootstrap that can no longer succeed.
FATAL_BOOTSTRAP_REASONS = {Reason.DATA_MISSING, Reason.DATA_CORRUPT, Reason.FOREIGN_DATA}


def wait_for_valid_spec(state: ClusterState) -> Plan | None:
    """Do not initialize a cluster from an invalid spec. An initialized cluster is not affected."""
    if state.problems and not state.initialized:
        return Plan(waiting=sentences(*state.problems))
    return None


def record_bootstrap(state: ClusterState) -> Plan | None:
    """Record the cluster ID once a quorum confirmed the member list and every member published its client URLs.

    Recording the ID enables the bootstrap guard. A member without client URLs may never have started, and the guard
    would then block it permanently. If its directory were emptied, it could also bootstrap again under its old
    identity. A name in the member list does not prove a start, because initial members have names from the first log
    entry (observed on 3.7; isMemberBootstrapped checks URLs).
    """
    applied, members = state.applied, state.membership
    if applied.bootstrapped or applied.awaits_backup or members.list is None or not members.confirmed:
        return None
    if state.observed.cluster.spec.bootstrap.from_ is not None and not applied.empty_start:
        return None  # The members started empty, but the user has asked for a backup since.
    published = {member.name for member in members.list.members if member.client_urls}
    if published != set(applied.members) or len(members.list.members) != len(applied.members):
        return None
    cluster_id = hex_id(members.list.cluster_id)
    record = read_cluster_record(state.observed.stateful_set)
    if cluster_id != applied.initial_cluster_id or record is None or record.bootstrap_id != applied.bootstrap_id:
        return None  # The members or the StatefulSet belong to an abandoned bootstrap.
    step = RecordBootstrap(
        cluster_id=cluster_id,
        bootstrap_id=applied.bootstrap_id,
        recorded_at=timestamp(state.observed.at),
        reason=f"All {len(applied.members)} members have joined etcd cluster {cluster_id}.",
    )
    return Plan.of(step)


def restart_bootstrap_after_change(state: ClusterState) -> Plan | None:
    """Restart the bootstrap if the spec or the generated pods changed before the cluster ID was recorded."""
    applied = state.applied
    if applied.bootstrapped or state.problems or not state.initialized:
        return None
    if applied.applied_spec != applied_spec_json(state.observed.cluster.spec):
        return _restart_bootstrap(
            state, f"The spec changed before the bootstrap was complete ({', '.join(state.pending)})."
        )
    if is_rendering_outdated(applied):
        return _restart_bootstrap(state, "The operator was upgraded before the bootstrap was complete.")
    return None


def restart_stuck_bootstrap(state: ClusterState) -> Plan | None:
    """Restart the bootstrap when etcd shows that it cannot succeed.

    This was observed when a member was killed within milliseconds of its first write. The member restarts with an
    empty log, and the members wait for each other indefinitely.
    """
    applied = state.applied
    if applied.bootstrapped or applied.awaits_backup:
        return None
    for member in state.membership.members:
        if member.cannot_start and member.problem and member.problem.reason in FATAL_BOOTSTRAP_REASONS:
            return _restart_bootstrap(state, f"The current bootstrap cannot succeed. {member.problem.message}")
    if _has_election_timed_out(state):
        return _restart_bootstrap(
            state, f"All members are running, but they elected no leader within {FIRST_ELECTION_TIMEOUT.seconds} s."
        )
    return None


def remove_abandoned_members(state: ClusterState) -> Plan | None:
    """Delete the StatefulSet and the pods of an abandoned bootstrap, and the unbound claims of an earlier spec."""
    observed, applied = state.observed, state.applied
    live = observed.stateful_set
    if applied.bootstrapped:
        return None
    record = read_cluster_record(live)
    if live is None or (record is not None and record.bootstrap_id == applied.bootstrap_id):
        return _remove_abandoned_pods(state) or _remove_recreated_claims(state)
    if record is None:  # The annotation was removed externally. The next apply restores it.
        return None
    steps: list[Step] = [
        Delete.of(live, "The cluster never started and is being created again.", propagation="Foreground")
    ]
    # Otherwise, the claims keep the nodes that the scheduler chose. A new one could take the zone of a bound one.
    if applied_spec_json(record.spec) != applied_spec_json(applied.spec):
        steps += [
            Delete.of(claim, "The cluster never started and is being created again. This PVC has no volume.")
            for claim in _claims_without_volume(state)
        ]
    return Plan(steps=tuple(steps))


def _claims_without_volume(state: ClusterState) -> list[Claim]:
    claims = state.observed.objects.claims.values()
    return [claim for claim in claims if claim.phase == "Pending" and not (claim.volume_name or claim.is_terminating)]


def _remove_recreated_claims(state: ClusterState) -> Plan | None:
    """Delete unbound claims of another StorageClass before the StatefulSet is created.

    The controller of the previous StatefulSet can recreate a claim before it notices the StatefulSet's deletion.
    """
    # For an initial backup, the operator creates the claims itself.
    if state.observed.stateful_set or not state.initialized or state.applied.awaits_backup:
        return None
    return Plan.if_any(
        Delete.of(claim, "The cluster never started. This PVC has no volume, and is from an earlier spec.")
        for claim in _claims_without_volume(state)
        if claim.spec.get("storageClassName") != state.applied.spec.storage.storage_class_name
        if not claim.spec.keys() & {"dataSource", "dataSourceRef", "selector"}  # The user has prepared such a claim.
    )


def _remove_abandoned_pods(state: ClusterState) -> Plan | None:
    """Delete old pods that the new StatefulSet adopted after `kubectl delete --cascade=orphan`."""
    return Plan.if_any(
        Delete.of(member.active_pod, "The cluster never started and is being created again.")
        for member in state.membership.members
        if member.active_pod and member.report and hex_id(member.report.cluster_id) != state.applied.initial_cluster_id
    )


def wait_for_bootstrap(state: ClusterState) -> Plan | None:
    """Report how many members respond during the bootstrap."""
    if state.applied.bootstrapped:
        return None
    responding = f"{state.membership.responding_count} of {len(state.applied.members)} members respond."
    return Plan(waiting=f"The cluster is bootstrapping. {responding}")


def _restart_bootstrap(state: ClusterState, reason: str) -> Plan:
    """Record a new bootstrap ID. Later reconciles delete the objects that belong to the previous ID."""
    return record_applied_state(applied_for_new_bootstrap(state.observed), f"Restarting the bootstrap. {reason}")


def _has_election_timed_out(state: ClusterState) -> bool:
    latest: datetime | None = None
    for member in state.membership.members:
        started_at = member.started_at(state.observed.at)
        if started_at is None or not _has_no_leader(state, member):
            return False
        latest = max(latest or started_at, started_at)
    return latest is not None and state.observed.at - latest > FIRST_ELECTION_TIMEOUT


def _has_no_leader(state: ClusterState, member: MemberState) -> bool:
    """etcd answers no request until it has had a leader. If it has peers, the network could cause that too."""
    if member.report is not None:
        return not member.report.leader_id
    pod = member.active_pod
    if pod is None or len(state.membership.members) > 1 or member.placement.is_unavailable:
        return False
    return pod.container("etcd").started and not has_been_ready(pod)


def select_initial_data(state: ClusterState) -> Plan | None:
    """Run the pod that resolves `spec.bootstrap.from`. It stays until the bootstrap, so that its result stays too."""
    initial = state.observed.initial_data
    if initial.run and state.applied.awaits_backup:
        return Plan.if_any(initial.run.steps())
    return Plan.if_any(delete_store_pod(initial.unneeded_pod))
