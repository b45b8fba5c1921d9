"""Reading what an EtcdBackup is judged by: of one that has ended, nothing but itself.

I/O, no judgement.

Asking a running backup how far it is, at its pod's own address; see `agent.progress`.

I/O. A pod that does not answer, because a network policy keeps the operator off or it has only just begun, is no news.
"""

import asyncio
import json
from dataclasses import replace
from datetime import UTC, datetime
from time import monotonic

from etcd_operator.api import EtcdBackup, EtcdCluster
from etcd_operator.clients.kube import Kube, Manifest
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.clients.kube.resources import ETCDBACKUPS, ETCDCLUSTERS, JOBS, PODS, PVCS, SECRETS
from etcd_operator.controllers.backup.resources import job_name
from etcd_operator.controllers.backup.state import HowFar, Observation, saves
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.helper.protocol import PROGRESS_PORT

#: Set by Kubernetes on a Job's pods.
_JOB_NAME = "batch.kubernetes.io/job-name"

#: Seconds to connect and to answer; bytes that are read.
PATIENCE, LONGEST = 1.0, 1024
#: Seconds for which an answer holds. It changes the EtcdBackup's status, which has that looked at again: were the
#: program asked anew then, there would be no pause between two questions and two writes.
HOLDS = 1.0


class Observer:
    """Reads EtcdBackups; safe for any number of concurrent callers."""

    def __init__(self, kube: Kube, images: AgentImage) -> None:
        self._kube = kube
        self._images = images
        self._progresses = Progresses()

    async def seen(self, namespace: str, name: str) -> Observation | None:
        """The EtcdBackup and what there is of its Job, or else what a Job would need; `None` when it is gone."""
        raw = await self._kube.get(ETCDBACKUPS, namespace, name)
        if raw is None:
            return None
        observed = Observation(backup=EtcdBackup.model_validate(raw), raw=raw, at=datetime.now(UTC))
        if observed.backup.metadata.deletion_timestamp:
            return await self._with_job(observed, "remove")
        return observed if observed.ended else await self._with_job(observed, "save")

    async def job(self, observed: Observation, purpose: str) -> Manifest | None:
        """One of the EtcdBackup's Jobs."""
        return await self._kube.get(JOBS, observed.backup.metadata.namespace, job_name(observed.backup, purpose))

    async def _with_job(self, observed: Observation, purpose: str) -> Observation:
        """The same with that Job, or with what it needs where there is none."""
        namespace = observed.backup.metadata.namespace
        job = await self.job(observed, purpose)
        if job is None:
            return await self._with_needs(replace(observed, job=None, pods=(), progress=None))
        pods = await self._kube.list(PODS, namespace, labels={_JOB_NAME: job["metadata"]["name"]})
        pods.sort(key=lambda pod: (str(pod["metadata"]["creationTimestamp"]), str(pod["metadata"]["name"])))
        address = _saving_at(pods[-1]) if pods else ""
        progress = await self._progresses.at(address) if address else None
        return replace(observed, job=job, pods=tuple(pods), progress=progress)

    async def _with_needs(self, observed: Observation) -> Observation:
        namespace, spec = observed.backup.metadata.namespace, observed.backup.spec
        names = tuple(store_access(spec.store, observed.backup.metadata.name).secrets)
        image = await self._images.name()
        cluster, claim, *secrets = await asyncio.gather(
            self._kube.get(ETCDCLUSTERS, namespace, spec.cluster_ref.name),
            self._kube.get(PVCS, namespace, spec.store.volume.claim_name) if spec.store.volume else _nothing(),
            *(self._kube.get(SECRETS, namespace, name) for name in names),
        )
        return replace(
            observed,
            image=image,
            cluster=EtcdCluster.model_validate(cluster) if cluster else None,
            claim=claim is not None,
            secrets={
                name: frozenset(secret.get("data") or ()) if secret else None
                for name, secret in zip(names, secrets, strict=True)
            },
        )


async def _nothing() -> Manifest | None:
    return None


def _saving_at(pod: Manifest) -> str:
    """The address of a pod that saves a backup just now; empty for any other."""
    return str(pod["status"].get("podIP") or "") if saves(pod) else ""


class Progresses:
    """How far running backups are, each asked once in `HOLDS` seconds at most."""

    def __init__(self) -> None:
        self._told: dict[str, tuple[float, HowFar | None]] = {}

    async def at(self, address: str) -> HowFar | None:
        """What the program at that address said last."""
        now = monotonic()
        self._told = {pod: told for pod, told in self._told.items() if now - told[0] < HOLDS}
        if address not in self._told:
            self._told[address] = (now, await how_far(address))
        return self._told[address][1]


async def how_far(address: str, port: int = PROGRESS_PORT) -> HowFar | None:
    """What the program at that address says; `None` where it says nothing that makes sense."""
    try:
        async with asyncio.timeout(PATIENCE):
            reader, writer = await asyncio.open_connection(address, port)
            try:
                told = json.loads(await reader.read(LONGEST))
            finally:
                writer.close()
        return HowFar(phase=str(told["phase"])[:20], done=int(told["done"]), total=int(told["total"]))
    except (OSError, ValueError, KeyError, TypeError):  # TimeoutError is an OSError
        return None
