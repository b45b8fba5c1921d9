"""Builds the status of an EtcdCluster and decides whether to write it.

The operator must not write in steady state (invariant 7). Small changes of the database size therefore do not cause a
status update, and condition messages must not contain the current time, size or revision.
"""

from dataclasses import replace
from datetime import datetime
from typing import Any

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.restore import RestoreProgress
from etcd_operator.api.cluster.status import (
    DB_SIZE_TOLERANCE,
    Bootstrap,
    CertificateStatus,
    ClusterInternal,
    Endpoints,
    EtcdClusterStatus,
    HelpersStatus,
    MemberStatus,
)
from etcd_operator.api.units import Quantity
from etcd_operator.controllers.cluster.operations.common.operation import ReportKind
from etcd_operator.controllers.cluster.operations.common.revisions import is_confirmed_empty
from etcd_operator.controllers.cluster.operations.common.steps import Outcome
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.healing.grace_period import unhealthy_period
from etcd_operator.controllers.cluster.operations.healing.slow_disks import fsync_latency
from etcd_operator.controllers.cluster.operations.order import OPERATIONS
from etcd_operator.controllers.cluster.operations.recovery.preconditions import quorum_loss_status
from etcd_operator.controllers.cluster.operations.restore.controllers import control_planes_status
from etcd_operator.controllers.cluster.operations.restore.progress import build_restore_progress, reported_history
from etcd_operator.controllers.cluster.operations.rollout.operation import restart_started_at
from etcd_operator.controllers.cluster.operations.storage.cluster_id import claims_have_new_cluster_id
from etcd_operator.controllers.cluster.operations.tls.ca_reservations import ca_reservations
from etcd_operator.controllers.cluster.resources.secrets import client_endpoints, login_endpoint
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.external_addresses import external_member_urls, external_urls
from etcd_operator.controllers.cluster.state.fence import migration_fences
from etcd_operator.controllers.cluster.state.fleet import Turn
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.prefix_owners import prefix_owners
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.proxies import is_login_open
from etcd_operator.controllers.cluster.state.retained_volumes import offer_volumes
from etcd_operator.controllers.cluster.status.access_control import access_control_status, excess_access_problem
from etcd_operator.controllers.cluster.status.available import available_condition
from etcd_operator.controllers.cluster.status.degraded import degraded_condition
from etcd_operator.controllers.cluster.status.deletion import deletion_condition
from etcd_operator.controllers.cluster.status.expected_outages import has_had_clients
from etcd_operator.controllers.cluster.status.operator_rollout import evaluate_operator_rollout
from etcd_operator.controllers.cluster.status.progressing import (
    add_start_delay,
    first_member_problem,
    pending_changes,
    progressing_condition,
)
from etcd_operator.controllers.cluster.status.reports import Reports
from etcd_operator.controllers.cluster.status.spec_warnings import spec_warning_condition
from etcd_operator.controllers.cluster.status.summary import summarize_cluster
from etcd_operator.controllers.cluster.status.upgrade_backup import backup_requested_at
from etcd_operator.core.backup.restorable import active_since
from etcd_operator.core.etcd.version import version_number
from etcd_operator.core.kube.conditions import ConditionState, conditions
from etcd_operator.core.kube.names import selector_labels
from etcd_operator.core.pki.inspection import PKIError, inspect
from etcd_operator.core.problem import sentences

#: Member fields that change in steady state.
VOLATILE_MEMBER_FIELDS = ("dbSize", "dbSizeInUse")


#: The operations that Progressing still reports during a preflight problem that does not halt them.
_CONTINUING_OPERATIONS = (OperationName.MEMBERSHIP_CHANGE, OperationName.RESTART, OperationName.CA_ROTATION)

#: The problems of a member that do not depend on its data.
_POD_START_REASONS = {
    Reason.POD_CREATION_FAILED,
    Reason.POD_START_FAILED,
    Reason.UNSCHEDULABLE,
    Reason.VOLUME_UNAVAILABLE,
    Reason.IMAGE_UNAVAILABLE,
}


