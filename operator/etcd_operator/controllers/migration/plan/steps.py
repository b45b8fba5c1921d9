"""The result of planning: either a new phase to record, or steps to execute in the recorded phase."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from etcd_operator.api.base import ObjectMeta
from etcd_operator.api.migration import Finding, MigrationPhase
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core.etcd.model import Alarm, Endpoint
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import Problem, sentences


@dataclass(frozen=True, slots=True)
class Create:
    manifest: Manifest


@dataclass(frozen=True, slots=True)
class ApplyPolicy:
    """Create or update the NetworkPolicy. The pods may work without it, so a rejection blocks nothing."""

    manifest: Manifest


@dataclass(frozen=True, slots=True)
class ApplyRecord:
    """Create or update the fence record."""

    manifest: Manifest = field(repr=False)


@dataclass(frozen=True, slots=True)
class Patch:
    """Send a merge patch to the object with this UID."""

    kind: str
    metadata: ObjectMeta
    changes: Manifest


@dataclass(frozen=True, slots=True)
class Delete:
    kind: str
    name: str
    uid: str
    #: Empty for the namespace of the EtcdMigration.
    namespace: str = ""


@dataclass(frozen=True, slots=True)
class FenceTarget:
    """Raise the alarm that blocks writes to the target EtcdCluster (`core.etcd.fence`)."""

    endpoint: Endpoint
    fence: Alarm


@dataclass(frozen=True, slots=True)
class OpenTarget:
    """Disarm the alarm that blocks writes to the target EtcdCluster."""

    endpoint: Endpoint
    fence: Alarm


@dataclass(frozen=True, slots=True)
class LiftSource:
    """Disarm the source's fence from the operator's process, because no pod can start."""

    endpoint: Endpoint
    fence: Alarm


Step = Create | ApplyPolicy | ApplyRecord | Patch | Delete | FenceTarget | OpenTarget | LiftSource


@dataclass(frozen=True, kw_only=True, slots=True)
class Plan:
    """What one reconcile does. A step never depends on `changes`, because the status write can fail.

    Attributes:
        changes: New values for fields of the status.
        steps: Independent writes. Each is attempted even if an earlier one fails.
        waiting: What the phase waits for, as a sentence.
        problem: What needs the user's attention.
        requeue_after: Seconds until the next reconcile without an event. None uses the default of the phase.
    """

    changes: Mapping[str, Any] = field(default_factory=dict)
    steps: tuple[Step, ...] = ()
    waiting: str = ""
    problem: Problem | None = None
    requeue_after: float | None = None


def enter(phase: MigrationPhase, **changes: Any) -> Plan:
    """Write a phase to the status. Its work starts in the next reconcile, which reads the status back."""
    return Plan(changes={"phase": phase, **changes}, requeue_after=0.0)


def abort(observed: Observation, reason: str, *messages: str) -> Plan:
    """Enter the phase Aborting, and record the cause."""
    cause = Finding(reason=reason, message=sentences(*messages))
    return enter("Aborting", attempt=observed.attempt.model_copy(update={"abort": cause}))


def delete_object(kind: str, live: KubeObject | None) -> tuple[Step, ...]:
    """Delete an object unless it is missing or terminating."""
    return () if live is None or live.is_terminating else (Delete(kind, live.name, live.uid),)


def delete_resource(kind: str, metadata: ObjectMeta) -> tuple[Step, ...]:
    """Delete one of the operator's resources unless it is terminating."""
    return () if metadata.deletion_timestamp else (Delete(kind, metadata.name, metadata.uid),)
