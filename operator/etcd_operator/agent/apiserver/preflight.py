"""Checks from a node whether its API server can safely switch to the target etcd.

The API server uses the *current* etcd now, and the binding points it to the *target* etcd. The ApiServerBinding
controller applies the same rules to a Deployment or StatefulSet (see `core.apiserver.etcd_checks`). The difference is
that the API servers of a kubeadm cluster cannot all be stopped during the switch.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import StorageConfig, check_read_access, cluster_ids, compare_keyspaces
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import split_servers
from etcd_operator.core.apiserver.etcd_checks import check_data, describe_endpoints, unreachable_problem
from etcd_operator.core.apiserver.overrides import EVENTS, container_overrides
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.static_pod import container, host_path
from etcd_operator.core.apiserver.task import BOUND_BY, Cutover, Task
from etcd_operator.core.etcd.model import Comparison, TLSIdentity
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod

#: Time limit for reading the keys of both etcd clusters.
COMPARISON_TIMEOUT_SECONDS = 120.0


class RefusedError(Exception):
    """A check failed, so the API server is not changed."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = Reason(reason)


@dataclass(frozen=True, kw_only=True, slots=True)
class PreflightProbe:
    """Responses from the target etcd and the current etcd.

    The mappings give the error or the etcd cluster ID by endpoint. `comparison` is None unless the keys were compared.
    """

    target_errors: Mapping[str, str] = field(default_factory=dict)
    target_ids: Mapping[str, str] = field(default_factory=dict)
    current_ids: Mapping[str, str] = field(default_factory=dict)
    current_errors: Mapping[str, str] = field(default_factory=dict)
    comparison: Comparison | None = None

    def is_same_keyspace(self, current: StorageConfig, target: StorageConfig) -> bool:
        """Whether both sides responded, all endpoints report the same cluster ID, and the key prefixes are equal."""
        have_responded = bool(self.target_ids and self.current_ids)
        ids = {*self.target_ids.values(), *self.current_ids.values()}
        return have_responded and len(ids) == 1 and current.prefix == target.prefix


#: Probes the target etcd. If it responds and a current etcd is given, probes both and compares their keys.
EtcdProber = Callable[[StorageConfig, StorageConfig | None], PreflightProbe]