def build_cluster_status(state: ClusterState, outcome: Outcome, turn: Turn) -> EtcdClusterStatus:
    """Build the complete status. Unchanged conditions keep their transition times."""
    observed, applied, members = state.observed, state.applied, state.membership
    reports = Reports(state)
    available, progressing, degraded = _evaluate_conditions(state, reports, outcome)
    phase, ready = summarize_cluster(state, reports, available, progressing, degraded)
    warning = spec_warning_condition(state)
    deletion = deletion_condition(state.observed)
    operator_rollout, up_to_date = evaluate_operator_rollout(state, reports, turn, phase, progressing, degraded)
    if warning and phase == "Ready":
        ready = replace(ready, message=f"The cluster is healthy. Warning: {warning.message}")
    if operator_rollout and phase == "Ready":
        note = f"Its pods have not restarted for the operator upgrade yet ({up_to_date.reason})."
        ready = replace(ready, message=sentences(ready.message, note))
    if (waiting := reports.first(ReportKind.WAITING)) and waiting.message not in ready.message:
        ready = replace(ready, message=sentences(ready.message, waiting.message))
    if not members.confirmed and (offer := offer_volumes(observed, applied)) and offer not in ready.message:
        ready = replace(ready, message=sentences(ready.message, offer))
    if deletion and phase == "Ready":
        phase, ready = "Terminating", ConditionState("Ready", "False", deletion.reason, deletion.message)
    elif deletion:
        ready = replace(ready, message=sentences(deletion.message, ready.message))
    # This comes last, because it can last long, and must neither hide another problem nor stop an operator rollout.
    if degraded.status == "False" and (excess := excess_access_problem(state)):
        degraded = ConditionState("Degraded", "True", excess.reason, sentences(excess.message, degraded.message))
        if phase == "Ready":  # The condition stays true, so that an operator upgrade blocks no GitOps rollout.
            phase, ready = "Degraded", replace(ready, message=excess.message)
    leader = members.leader
    voters = members.voter_count
    external = external_member_urls(observed, applied.client_scheme, [member.name for member in members.members])
    restore = build_restore_progress(state)
    is_quorum_lost = available.reason == Reason.QUORUM_LOST
    new_status = EtcdClusterStatus(
        observed_generation=observed.cluster.metadata.generation,
        ready_members=len(members.healthy),
        selector=",".join(f"{key}={value}" for key, value in selector_labels(applied.names.name).items()),
        phase=phase,
        message=ready.message,
        cluster_id=applied.cluster_id or None,
        empty=is_confirmed_empty(state) or None,
        fences=migration_fences(state) or None,
        version=_version(state),
        leader=leader.name if leader else None,
        quorum=f"{len(members.healthy)}/{voters}",
        tolerated_failures=members.tolerated_failures,
        endpoints=_endpoints(state),
        members=tuple(_member_status(state, member, reports, external.get(member.name)) for member in members.members),
        certificates=_certificates(state) or None,
        access_control=access_control_status(state),
        key_prefixes=prefix_owners(observed) or None,
        pending_changes=pending_changes(state, reports),
        operator_rollout=operator_rollout,
        helpers=_helpers(state),
        bootstrap=_bootstrap(state),
        quorum_lost=None if reports.first(ReportKind.OUTAGE) else quorum_loss_status(state, lost=is_quorum_lost),
        restore=_restore(state, restore, outcome),
        restore_history=reported_history(state, restore),
        internal=ClusterInternal(
            ca_reservations=ca_reservations(state) or None,
            restart_started_at=restart_started_at(state),
            backup_requested_at=backup_requested_at(state),
            active_since=active_since(observed.cluster, observed.at),
            control_planes=control_planes_status(state),
        ),
        conditions=conditions(
            (ready, available, progressing, degraded, up_to_date, *filter(None, (warning, deletion))),
            observed.cluster.status.conditions,
            generation=observed.cluster.metadata.generation,
            at=observed.at,
        ),
    )
    fields = {name: value for operation in OPERATIONS for name, value in operation.status_fields(state).items()}
    return _keep_blocked_fields(state, new_status.model_copy(update=fields))


