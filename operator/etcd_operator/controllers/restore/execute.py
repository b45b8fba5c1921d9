"""Executes the steps of an EtcdRestore."""

from contextlib import suppress

from etcd_operator.clients.kube.errors import NotFound
from etcd_operator.controllers.restore.plan.steps import MarkDamaged
from etcd_operator.core.backup.reasons import BackupReason
from etcd_operator.core.kube.conditions import status_manifest
from etcd_operator.core.steps import Step
from etcd_operator.runtime.executor import Executor


class RestoreExecutor(Executor):
    """Adds the step that changes the status of an EtcdBackup."""

    async def send(self, step: Step) -> None:
        if not isinstance(step, MarkDamaged):
            await super().send(step)
            return
        with suppress(NotFound):
            await self.kube.apply_status(status_manifest(step.backup, step.status))
        self.context.events.emit(step.backup, "Warning", BackupReason.DAMAGED, step.reason)
