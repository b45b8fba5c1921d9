"""Looks in the EtcdCluster for evidence that a hosted API server uses it. See `core.apiserver.leases`."""

import asyncio
from dataclasses import dataclass
from datetime import datetime

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import read_pages
from etcd_operator.controllers.binding.observe.destinations import Destinations, desired_storage
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig, desired_servers
from etcd_operator.controllers.binding.state.instances import describe_instance
from etcd_operator.controllers.binding.state.observation import LeaseEvidence, Observation
from etcd_operator.core.apiserver.leases import lease_key_prefixes, lease_keys
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.kube.views import Pod

#: A ready API server has missed five renewals after this time.
RENEWAL_TIMEOUT_SECONDS = 60.0
#: For each server. The read must not delay the correction of a workload for long.
_READ_TIMEOUT_SECONDS = 3.0

#: The etcd cluster ID, a pod's name and its start time. Revisions of different etcd clusters are not comparable.
ProcessKey = tuple[str, str, datetime | None]


@dataclass(kw_only=True, slots=True)
class LeaseWatch:
    """The wait for one process to renew a lease.

    Attributes:
        revision: etcd's revision after the process had started. A predecessor's or a copied lease is not newer.
        ready_since: Monotonic seconds since which the pod has been ready and etcd has responded.
    """

    revision: int
    ready_since: float | None = None


class LeaseReader:
    """Reads the leases of API servers that are not verified yet. It sends no request if there is none."""

    def __init__(self, etcd: EtcdClient, destinations: Destinations, domain: str) -> None:
        self._etcd = etcd
        self._destinations = destinations
        self._domain = domain

    async def read(
        self, observed: Observation, desired: EtcdClientConfig | None, watches: dict[ProcessKey, LeaseWatch], now: float
    ) -> LeaseEvidence:
        """Return the evidence, and update `watches`, which the caller keeps between reconciles."""
        pods = _find_unverified_pods(observed, desired)
        for ended in watches.keys() - pods.keys():
            del watches[ended]
        if not pods or desired is None:
            return LeaseEvidence()
        try:
            revision, written_at = await self._read_revisions(observed)
        except EtcdError as error:
            for watch in watches.values():
                watch.ready_since = None
            return LeaseEvidence(error=error.message)
        renewed, overdue = set(), set()
        for process, pod in pods.items():
            watch = watches.setdefault(process, LeaseWatch(revision=revision))
            keys = lease_keys(pod, observed.binding.spec.prefix, self._domain)
            if any(written_at.get(key, 0) > watch.revision for key in keys):
                renewed.add(pod.name)
            elif not pod.is_ready:
                watch.ready_since = None
            elif watch.ready_since is None:
                watch.ready_since = now
            elif now - watch.ready_since >= RENEWAL_TIMEOUT_SECONDS:
                overdue.add(pod.name)
        return LeaseEvidence(renewed=frozenset(renewed), overdue=frozenset(overdue))

    async def _read_revisions(self, observed: Observation) -> tuple[int, dict[bytes, int]]:
        """Return etcd's revision, and the revision of each lease's last write. Raises `EtcdError`."""
        servers = desired_servers(observed)
        resolved = await self._destinations.resolve(servers, observed.binding.metadata.namespace)
        storage = desired_storage(observed, resolved)
        failure = next(iter((resolved.refused | resolved.unavailable).values()), "")
        for endpoint in storage.endpoints:
            try:
                async with asyncio.timeout(_READ_TIMEOUT_SECONDS):
                    return await self._read_from(endpoint, storage.prefix)
            except EtcdError as error:
                failure = error.message
            except TimeoutError:
                failure = "the request timed out"
        raise EtcdError(ErrorKind.UNREACHABLE, failure)

    async def _read_from(self, endpoint: Endpoint, prefix: str) -> tuple[int, dict[bytes, int]]:
        revision = 0
        written_at: dict[bytes, int] = {}
        for start in lease_key_prefixes(prefix):
            async for page in read_pages(self._etcd, endpoint, start, start + b"\xff", keys_only=True):
                revision = page.revision
                written_at |= {pair.key: pair.mod_revision for pair in page.pairs}
        return revision, written_at


def _find_unverified_pods(observed: Observation, desired: EtcdClientConfig | None) -> dict[ProcessKey, Pod]:
    """Return the running pods of a workload that have the desired arguments, but no evidence yet."""
    cluster_id = observed.etcd_cluster_id
    if observed.workload is None or not cluster_id:
        return {}
    pods = {}
    for pod in observed.pods:
        instance = describe_instance(observed, pod, desired)
        is_running = pod.is_ready or pod.container(observed.container_name).running is not None
        if instance.bound and not instance.verified and is_running and not pod.is_terminating:
            pods[cluster_id, pod.name, instance.since] = pod
    return pods
