"""Compares each API server pod with the desired configuration, and with what the status already says about it."""

from datetime import datetime

from etcd_operator.api.binding import InstanceStatus
from etcd_operator.controllers.binding.state.client_config import CA_DIGEST_ANNOTATION, EtcdClientConfig, mounted_secret
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.storage_location import readable_container
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG
from etcd_operator.core.kube.names import CLUSTER_ID
from etcd_operator.core.kube.views import Pod


def describe_instance(observed: Observation, pod: Pod, desired: EtcdClientConfig | None) -> InstanceStatus:
    """Build the status of one pod.

    A process cannot change its etcd, so it is verified once. On a kubeadm node, the agent has done that: it has found a
    ready process with the desired flags, and checked the cluster ID behind them.
    """
    container = readable_container(observed, pod)
    flags = arguments.flags(container) if container else {}
    template = observed.workload.template if observed.workload else pod
    is_bound = (
        desired is not None
        and not observed.is_stale(pod)
        and pod.annotations.get(CA_DIGEST_ANNOTATION, "") == desired.ca_digest
        and pod.annotations.get(CLUSTER_ID) == template.annotations.get(CLUSTER_ID)
        and all(flags.get(flag) == value for flag, value in desired.flags.items())
        and mounted_secret(pod) in (None, desired.secret)
    )
    servers, since = flags.get("etcd-servers"), _started_at(observed, pod)
    overrides = flags.get(OVERRIDES_FLAG)
    is_static = observed.control_plane is not None
    was_verified = any(
        previous.verified
        and (previous.name, previous.etcd_servers, previous.etcd_servers_overrides) == (pod.name, servers, overrides)
        and (is_static or previous.since == since)
        for previous in observed.binding.status.instances
    )
    return InstanceStatus(
        name=pod.name,
        node=pod.node or None,
        ready=pod.is_ready,
        bound=is_bound,
        verified=was_verified or pod.name in observed.leases.renewed or (is_static and is_bound),
        etcd_servers=servers,
        etcd_servers_overrides=overrides,
        since=since,
    )


def _started_at(observed: Observation, pod: Pod) -> datetime | None:
    running = pod.container(observed.container_name).running
    if running and running.started_at:
        return running.started_at
    started = pod.status.get("startTime")
    return datetime.fromisoformat(started) if started else None
