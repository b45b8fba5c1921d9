"""The plan of an ApiServerBinding, and the steps that only a binding has."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.task import Task
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject, Pod
from etcd_operator.core.steps import MergePatch, Plan, Step


@dataclass(frozen=True, kw_only=True, slots=True)
class BindingPlan(Plan):
    """What one reconcile of a binding does. Its steps run in order."""

    #: Emitted after all steps have succeeded.
    events: tuple[Event, ...] = ()
    #: The digest of the configuration that the steps apply to the workload, if any.
    applied_digest: str = ""
    #: If the steps undo an external edit: the node, or "" for a workload, and who made the edit.
    correction: tuple[str, str] | None = None
    #: Whether the API servers already have the desired configuration.
    is_configured: bool = False
    #: Whether the full status waits for the next reconcile, which follows at once and observes what the steps wrote.
    defers_status: bool = False
    #: Whether the steps create all tenant markers.
    marks_tenants: bool = False

    @property
    def is_idle(self) -> bool:
        """Whether the binding is steady or blocked, so that there is nothing to write or to wait for."""
        return not self.steps and self.requeue_after is None

    @property
    def is_pending(self) -> bool:
        """Whether the binding makes progress, and its next step can follow immediately."""
        return self.requeue_after == 0


@dataclass(frozen=True, kw_only=True, slots=True)
class PatchRecordFirst(MergePatch):
    """Patch the record before urgent steps or reports. Even a temporary failure is a rejection, so they proceed."""


@dataclass(frozen=True, kw_only=True, slots=True)
class StartAgent(Step):
    """Start an agent pod that edits the node's kube-apiserver manifest."""

    node: str
    task: Task
    files: Mapping[str, bytes] = field(repr=False)

    def action(self) -> str:
        return f"start Pod {KUBE_SYSTEM}/{agent_name(self.node)} in the kubeadm cluster"


@dataclass(frozen=True, kw_only=True, slots=True)
class DeleteAgent(Step):
    """Delete an agent pod so that another can start. `drifted` means that an external edit undid its change."""

    node: str
    pod: Pod
    drifted: bool = False

    def action(self) -> str:
        return f"delete Pod {KUBE_SYSTEM}/{self.pod.name} in the kubeadm cluster"


@dataclass(frozen=True, kw_only=True, slots=True)
class DeleteAgentSecret(Step):
    """Delete the Secret of a finished agent."""

    name: str

    def action(self) -> str:
        return f"delete Secret {KUBE_SYSTEM}/{self.name} in the kubeadm cluster"


@dataclass(frozen=True, kw_only=True, slots=True)
class PatchKubeadmConfig(Step):
    """Send a merge patch to the kubeadm-config ConfigMap."""

    name: str
    body: Manifest

    def action(self) -> str:
        return f"patch ConfigMap {KUBE_SYSTEM}/{self.name} in the kubeadm cluster"


AgentStep = StartAgent | DeleteAgent | DeleteAgentSecret


def patch_object(
    live: KubeObject | None, body: Manifest | None, step_type: type[MergePatch] = MergePatch
) -> tuple[Step, ...]:
    """Patch an object in the operator's own cluster. Return no step without a `body`."""
    if live is None or body is None:
        return ()
    return (step_type(kind=live.kind, name=live.name, namespace=live.namespace, body=body),)


def patch_kubeadm_config(observed: Observation, body: Manifest | None) -> tuple[Step, ...]:
    """Patch the kubeadm-config ConfigMap. Return no step without a `body`."""
    return (PatchKubeadmConfig(name=KubeObject(observed.kubeadm_config).name, body=body),) if body else ()
