"""The plan that every controller makes, and the steps that several controllers use.

A step describes one write, and `runtime.executor` sends it. Every step can be repeated, and the operator may crash
before or after it. A controller defines the steps that only it needs as further subclasses.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from etcd_operator.api.resource import CustomResource
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem

Propagation = Literal["Background", "Foreground", "Orphan"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Step(ABC):
    """One write to Kubernetes or etcd."""

    #: Why the write is needed, as a sentence for the user.
    reason: str = ""
    #: Emitted for the reconciled object after the write has succeeded.
    event: Event | None = None

    @abstractmethod
    def action(self) -> str:
        """Describe the write in words that can follow "Cannot". They also identify it across reconciles."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Plan:
    """What one reconcile does.

    Attributes:
        waiting: What the object waits for, as a sentence, or "".
        problem: What blocks the object.
        requeue_after: Seconds until the next reconcile without an event. None leaves that to the controller.
    """

    steps: tuple[Step, ...] = ()
    waiting: str = ""
    problem: Problem | None = None
    requeue_after: float | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Create(Step):
    """Create an object. If its name is taken, the step fails unless `may_exist` is true."""

    manifest: Manifest = field(repr=False)
    may_exist: bool = False

    def action(self) -> str:
        return f"create {describe_object(self.manifest)}"


@dataclass(frozen=True, kw_only=True, slots=True)
class Apply(Step):
    """Server-side apply of a whole object."""

    manifest: Manifest = field(repr=False)

    def action(self) -> str:
        return f"apply {describe_object(self.manifest)}"


@dataclass(frozen=True, kw_only=True, slots=True)
class ApplyPolicy(Apply):
    """Apply the NetworkPolicy of helper pods. They may work without it, so a rejection only causes an event."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SetStatus(Step):
    """Replace the status of an object other than the reconciled one, if it still exists."""

    manifest: Manifest = field(repr=False)
    status: Manifest
    #: Emitted for that object.
    own_event: Event

    def action(self) -> str:
        return f"update the status of {describe_object(self.manifest)}"


@dataclass(frozen=True, kw_only=True, slots=True)
class ObjectStep(Step):
    """A write to an existing object."""

    kind: str
    name: str
    #: Empty for the namespace of the reconciled object.
    namespace: str = ""
    #: If set, an object with another UID is not changed.
    uid: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Patch(ObjectStep):
    """Send a merge patch. If the object does not exist, the step fails unless `may_be_gone` is true."""

    #: If set, the step fails with a conflict if the object has another version.
    resource_version: str = ""
    may_be_gone: bool = False

    def action(self) -> str:
        return f"patch {self.kind} {self.name}"

    @abstractmethod
    def changes(self) -> Manifest:
        """Return the patch without its preconditions."""


@dataclass(frozen=True, kw_only=True, slots=True)
class MergePatch(Patch):
    """Send the merge patch `body`."""

    body: Manifest

    def changes(self) -> Manifest:
        return self.body


@dataclass(frozen=True, kw_only=True, slots=True)
class Delete(ObjectStep):
    """Delete an object if it exists."""

    propagation: Propagation = "Background"
    #: Overrides a pod's grace period. 0 deletes the object without waiting for the kubelet to stop the processes.
    grace_seconds: int | None = None
    #: Whether to ignore a rejection, because the garbage collector deletes the object later.
    is_optional: bool = False

    def action(self) -> str:
        return f"delete {self.kind} {self.name}"


def describe_object(manifest: Manifest) -> str:
    """Return the kind and name, such as "Pod a-0"."""
    return f"{manifest['kind']} {manifest['metadata']['name']}"


def update_metadata(
    resource: CustomResource,
    *,
    annotations: Mapping[str, str] | None = None,
    finalizers: Mapping[str, bool] | None = None,
    reason: str = "",
    event: Event | None = None,
) -> tuple[Step, ...]:
    """Return a patch that fails if the resource has changed, or no step if the metadata is already as wanted.

    Args:
        annotations: The annotations to set.
        finalizers: Whether the resource should have each of these finalizers. Other finalizers are kept.
    """
    metadata, finalizers = resource.metadata, finalizers or {}
    changes: Manifest = {}
    if annotations and not annotations.items() <= metadata.annotations.items():
        changes["annotations"] = dict(annotations)
    kept = [name for name in metadata.finalizers if finalizers.get(name, True)]
    added = [name for name, is_wanted in finalizers.items() if is_wanted and name not in kept]
    if (*kept, *added) != metadata.finalizers:
        changes["finalizers"] = [*kept, *added]
    if not changes:
        return ()
    patch = MergePatch(
        kind=resource.kind,
        name=metadata.name,
        uid=metadata.uid,
        resource_version=metadata.resource_version,
        body={"metadata": changes},
        reason=reason,
        event=event,
    )
    return (patch,)
