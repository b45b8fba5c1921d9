"""Runs one shard with controllers that only report when they would act: `python -m integration.toy_shard`.

A reconcile has several steps. Each checks the write guard, like a request to etcd, and prints one JSON line.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Sequence

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.caching_client import CachingKube
from etcd_operator.clients.kube.errors import LeadershipLost
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.core.kube.names import Manifest
from etcd_operator.main import serve
from etcd_operator.runtime import logs
from etcd_operator.runtime.controller import BaseController, Context, Controller, Memory, Result
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.settings import Settings
from etcd_operator.runtime.shards import with_shard_gate

STEP_SECONDS = 0.04


class ToyClusterController(BaseController[Memory]):
    kind = "EtcdCluster"
    memory_type = Memory
    steps = 3

    async def sync(self, memory: Memory, raw: Manifest) -> Result:
        return await self.poll(memory)

    async def poll(self, memory: Memory) -> Result:
        started_at = time.time()
        for _ in range(self.steps):
            await asyncio.sleep(STEP_SECONDS)
            at = time.time()
            if not self._kube.may_write():
                raise LeadershipLost(str(memory.key))
            print(json.dumps({"kind": self.kind, "started_at": started_at, "at": at}), flush=True)
        return Result(requeue_after=0.01)


class ToyBackupController(ToyClusterController):
    """Takes longer than the cluster's controller, so that it is usually running when the cluster could be released."""

    kind = "EtcdBackup"
    steps = 10


def compose(kube: CachingKube, events: EventRecorder, settings: Settings, metrics: Metrics) -> Sequence[Controller]:
    context = Context(
        kube=kube,
        cache=kube.cache,
        etcd=EtcdClient(),
        events=events,
        settings=settings,
        on_object=metrics.record_object,
    )
    return with_shard_gate(context, [ToyClusterController(context), ToyBackupController(context)])


def main() -> None:
    settings = Settings.from_environment()
    logs.configure(format_=settings.log_format, level=settings.log_level)
    code = asyncio.run(serve(settings, compose))
    sys.stderr.flush()
    os._exit(code)


if __name__ == "__main__":
    main()
