"""The steps of an EtcdRestore."""

from dataclasses import dataclass, field

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION, RestoreRequest
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.backup.restorable import damaged_backup_status
from etcd_operator.core.kube.conditions import Event, as_json
from etcd_operator.core.kube.names import RESTORE_FINALIZER, Manifest
from etcd_operator.core.problem import sentences
from etcd_operator.core.steps import MergePatch, Step, describe_object, update_metadata


@dataclass(frozen=True, kw_only=True, slots=True)
class MarkDamaged(Step):
    """Mark an EtcdBackup as damaged, so that schedules do not count it as good and restores do not use it."""

    backup: Manifest = field(repr=False)
    status: Manifest

    def action(self) -> str:
        return f"update the status of {describe_object(self.backup)}"


def set_request(observed: Observation, request: RestoreRequest | None, event: Event | None = None) -> Step:
    """Annotate the EtcdCluster with the request, or withdraw the request if it is None.

    The step fails if the EtcdCluster has changed since it was read. Another restore may have been requested, or the
    members may have begun to switch to the restored data.
    """
    assert observed.cluster is not None
    version = observed.cluster.metadata.resource_version
    value = request.model_dump_json(by_alias=True, exclude_none=True) if request else None
    body = {"metadata": {"annotations": {RESTORE_ANNOTATION: value}}}
    return MergePatch(kind="EtcdCluster", name=observed.cluster_name, resource_version=version, body=body, event=event)


def submit(observed: Observation, request: RestoreRequest, event: Event | None = None) -> tuple[Step, ...]:
    """Submit a request. The finalizer comes first, so that a deletion of the EtcdRestore withdraws the request."""
    finalizer = update_metadata(observed.restore, finalizers={RESTORE_FINALIZER: True})
    return (*finalizer, set_request(observed, request, event))


def mark_damaged_backup(observed: Observation) -> tuple[Step, ...]:
    """Return the step that marks the source EtcdBackup, if this restore found it damaged."""
    if observed.damaged_backup is None:
        return ()
    status = damaged_backup_status(EtcdBackup.model_validate(observed.damaged_backup), observed.damage, observed.at)
    reason = f"EtcdRestore {observed.restore.metadata.name} rejected this backup: {sentences(observed.damage)}"
    return (MarkDamaged(backup=observed.damaged_backup, status=as_json(status), reason=reason),)