def probe_etcd(target: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
    """Implement `EtcdProber` over the network."""
    return asyncio.run(_probe_etcd(target, current))


async def _probe_etcd(target: StorageConfig, current: StorageConfig | None) -> PreflightProbe:
    async with EtcdClient() as etcd:
        (ids, id_errors), read_errors = await asyncio.gather(cluster_ids(etcd, target), check_read_access(etcd, target))
        errors = id_errors | {server: problem for server, problem in read_errors.items() if problem}
        probe = PreflightProbe(target_errors=errors, target_ids=ids)
        if current is None or len(errors) == len(target.servers):
            return probe
        current_ids, current_errors = await cluster_ids(etcd, current)
        probe = replace(probe, current_ids=current_ids, current_errors=current_errors)
        if errors or not current_ids or probe.is_same_keyspace(current, target):
            return probe
        comparison = await compare_keyspaces(
            etcd, current=current, desired=target, timeout_seconds=COMPARISON_TIMEOUT_SECONDS
        )
        return replace(probe, comparison=comparison)


def check_switch(
    task: Task, pod: Manifest, desired: Manifest, *, identity: TLSIdentity | None, files: NodeFiles, prober: EtcdProber
) -> None:
    """Raise `RefusedError` unless the target is reachable, has the expected cluster ID, and the switch loses no data.

    `pod` is the current static pod. Also raises `ManifestError` and `UnreadableArgumentsError`.
    """
    target = replace(storage_config(task, desired), tls=identity)
    configured = storage_config(task, pod)
    is_bound = _is_already_bound(task, pod, configured, target)
    current = _etcd_to_compare(task, pod, files, is_bound=is_bound)
    probe = prober(target, current)
    # If the current etcd was not reached, only the binding's annotation can show that it is the target.
    same_etcd = probe.is_same_keyspace(configured, target) if probe.current_ids else is_bound

    _check_cluster_ids(task.cluster_id, probe.target_ids)
    _check_reachable(target, probe.target_errors, same_etcd=same_etcd and bool(task.cluster_id))
    if current is not None and not same_etcd:
        _check_same_data(current, probe)
    _check_events_etcd(task, pod, desired, target, prober)


def _etcd_to_compare(task: Task, pod: Manifest, files: NodeFiles, *, is_bound: bool) -> StorageConfig | None:
    """Return the current etcd, or None if its data need not be compared with the target's. Raises `RefusedError`."""
    if task.allow_different_data or not storage_config(task, pod).servers:
        return None
    try:
        return storage_config_with_tls(task, pod, files)
    except RefusedError:
        if is_bound:  # The API server already uses the target, and only its certificate files are unreadable.
            return None
        raise


def _check_events_etcd(task: Task, pod: Manifest, desired: Manifest, target: StorageConfig, prober: EtcdProber) -> None:
    """Require that the etcd for Events, if there is one, responds with its expected ID."""
    servers = container_overrides(container(desired, task.container)).get(EVENTS)
    if servers is None:
        return
    events = replace(target, servers=servers)
    probe = prober(events, None)
    _check_cluster_ids(task.events_cluster_id, probe.target_ids)
    current_servers = container_overrides(container(pod, task.container)).get(EVENTS, ())
    _check_reachable(events, probe.target_errors, same_etcd=not set(servers).isdisjoint(current_servers))


def check_revert(task: Task, pod: Manifest, desired: Manifest, *, files: NodeFiles, prober: EtcdProber) -> None:
    """Raise `RefusedError` unless the original endpoints lead to the etcd cluster that the API server uses now.

    `desired` is the static pod with the flags from before the binding. The other API servers keep using the current
    etcd, and they cannot all switch at once. Each etcd is contacted with the certificate that the flags of its pod
    name. Raises the same errors as `check_switch`.
    """
    original = storage_config_with_tls(task, desired, files)
    current = storage_config_with_tls(task, pod, files)
    probe = prober(original, current)
    if probe.is_same_keyspace(current, original):
        return
    _check_reachable(original, probe.target_errors, same_etcd=False)
    if not probe.current_ids:
        _check_reachable(current, probe.current_errors, same_etcd=False)
    raise RefusedError(
        Reason.CLUSTER_ID_MISMATCH,
        f"The original etcd ({','.join(original.servers) or 'none'}) differs from the current etcd"
        f" ({','.join(current.servers) or 'none'}). Reverting one API server would split the control plane.",
    )


def check_standby(
    task: Task, cutover: Cutover, *, source: StorageConfig, target: StorageConfig, prober: EtcdProber
) -> None:
    """Raise `RefusedError` unless all endpoints respond, and belong to the source and the target of the migration."""
    target_probe = prober(target, None)
    _check_cluster_ids(task.cluster_id, target_probe.target_ids)
    _check_reachable(target, target_probe.target_errors, same_etcd=False)
    source_probe = prober(source, None)
    _check_reachable(source, source_probe.target_errors, same_etcd=False)
    if set(source_probe.target_ids.values()) != {cutover.source_cluster_id}:
        raise RefusedError(
            Reason.CLUSTER_ID_MISMATCH,
            f"The migration copies etcd cluster {cutover.source_cluster_id}, but the API server uses"
            f" {describe_endpoints(source_probe.target_ids) or 'no etcd'}. Correct the source of the EtcdMigration.",
        )


def _is_already_bound(task: Task, pod: Manifest, configured: StorageConfig, target: StorageConfig) -> bool:
    """Return whether this binding already configured the API server for the target etcd.

    An unreachable etcd cannot report its cluster ID, and its addresses may have belonged to another cluster. The
    binding's annotation proves that the binding itself wrote these addresses.
    """
    bound_by = Pod(pod).annotations.get(BOUND_BY)
    is_ours = bound_by is not None and bound_by == task.annotations.get(BOUND_BY)
    has_known_servers = bool(configured.servers) and set(configured.servers) <= set(task.known_endpoints)
    return bool(task.cluster_id) and is_ours and has_known_servers and configured.prefix == target.prefix


def storage_config(task: Task, pod: Manifest) -> StorageConfig:
    """Return the pod's endpoints and normalized prefix, without a certificate."""
    servers, prefix = arguments.servers_and_prefix(container(pod, task.container))
    return StorageConfig(servers=split_servers(servers), tls=None, prefix=prefix)


def storage_config_with_tls(task: Task, pod: Manifest, files: NodeFiles) -> StorageConfig:
    """Return `storage_config` with the certificate that the pod's flags name, if any. Raises `RefusedError`."""
    config = storage_config(task, pod)
    if not any(server.startswith("https://") for server in config.servers):
        return config
    flags = arguments.flags(container(pod, task.container))
    ca = _read_flag_file(task, pod, "etcd-cafile", flags.get("etcd-cafile", ""), files)

    def read_optional(flag: str) -> bytes | None:  # etcd does not require a client certificate.
        return _read_flag_file(task, pod, flag, flags[flag], files) if flags.get(flag) else None

    identity = TLSIdentity(ca=ca, cert=read_optional("etcd-certfile"), key=read_optional("etcd-keyfile"))
    return replace(config, tls=identity)


def _read_flag_file(task: Task, pod: Manifest, flag: str, path: str, files: NodeFiles) -> bytes:
    on_host = host_path(pod, task.container, path) if path else None
    if on_host is None:
        raise RefusedError(Reason.FILES_UNREADABLE, f"The file in --{flag}={path} is not on a hostPath volume.")
    try:
        content = files.read(on_host)
    except OSError as error:
        raise RefusedError(
            Reason.FILES_UNREADABLE, f"Cannot read --{flag}={path} ({error.strerror or error})."
        ) from None
    if content is None:
        raise RefusedError(Reason.FILES_UNREADABLE, f"The file {on_host} for --{flag} does not exist on the node.")
    return content


def _check_cluster_ids(expected_id: str, ids: Mapping[str, str]) -> None:
    """Check the cluster IDs. Another etcd with a certificate for the same node may have taken over a node port."""
    others = {server: cluster_id for server, cluster_id in ids.items() if cluster_id != expected_id}
    if expected_id and others:
        raise RefusedError(
            Reason.CLUSTER_ID_MISMATCH,
            f"Expected etcd cluster ID {expected_id}, but found another cluster at {describe_endpoints(others)}."
            " Check which Services use these ports.",
        )


def _check_reachable(target: StorageConfig, errors: Mapping[str, str], *, same_etcd: bool) -> None:
    """Require all endpoints to respond. A single endpoint is enough if the API server already uses this etcd."""
    if not errors or (same_etcd and len(errors) < len(target.servers)):
        return
    problem = unreachable_problem(errors)
    raise RefusedError(problem.reason, problem.message)


def _check_same_data(current: StorageConfig, probe: PreflightProbe) -> None:
    cause = describe_endpoints(probe.current_errors) or "the keys were not read"
    comparison = probe.comparison or Comparison(servers=",".join(current.servers), problem=cause)
    how_to_stop = "Stop all API servers and change the etcd arguments in their manifests manually."
    if problem := check_data(comparison, is_stopped=False, how_to_stop=how_to_stop):
        raise RefusedError(problem.reason, problem.message)
