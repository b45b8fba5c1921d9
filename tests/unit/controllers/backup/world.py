"""The real backup controller with a fake Kubernetes API."""

import asyncio
import json
from typing import Any

from etcd_operator.controllers.backup.controller import EtcdBackupController
from etcd_operator.core.kube.names import Manifest
from etcd_operator.runtime.controller import Key, Result
from support.backups import cluster, raw_backup, save_container_status
from support.fakes.api import Api
from support.fakes.context import make_context

KEY = Key("EtcdBackup", "home", "nightly")
_KEYS = {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}


class World(Api):
    """A fake API server with a restartable controller."""

    def __init__(self, **spec: Any) -> None:
        super().__init__()
        self.put(raw_backup(**spec))
        self.put({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3", "namespace": "home"}, "data": _KEYS})
        self.restart()

    def restart(self) -> None:
        self.controller = EtcdBackupController(make_context(self))

    def create_cluster(self) -> None:
        fields = cluster().model_dump(by_alias=True, exclude_none=True, mode="json")
        self.put({**fields, "apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdCluster"})

    def reconcile(self) -> Result:
        return asyncio.run(self.controller.reconcile(KEY, changed=True))

    def settle(self) -> None:
        """Reconcile until the controller stops writing."""
        for _ in range(10):
            before = len(self.writes)
            self.reconcile()
            if len(self.writes) == before:
                return
        raise AssertionError(f"the controller keeps writing: {self.writes}")

    def jobs(self) -> list[str]:
        return [name.rpartition("-")[2] for kind, _, name in self.objects if kind == "Job"]

    def finish_job(self, message: Manifest | None, condition: str = "Complete") -> None:
        """Finish the only Job with the given termination message. None means that its pod is gone."""
        ((_, _, name),) = [address for address in self.objects if address[0] == "Job"]
        job = self.objects["Job", "home", name]
        self.put({**job, "status": {"conditions": [{"type": condition, "status": "True"}]}})
        if message is not None:
            good = condition == "Complete"
            ended = {"terminated": {"message": json.dumps(message), "exitCode": int(not good)}}
            labels = {"batch.kubernetes.io/job-name": name}
            status = {"phase": "Succeeded" if good else "Failed", "containerStatuses": [save_container_status(ended)]}
            metadata = {"name": f"{name}-x", "namespace": "home", "labels": labels}
            self.put({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status})

    @property
    def status(self) -> Manifest:
        fields: Manifest = self.objects["EtcdBackup", "home", "nightly"]["status"]
        return fields

    def delete_backup(self) -> None:
        backup = self.objects["EtcdBackup", "home", "nightly"]
        self.put({**backup, "metadata": {**backup["metadata"], "deletionTimestamp": self.now}})
