"""Executes the steps of an EtcdBackupSchedule."""

from etcd_operator.clients.kube.errors import Conflict
from etcd_operator.runtime.executor import Executor


class ScheduleExecutor(Executor):
    """Reports a backup whose name is taken. An EtcdBackup with that name is not one of this schedule's."""

    def grace_seconds(self, error: Exception) -> float | None:
        return 0.0 if isinstance(error, Conflict) and error.already_exists else super().grace_seconds(error)