def _evaluate_conditions(state: ClusterState, reports: Reports, outcome: Outcome) -> tuple[ConditionState, ...]:
    """Return Available, Progressing and Degraded, including the preflight problem if there is one."""
    available = available_condition(state, reports)
    progressing = progressing_condition(state, reports, outcome)
    degraded = degraded_condition(state, reports, outcome)
    blocker = state.preflight_problem
    if blocker is None:
        return available, progressing, degraded
    is_halted = state.is_blocked(Scope.EVERYTHING)
    has_run = has_had_clients(state) and state.observed.cluster.status.bootstrap is not None
    never_started = is_halted and not has_run and state.membership.quorum is not Quorum.HEALTHY
    if never_started:
        available = ConditionState("Available", "False", blocker.reason, blocker.message)
    if is_halted or not any(map(state.is_active, _CONTINUING_OPERATIONS)):
        progressing = ConditionState("Progressing", "False", blocker.reason, blocker.message)
    if degraded.status == "True" and not never_started:
        degraded = replace(degraded, message=sentences(degraded.message, blocker.message))
    else:
        degraded = ConditionState("Degraded", "True", blocker.reason, blocker.message)
    return available, progressing, degraded


def _keep_blocked_fields(state: ClusterState, status: EtcdClusterStatus) -> EtcdClusterStatus:
    """Keep the previous value of each field that would be derived from unreadable or copied records."""
    frozen: list[str] = []
    if state.is_blocked(Scope.DATA_OPERATIONS):
        frozen += ["restore", "restore_history", "recovery"]
    if state.is_blocked(Scope.EVERYTHING):
        frozen += ["bootstrap", "cluster_id", "endpoints"]
        if state.membership.quorum is not Quorum.HEALTHY:
            frozen.append("quorum_lost")
        if not state.applied.bootstrapped and state.observed.stateful_set is None:
            frozen.append("members")  # None was created. A pod with a member's name is another application's.
    return status.model_copy(update={name: getattr(state.observed.cluster.status, name) for name in frozen})


def _helpers(state: ClusterState) -> HelpersStatus | None:
    image = state.observed.agent_image
    return HelpersStatus(image=image, pull_secrets=state.observed.agent_pull_secrets) if image else None


def _restore(state: ClusterState, restore: RestoreProgress | None, outcome: Outcome) -> RestoreProgress | None:
    """Return the progress of the restore, with the rejected write or the member pod that blocks it."""
    if restore is None or restore.phase in ("Completed", "Failed", "Skipped"):
        return restore
    if outcome.error is not None:
        return restore.model_copy(update={"message": outcome.error.message, "error": outcome.error.message})
    # The members' pods create the volumes of a new cluster, and they must start again after a cutover.
    needs_members = not state.applied.bootstrapped or restore.cluster_id is not None
    problem = first_member_problem(state) if needs_members else None
    if problem is None or problem.reason not in _POD_START_REASONS:
        return restore.model_copy(update={"message": add_start_delay(state, restore.message)})
    message = restore.message if problem.message in restore.message else sentences(restore.message, problem.message)
    return restore.model_copy(update={"message": message, "error": restore.error or problem.message})


def has_changed(new: dict[str, Any], current: dict[str, Any] | None, quota: Quantity) -> bool:
    """Whether two serialized statuses differ, apart from small changes of the database sizes."""
    if current is None or _without_volatile_fields(new) != _without_volatile_fields(current):
        return True
    return abs(_largest_database_bytes(new) - _largest_database_bytes(current)) >= DB_SIZE_TOLERANCE * quota.bytes


def _largest_database_bytes(fields: dict[str, Any]) -> int:
    sizes = (Quantity(member["dbSize"]).bytes for member in fields.get("members", ()) if "dbSize" in member)
    return max(sizes, default=0)


