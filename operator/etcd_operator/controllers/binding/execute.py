"""Executes the steps of an ApiServerBinding, in the operator's own cluster and in a target kubeadm cluster."""

from dataclasses import dataclass, replace

from etcd_operator.api.pods import HelperSpec
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict, NotFound
from etcd_operator.clients.kube.resources import CONFIGMAPS, PODS, SECRETS
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.plan.steps import (
    DeleteAgent,
    DeleteAgentSecret,
    PatchKubeadmConfig,
    PatchRecordFirst,
    StartAgent,
)
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.steps import Step
from etcd_operator.runtime.executor import Executor, Failure


@dataclass(frozen=True, kw_only=True)
class BindingExecutor(Executor):
    """Executes the steps that were planned from `observed`."""

    observed: Observation
    control_planes: ControlPlanes

    @property
    def _target(self) -> Kube:
        return self.control_planes.client(self.observed.binding)

    async def attempt(self, step: Step, rule: str = "") -> Failure | None:
        failure = await super().attempt(step, rule)
        if failure is None or failure.rejection or not isinstance(step, PatchRecordFirst):
            return failure
        if isinstance(failure.error, Conflict | NotFound):
            return failure  # The record has changed, and the next plan can write it.
        return replace(failure, rejection=self.describe(step.action(), failure.error))

    async def send(self, step: Step) -> None:
        match step:
            case StartAgent():
                await self._start_agent(step)
            case DeleteAgent():
                self.control_planes.forget_agent(self.observed.binding, step.pod.name)
                await self._target.delete(PODS, KUBE_SYSTEM, step.pod.name, uid=step.pod.uid)
            case DeleteAgentSecret():
                await self._target.delete(SECRETS, KUBE_SYSTEM, step.name)
            case PatchKubeadmConfig():
                await self._target.patch(CONFIGMAPS, KUBE_SYSTEM, step.name, step.body)
            case _:
                await super().send(step)

    async def _start_agent(self, step: StartAgent) -> None:
        observed, node = self.observed, step.node
        assert observed.control_plane is not None
        # Only a Secret with our labels is overwritten. Creating one fails if the name is taken.
        write = self._target.apply if agent_name(node) in observed.control_plane.secrets else self._target.create
        await write(agent_secret(node, step.task, step.files))
        settings = observed.binding.spec.helpers or HelperSpec()
        pod = agent_pod(
            node, step.task, step.files, binding=observed.identity, image=observed.agent_image, settings=settings
        )
        await self._target.create(with_pull_secrets(pod, self.context.settings.agent_pull_secrets))
