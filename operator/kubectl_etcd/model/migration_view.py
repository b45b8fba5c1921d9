"""Lays out the output of `kubectl etcd migrate status`. `migrate start` prints the same view after its checks."""

from collections.abc import Iterator, Sequence
from datetime import datetime

from rich.console import Group, RenderableType
from rich.text import Text

from etcd_operator.api.migration import CANCELABLE_PHASES, EtcdMigration, Finding
from etcd_operator.core.kube.conditions import find_condition
from kubectl_etcd.model.formats import moment, phase_text, relative, table
from kubectl_etcd.model.migrations import is_current, is_cutover_requested, secret_name
from kubectl_etcd.model.overview import NextStep
from kubectl_etcd.model.status_view import steps_view

LIFT_FENCE_PURPOSE = (
    "Only if the operator is unavailable and the phase is not yet Switching, let the source accept writes again. "
    "Run this command in a directory with one file for each key of the source's Secrets. "
    "The command disarms all alarms, so first check that `alarm list` shows only the migration's alarm (the fence)"
)
_SOURCE_WRITES = {"True": Text("rejected (fenced)", "yellow"), "False": Text("not fenced")}


def migration_view(migration: EtcdMigration, now: datetime, scope: str) -> Group:
    """Lay out the migration's status. `scope` has the flags, such as -n, to append to suggested commands."""
    metadata, status = migration.metadata, migration.status
    title = Text(f"EtcdMigration {metadata.namespace}/{metadata.name}: ", "bold")
    parts: list[RenderableType] = [title + phase_text(status.phase)]
    if not is_current(migration):
        warning = "The status below may be out of date. The operator has not processed the current spec."
        parts.append(Text(warning, "bold yellow"))
    if metadata.deletion_timestamp:
        parts.append(Text("The EtcdMigration is being deleted.", "bold yellow"))
    if status.message:
        parts.append(Text(status.message))
    parts += ["", table(("", ""), ((Text(f"{label}:", "bold"), value) for label, value in _facts(migration, now)))]
    parts += _findings_view("Blockers", status.blockers, "red")
    if status.phase != "Completed":  # The warnings are about the cutover.
        parts += _findings_view("Warnings", status.warnings, "yellow")
    return Group(*parts, *steps_view(migration_steps(migration, scope)))


def _facts(migration: EtcdMigration, now: datetime) -> Iterator[tuple[str, Text | str]]:
    status = migration.status
    source = status.source
    reference = migration.spec.source.unmanaged_etcd_ref
    names = [f"UnmanagedEtcd {reference.name}"] if reference else []
    yield "Source", "\n".join((*names, *((source and source.endpoints) or migration.connection.endpoints)))
    if source:
        yield "Version", f"etcd {source.version}, cluster ID {source.cluster_id}, members: {source.members}"
        yield "Data", f"{source.size}, keys: {source.keys}, leases: {source.leases}, revision: {source.revision}"
        yield "Authentication", "enabled" if source.authentication_enabled else "disabled"
        yield "Checked", relative(source.checked_at, now)
    yield "Target", f"EtcdCluster {migration.spec.cluster_ref.name}"
    if status.binding:
        yield "Binding", status.binding
    if status.estimated_downtime and not status.opened_at:
        yield "Estimated downtime", str(status.estimated_downtime)
    if status.attempt and (fenced := find_condition(status.conditions, "SourceFenced")):
        writes = _SOURCE_WRITES.get(fenced.status, Text("unknown", "yellow"))
        if status.opened_at and fenced.status == "True":
            writes = Text.assemble(writes, " when last checked, before the target accepted writes")
        yield "Source writes", writes
    if status.expires_at and status.phase in CANCELABLE_PHASES:
        yield "Expires", moment(status.expires_at, now)
    if status.attempt and status.attempt.cancellation:
        yield "Last cancellation", f"{status.attempt.cancellation.reason}: {status.attempt.cancellation.message}"
    if proof := status.verification:
        yield "Verified equal", f"keys: {proof.keys}, leases: {proof.leases}, revision: {proof.revision}"
    if status.opened_at:
        yield "Target writable since", moment(status.opened_at, now)


def _findings_view(title: str, findings: Sequence[Finding], style: str) -> Iterator[Text]:
    if findings:
        yield Text(f"\n{title}:", "bold")
    for finding in findings:
        yield Text.assemble((f"  {finding.reason}: ", style), finding.message)


def migration_steps(migration: EtcdMigration, scope: str) -> list[NextStep]:
    """Return the commands to run next."""
    steps = [NextStep(purpose, f"kubectl {command} {scope}") for purpose, command in _kubectl_steps(migration)]
    if migration.status.lift_fence_command:
        steps.append(NextStep(LIFT_FENCE_PURPOSE, migration.status.lift_fence_command))
    return steps


def _kubectl_steps(migration: EtcdMigration) -> Iterator[tuple[str, str]]:
    name, phase = migration.metadata.name, migration.status.phase
    if phase == "Completed":
        yield from _steps_after_completion(migration)
    elif is_cutover_requested(migration):
        yield "Follow the cutover", f"etcd migrate cutover {name}"
        if phase != "Switching":
            yield "Cancel the cutover", f"etcd migrate cancel {name}"
    elif phase == "Blocked":
        yield "After you have fixed the blockers, see the result of the next check", f"etcd migrate status {name}"
        yield _step_to_correct_source(migration)
    elif phase == "ReadyForCutover":
        yield "Start the cutover when your clients can tolerate a pause in writes", f"etcd migrate cutover {name}"
    elif phase == "Canceled":
        yield "After you have fixed the cause, try again", f"etcd migrate cutover {name}"
    else:
        yield "Follow the progress", f"get etcdmigration {name} --watch"


def _step_to_correct_source(migration: EtcdMigration) -> tuple[str, str]:
    reference, name = migration.spec.source.unmanaged_etcd_ref, migration.metadata.name
    if reference and migration.status.connection:
        return "To use other addresses or credentials, edit the source", f"edit unmanagedetcd {reference.name}"
    return "To use other addresses or credentials, delete the migration and start again", f"delete etcdmigration {name}"


def _steps_after_completion(migration: EtcdMigration) -> Iterator[tuple[str, str]]:
    name, spec = migration.metadata.name, migration.spec
    yield "Check the new cluster", f"etcd status {spec.cluster_ref.name}"
    purpose = "When the new cluster has a backup, delete the migration and its snapshot"
    if spec.kubeadm:
        yield "When you no longer need the stacked etcd, stop it", f"etcd migrate retire {name}"
        purpose += f". Keep Secret {spec.kubeadm.kubeconfig_ref.name}, which the binding uses"
    yield purpose, f"delete etcdmigration {name}"
    created = (secret_name(name, "source-tls"), secret_name(name, "source-password"))
    references = (spec.source.tls_ref, spec.source.password_ref)
    if secrets := [reference.name for reference in references if reference and reference.name in created]:
        yield "Then delete the source's credentials", f"delete secret {' '.join(secrets)}"