def _without_volatile_fields(fields: dict[str, Any]) -> dict[str, Any]:
    members = [
        {key: value for key, value in member.items() if key not in VOLATILE_MEMBER_FIELDS}
        for member in fields.get("members") or []
    ]
    return {**fields, "members": members}


def _member_status(state: ClusterState, member: MemberState, reports: Reports, external: str | None) -> MemberStatus:
    reason, message = member.unhealthy_reason, sentences(member.unhealthy_message, reports.advice_for(member))
    for note in reports.about(member, ReportKind.MEMBER_STATE):
        reason, message = note.reason, note.message
    if state.applied.is_hibernated and member.pod is None:
        member_id = state.applied.member_record(member.name).member_id
        return MemberStatus(name=member.name, id=member_id or None, external=external, reason=reason)
    report = member.report
    leader = state.membership.leader
    period = unhealthy_period(state, member)
    return MemberStatus(
        name=member.name,
        id=member.member_id or None,
        role=member.role if member.list_entry else None,
        healthy=True if member.healthy else (False if member.down else None),
        leader=True if leader and leader.name == member.name else None,
        external=external,
        version=report.version if report else None,
        db_size=Quantity.from_bytes(report.db_size) if report else None,
        db_size_in_use=Quantity.from_bytes(report.db_size_in_use) if report else None,
        fsync_latency=fsync_latency(member),
        node=member.node,
        reason=reason or None,
        message=message or None,
        unhealthy_since=period.since if period else None,
        last_unhealthy_time=period.until if period else None,
    )


def _version(state: ClusterState) -> str | None:
    """Return the lowest running version, or the last reported one if no member responds."""
    versions = [m.report.version for m in state.membership.members if m.report]
    if versions:
        return min(versions, key=version_number)
    return state.observed.cluster.status.version


def _endpoints(state: ClusterState) -> Endpoints | None:
    applied = state.applied
    if not applied.bootstrapped:
        return None
    return Endpoints(
        client=client_endpoints(applied),
        members=tuple(applied.client_url(member) for member in applied.members),
        external=external_urls(state.observed, applied.client_scheme) or None,
        password_login=login_endpoint(applied) if is_login_open(state) else None,
    )


def _bootstrap(state: ClusterState) -> Bootstrap | None:
    applied = state.applied
    if not applied.bootstrapped:
        return None
    if applied.is_switching and not claims_have_new_cluster_id(state):
        # The claims must record the new cluster ID before the status does, because they outlive the EtcdCluster.
        return state.observed.cluster.status.bootstrap
    at = datetime.fromisoformat(applied.recorded_at) if applied.recorded_at else None
    return Bootstrap(cluster_id=applied.cluster_id, id=applied.bootstrap_id, recorded_at=at)


def _certificates(state: ClusterState) -> tuple[CertificateStatus, ...]:
    """Describe the certificate in each of the cluster's Secrets. Missing and unreadable certificates are omitted."""
    names = state.applied.names
    tls = state.applied.spec.tls
    secrets = [names.peer_ca, names.client_ca, names.peer_certificate, names.server_certificate, names.client_access]
    secrets.append(names.login)
    secrets += sorted(name for name in state.observed.objects.secrets if names.client_of_secret(name))
    secrets += sorted(name for name in state.observed.objects.secrets if name.startswith(names.binding_secret_prefix))
    statuses = []
    for name in secrets:
        try:
            certificate = inspect(state.observed.objects.secret_data(name).get("tls.crt", b""))
        except PKIError:
            continue
        renew_before = tls.ca_renew_before if certificate.is_ca else tls.renew_before
        statuses.append(
            CertificateStatus(
                name=name,
                type="CA" if certificate.is_ca else "Leaf",
                not_before=certificate.not_before,
                not_after=certificate.not_after,
                renewal_time=certificate.renewal_time(renew_before.as_timedelta()),
            )
        )
    return tuple(statuses)
