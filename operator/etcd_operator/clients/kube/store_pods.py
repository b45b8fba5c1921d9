"""Reads the pod with which a controller accesses a backup store."""

from dataclasses import dataclass, replace

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.schedule import SCHEDULE_LABEL, EtcdBackupSchedule
from etcd_operator.api.source import Source
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDBACKUPSCHEDULES, PODS
from etcd_operator.clients.kube.warning_events import list_warnings
from etcd_operator.clients.progress import ProgressReader
from etcd_operator.core.backup.restorable import contents_of, not_found_problem
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.continuous.replay_pod import ReplaySource
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.status import has_started
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem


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


async def find_replay_source(kube: Kube, namespace: str, source: Source) -> ReplaySource | Problem:
    """Resolve the field `from` of a recovery to a point in time. Raises `KubeError`."""
    if source.store:
        return ReplaySource(store=source.store, base=source.name or "")
    assert source.schedule_ref is not None, "an EtcdBackup is its own point"
    name = source.schedule_ref.name
    schedule = await kube.get(ETCDBACKUPSCHEDULES, namespace, name)
    if schedule is None:
        return not_found_problem("EtcdBackupSchedule", name)
    spec = EtcdBackupSchedule.model_validate(schedule).spec
    if source.name:
        return ReplaySource(store=spec.store, base=source.name)
    accepted = await kube.scan(ETCDBACKUPS, namespace, _name_if_accepted, labels={SCHEDULE_LABEL: name})
    cluster = f"{namespace}/{spec.cluster_ref.name}"
    return ReplaySource(store=spec.store, schedule=name, cluster=cluster, accepted=tuple(sorted(accepted)))


def _name_if_accepted(backup: Manifest) -> str | None:
    contents = contents_of(EtcdBackup.model_validate(backup))
    return contents.name if contents.is_accepted else None
