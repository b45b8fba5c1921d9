"""The plan that every controller makes, and the steps that several controllers use.

A step describes one write, and `runtime.executor` sends it. Every step can be repeated, and the operator may crash
before or after it. A controller defines the steps that only it needs as further subclasses.
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from typing import Literal

from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import Manifest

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
class Delete(ObjectStep):
    """Delete an object if it exists."""

    propagation: Propagation = "Background"
    #: Overrides a pod's grace period. 0 deletes the object without waiting for the kubelet to stop the processes.
    grace_seconds: int | None = None

    def action(self) -> str:
        return f"delete {self.kind} {self.name}"


def describe_object(manifest: Manifest) -> str:
    """Return the kind and name, such as "Pod a-0"."""
    return f"{manifest['kind']} {manifest['metadata']['name']}"
