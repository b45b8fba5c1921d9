"""The result of planning: either a new phase to record, or steps to execute in the recorded phase."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from etcd_operator.api.base import ObjectMeta
from etcd_operator.api.migration import Finding, MigrationPhase
from etcd_operator.api.resource import CustomResource
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core import steps as base
from etcd_operator.core.etcd.model import Alarm, Endpoint
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import sentences
from etcd_operator.core.steps import Delete, MergePatch, Step


@dataclass(frozen=True, kw_only=True, slots=True)
class FenceStep(Step):
    """A request about the fence to the member at `endpoint`."""

    endpoint: Endpoint
    fence: Alarm


@dataclass(frozen=True, kw_only=True, slots=True)
class FenceTarget(FenceStep):
    """Raise the alarm that blocks writes to the target EtcdCluster."""

    def action(self) -> str:
        return "fence the target"


@dataclass(frozen=True, kw_only=True, slots=True)
class OpenTarget(FenceStep):
    """Disarm the alarm that blocks writes to the target EtcdCluster."""

    def action(self) -> str:
        return "enable writes on the target"


@dataclass(frozen=True, kw_only=True, slots=True)
class LiftSource(FenceStep):
    """Disarm the source's fence from the operator's process, because no pod can start."""

    def action(self) -> str:
        return "lift the source's fence"


@dataclass(frozen=True, kw_only=True, slots=True)
class Plan(base.Plan):
    """Each step is attempted even if an earlier one fails. None depends on `changes`, as the status write can fail."""

    #: New values for fields of the status.
    changes: Mapping[str, Any] = field(default_factory=dict)


def enter(phase: MigrationPhase, **changes: Any) -> Plan:
    """Write a phase to the status. Its work starts in the next reconcile, which reads the status back."""
    return Plan(changes={"phase": phase, **changes}, requeue_after=0.0)


def cancel(observed: Observation, reason: str, *messages: str) -> Plan:
    """Enter the phase Canceling, record the cause, and retire the confirmed ID."""
    cause = Finding(reason=reason, message=sentences(*messages))
    return enter("Canceling", attempt=observed.attempt.model_copy(update={"cancellation": cause}), cutover_id=None)


def delete_object(kind: str, live: KubeObject | None) -> tuple[Step, ...]:
    """Delete an object unless it is missing or terminating."""
    return () if live is None or live.is_terminating else (Delete(kind=kind, name=live.name, uid=live.uid),)


def delete_resource(kind: str, metadata: ObjectMeta) -> tuple[Step, ...]:
    """Delete one of the operator's resources unless it is terminating."""
    return () if metadata.deletion_timestamp else (Delete(kind=kind, name=metadata.name, uid=metadata.uid),)


def patch_resource(resource: CustomResource, body: Manifest) -> Step:
    """Send a merge patch to one of the operator's resources, unless it is gone or was recreated."""
    metadata = resource.metadata
    return MergePatch(kind=resource.kind, name=metadata.name, uid=metadata.uid, body=body, may_be_gone=True)
