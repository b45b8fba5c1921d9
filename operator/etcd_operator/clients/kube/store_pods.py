"""Reads the pod with which a controller accesses a backup store."""

from dataclasses import dataclass, replace

from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import PODS
from etcd_operator.clients.kube.warning_events import list_warnings
from etcd_operator.clients.progress import ProgressReader
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.status import has_started
from etcd_operator.core.kube.views import Pod


@dataclass(frozen=True, kw_only=True, slots=True)
class StoreRunReader:
    kube: Kube
    images: AgentImage
    progress: ProgressReader
    operator_namespace: str

    async def observe(self, run: StoreRun) -> StoreRun:
        """Return the run with its pod, that pod's warnings and progress, and the agent's image. Raises `KubeError`."""
        namespace = run.owner.metadata.namespace
        pod = Pod.optional(await self.kube.get(PODS, namespace, run.task.name))
        warnings = await list_warnings(self.kube, namespace, pod, None) if pod and not has_started(pod) else []
        is_current = pod is not None and not pod.is_terminating and task_of(pod, Purpose.STORE) == run.task.id
        return replace(
            run,
            image=await self.images.name(),
            pod=pod,
            warnings=tuple(warnings),
            progress=await self.progress.measure(run.task.stages, pod) if pod and is_current else None,
            operator_namespace=self.operator_namespace,
        )
