"""Executes the steps of an EtcdBackupSchedule."""

from dataclasses import replace

from etcd_operator.clients.kube.errors import Conflict
from etcd_operator.core.steps import Apply, Step
from etcd_operator.runtime.executor import Executor


class ScheduleExecutor(Executor):
    """Reports a backup whose name is taken. An EtcdBackup with that name is not one of this schedule's."""

    async def send(self, step: Step) -> None:
        if isinstance(step, Apply):
            step = replace(step, manifest=await self.complete_helper(step.manifest))
        await super().send(step)

    def grace_seconds(self, error: Exception) -> float | None:
        return 0.0 if isinstance(error, Conflict) and error.already_exists else super().grace_seconds(error)
