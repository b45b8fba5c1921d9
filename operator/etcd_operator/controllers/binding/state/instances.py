"""Describes an API server pod for `status.instances`.

A pod is *bound* if it has the desired configuration, and *verified* once its process was seen using the EtcdCluster.
"""

from collections.abc import Mapping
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
    """Build the status of one pod."""
    flags = _etcd_flags(observed, pod)
    instance = InstanceStatus(
        name=pod.name,
        node=pod.node or None,
        ready=pod.is_ready,
        bound=desired is not None and _has_configuration(pod, flags, desired) and not _awaits_restart(observed, pod),
        etcd_servers=flags.get("etcd-servers"),
        etcd_servers_overrides=flags.get(OVERRIDES_FLAG),
        since=_started_at(observed, pod),
    )
    return instance.model_copy(update={"verified": _is_verified(observed, instance)})


def _etcd_flags(observed: Observation, pod: Pod) -> dict[str, str]:
    """Return the flags of the pod's API server. Empty if they are unknown."""
    container = readable_container(observed, pod)
    return arguments.flags(container) if container else {}


def _has_configuration(pod: Pod, flags: Mapping[str, str], desired: EtcdClientConfig) -> bool:
    has_flags = all(flags.get(name) == value for name, value in desired.flags.items())
    has_ca_bundle = pod.annotations.get(CA_DIGEST_ANNOTATION, "") == desired.ca_digest
    mounts_other_secret = mounted_secret(pod) not in (None, desired.secret)
    return has_flags and has_ca_bundle and not mounts_other_secret


def _awaits_restart(observed: Observation, pod: Pod) -> bool:
    """Whether the pod must be replaced because the user has accepted other data. See `served_data.restart_patch`."""
    if observed.is_stale(pod):
        return True
    if observed.workload is None:
        return False
    return pod.annotations.get(CLUSTER_ID) != observed.workload.template.annotations.get(CLUSTER_ID)


def _is_verified(observed: Observation, instance: InstanceStatus) -> bool:
    """Whether the instance is known to use the EtcdCluster. A process cannot change its etcd, so once is enough."""
    reported = [previous for previous in observed.binding.status.instances if _is_same_pod(previous, instance)]
    if observed.control_plane is not None:
        # The node's agent has found a ready process with the desired flags, and checked the cluster ID behind them.
        return instance.bound or any(previous.verified for previous in reported)
    if instance.name in observed.leases.renewed:
        return True
    # Another start time means another process, which must renew its own lease.
    return any(previous.verified and previous.since == instance.since for previous in reported)


def _is_same_pod(previous: InstanceStatus, current: InstanceStatus) -> bool:
    """Compare the servers too, because a static pod or the pod of a StatefulSet keeps its name when they change."""
    return (
        previous.name == current.name
        and previous.etcd_servers == current.etcd_servers
        and previous.etcd_servers_overrides == current.etcd_servers_overrides
    )


def _started_at(observed: Observation, pod: Pod) -> datetime | None:
    running = pod.container(observed.container_name).running
    if running and running.started_at:
        return running.started_at
    started = pod.status.get("startTime")
    return datetime.fromisoformat(started) if started else None
