"""Reads the pod with which a controller accesses a backup store."""

from dataclasses import replace

from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import PODS
from etcd_operator.clients.kube.warning_events import list_warnings
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.helper.status import has_started
from etcd_operator.core.kube.views import Pod


async def observe_store_run(kube: Kube, images: AgentImage, run: StoreRun) -> StoreRun:
    """Return the run with its pod, that pod's warnings, and the agent's image."""
    namespace = run.owner.metadata.namespace
    pod = Pod.optional(await kube.get(PODS, namespace, run.task.name))
    warnings = await list_warnings(kube, namespace, pod, None) if pod and not has_started(pod) else []
    return replace(run, image=await images.name(), pod=pod, warnings=tuple(warnings))
