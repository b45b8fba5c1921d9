"""Executes the steps of an ApiServerBinding, in the operator's own cluster and in a target kubeadm cluster."""

from dataclasses import dataclass, replace

from etcd_operator.api.pods import HelperSpec
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Unavailable
from etcd_operator.clients.kube.resources import CONFIGMAPS, PODS, SECRETS
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.plan.steps import DeleteAgent, DeleteAgentSecret, PatchKubeadmConfig, StartAgent
from etcd_operator.controllers.binding.resources import KUBE_SYSTEM, agent_name, agent_pod, agent_secret
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.steps import MergePatch, Step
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
        """Treat a temporary failure to patch a record as a rejection, so that it does not hold up the other writes."""
        failure = await super().attempt(step, rule)
        is_record = isinstance(step, MergePatch) and step.kind == "ConfigMap"
        if failure is None or not (is_record and isinstance(failure.error, Unavailable)):
            return failure
        return replace(failure, rejection=self.describe(step.action(), failure.error))

    async def send(self, step: Step) -> None:
        match step:
            case StartAgent():
                await self._start_agent(step)
            case DeleteAgent():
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
