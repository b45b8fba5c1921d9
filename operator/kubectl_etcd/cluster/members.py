"""Connects to etcd members through the API server's port forwarding."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint, MemberReport, TLSIdentity
from etcd_operator.core.kube.names import CLIENT_PORT
from etcd_operator.core.problem import sentences
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.members import candidate_pods

_STATUS_TIMEOUT_SECONDS = 5


@contextmanager
def connect(kubectl: Kubectl, member: str, identity: TLSIdentity | None) -> Iterator[Endpoint]:
    """Yield an endpoint for the member. An `EtcdError` in the block becomes a `CommandError`."""
    with kubectl.port_forward(member, CLIENT_PORT) as address:
        try:
            yield Endpoint(address=address, tls=identity)
        except EtcdError as error:
            raise CommandError(f"The request to member {member} failed: {error.message}.") from None


def member_reports(kubectl: Kubectl, cluster: EtcdCluster, member: str | None = None) -> dict[str, MemberReport]:
    """Return the live status of `member`, or of all voters that respond. Raises `CommandError` if none responds."""
    pods = candidate_pods(cluster, objects.member_pods(kubectl, cluster.metadata.name), member)
    identity = objects.client_identity(kubectl, cluster)
    reports = {}
    errors = []
    for group in ([pod for pod in pods if pod.is_ready], [pod for pod in pods if not pod.is_ready]):
        for pod in group:
            try:
                with connect(kubectl, pod.name, identity) as endpoint:
                    reports[pod.name] = asyncio.run(_status(endpoint))
            except CommandError as error:
                errors.append(str(error))
        # If the cluster has a quorum, skip the unready pods: they may be on a failed node and time out. Without a
        # quorum, any member can have the newest data. Pod readiness lags, so a member must also report a leader.
        if cluster.status.quorum_lost is None and any(report.leader_id for report in reports.values()):
            break
    if not reports:
        raise CommandError(f"No member could be reached: {sentences(*errors)}")
    return reports


async def _status(endpoint: Endpoint) -> MemberReport:
    async with EtcdClient() as client:
        return await client.status(endpoint, timeout=_STATUS_TIMEOUT_SECONDS)
