"""Reads the control plane of a kubeadm cluster through the kubeconfig that a binding references.

Each binding's client is cached until its kubeconfig changes.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog
import yaml

from etcd_operator.api.binding import ApiServerBinding, KubeadmTarget
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.errors import Forbidden, KubeError, TooLarge, Unauthorized
from etcd_operator.clients.kube.kubeconfig import KubeconfigError
from etcd_operator.clients.kube.resources import CONFIGMAPS, NAMESPACES, NODES, PODS, SECRETS, Resource
from etcd_operator.controllers.binding.observe.target_objects import InvalidObjectError, known_fields
from etcd_operator.controllers.binding.plan.kubeadm import agent_result
from etcd_operator.controllers.binding.resources import (
    AGENT_FENCE_ANNOTATION,
    AGENT_LABELS,
    CONTAINER,
    KUBE_SYSTEM,
    agent_name,
)
from etcd_operator.controllers.binding.state.observation import ControlPlane, ControlPlaneNode
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.static_pod import MANIFEST_BUDGET
from etcd_operator.core.apiserver.task import Heartbeat
from etcd_operator.core.budget import KIB, BudgetError, check_yaml
from etcd_operator.core.helper.status import has_finished
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject, Pod, Secret
from etcd_operator.core.networks import ALL_NETWORKS, Network, is_allowed_address
from etcd_operator.core.problem import Problem

log = structlog.get_logger(__name__)

#: kubeadm's labels on kube-apiserver static pods (kubeadm, app/phases/controlplane/manifests.go).
_API_SERVER_LABELS = {"component": "kube-apiserver", "tier": "control-plane"}
#: Marks the mirror pod of a static pod (core/v1, MirrorPodAnnotationKey).
_MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
#: The ConfigMap that `kubeadm upgrade` and `kubeadm join` read (kubeadm, app/constants/constants.go).
_KUBEADM_CONFIG_MAP = "kubeadm-config"
#: The kubeadm cluster may be slow to reach or may no longer exist.
_REQUEST_TIMEOUT_SECONDS = 5.0
#: For all requests of one observation, including all pages of its lists.
READ_TIMEOUT_SECONDS = 15.0
#: A node agent that waits for a migration logs several status lines (heartbeats) in this time, even if etcd does not
#: respond.
_HEARTBEAT_MAX_AGE_SECONDS = 3
#: Timeout for reading an agent's log. The API server would wait much longer for the kubelet of a node that is down.
_HEARTBEAT_TIMEOUT_SECONDS = 3.0
_HEARTBEAT_LOG_LINES = 5
MAX_HEARTBEAT_LOG_BYTES = 4 * KIB


@dataclass(frozen=True, slots=True)
class _CachedClient:
    kubeconfig: bytes = field(repr=False)
    kube: Kube
    #: The last state of each node's finished agent, by the pod's name.
    agents: dict[str, Pod] = field(default_factory=dict)


class ControlPlanes:
    """Connects to and reads the kubeadm clusters of all kubeadm bindings."""

    def __init__(self, kube: Kube, networks: Sequence[Network] = ()) -> None:
        """Create the reader.

        Args:
            kube: The client for the host cluster, in which the operator runs.
            networks: The addresses to which a kubeconfig may point. Empty allows all.
        """
        self._may_connect = partial(is_allowed_address, networks=networks or ALL_NETWORKS)
        self._kube = kube
        self._clients: dict[tuple[str, str], _CachedClient] = {}
        self._cached_host_uid = ""

    async def forget(self, namespace: str, name: str) -> None:
        """Close and discard the binding's cached client."""
        if cached := self._clients.pop((namespace, name), None):
            await cached.kube.close()

    async def _connect(self, binding: ApiServerBinding, target: KubeadmTarget) -> Kube | Problem:
        """Return the client for the binding's kubeadm cluster, or why it cannot be created."""
        metadata = binding.metadata
        reference = target.kubeconfig_ref
        secret = await self._kube.get(SECRETS, metadata.namespace, reference.name)
        if secret is None:
            return Problem(
                reason=Reason.KUBECONFIG_INVALID,
                message=f"Cannot find the kubeconfig Secret {reference.name} in namespace {metadata.namespace}.",
                transient=True,
            )
        text = Secret(secret).data.get(reference.key)
        if text is None:
            return Problem(
                reason=Reason.KUBECONFIG_INVALID,
                message=f"Secret {reference.name} has no key {reference.key}. Store the kubeconfig under that key.",
            )
        key = metadata.namespace, metadata.name
        if (cached := self._clients.get(key)) and cached.kubeconfig == text:
            return cached.kube
        await self.forget(*key)
        origin = f"Secret {metadata.namespace}/{reference.name}"
        try:
            connection = Connection.from_kubeconfig(text, origin=origin, may_connect=self._may_connect)
        except KubeconfigError as error:
            message = f"Cannot use the kubeconfig in Secret {reference.name}: {error}."
            return Problem(reason=Reason.KUBECONFIG_INVALID, message=message)
        client = Kube(connection, timeout=_REQUEST_TIMEOUT_SECONDS, retry_delays=(), may_write=self._kube.may_write)
        self._clients[key] = _CachedClient(text, client)
        return client

    def client(self, binding: ApiServerBinding) -> Kube:
        """Return the client that made this reconcile's observation. Reconciles of one binding never overlap."""
        return self._clients[binding.metadata.namespace, binding.metadata.name].kube

    def forget_agent(self, binding: ApiServerBinding, name: str) -> None:
        """Stop reporting an agent that the operator deletes. See `_with_finished_agents`."""
        self._clients[binding.metadata.namespace, binding.metadata.name].agents.pop(name, None)

    async def observe(self, binding: ApiServerBinding) -> ControlPlane | Problem:
        """Read the control plane, or return why it cannot be read."""
        target = binding.spec.target.kubeadm
        assert target is not None
        kube = await self._connect(binding, target)
        if isinstance(kube, Problem):
            return kube
        try:
            async with asyncio.timeout(READ_TIMEOUT_SECONDS):
                finished = self._clients[binding.metadata.namespace, binding.metadata.name].agents
                plane = _with_finished_agents(await self._read(kube, target), finished)
                migration = binding.migration
                if migration is None or migration.stage != "Standby":
                    return plane
                nodes = await asyncio.gather(*(_with_heartbeat(kube, node) for node in plane.nodes))
                return replace(plane, nodes=tuple(nodes))
        except TimeoutError:
            message = f"Cannot read the kubeadm cluster within {READ_TIMEOUT_SECONDS:.0f} seconds."
            return Problem(reason=Reason.API_SERVER_UNREACHABLE, message=message, transient=True)
        except (TooLarge, InvalidObjectError) as error:
            message = (
                f"Cannot use a response of the kubeadm cluster ({error}). Check that kubeadm.nodeSelector"
                " selects only control plane nodes, and that the kubeconfig points to a kube-apiserver."
            )
            return Problem(reason=Reason.TARGET_RESPONSE_INVALID, message=message)
        except (Forbidden, Unauthorized) as error:
            message = (
                f"The kubeadm cluster denied access ({error.message}). Store an administrator kubeconfig in Secret"
                f" {target.kubeconfig_ref.name}."
            )
            return Problem(reason=Reason.KUBECONFIG_FORBIDDEN, message=message)
        except KubeError as error:
            log.info("control_plane.unreachable", error=str(error))
            message = f"Cannot reach the kubeadm cluster with Secret {target.kubeconfig_ref.name}. {_cause(error)}"
            return Problem(reason=Reason.API_SERVER_UNREACHABLE, message=message, transient=True)

    async def _read(self, kube: Kube, target: KubeadmTarget) -> ControlPlane:
        # The requests are sequential, so that each binding keeps at most one unvalidated response in memory.
        uid = await _read_cluster_uid(kube)
        nodes = await _list(kube, NODES, None, labels=target.node_selector)
        secrets = await _list(kube, SECRETS, KUBE_SYSTEM, labels=AGENT_LABELS, metadata_only=True)
        configuration = await _read_kubeadm_config(kube)
        agents = await _list(kube, PODS, KUBE_SYSTEM, labels=AGENT_LABELS)
        servers = await _list(kube, PODS, KUBE_SYSTEM, labels=_API_SERVER_LABELS)
        by_node = {pod.node: pod for pod in map(Pod, servers)}
        by_name = {pod.name: pod for pod in map(Pod, agents)}
        ready = {node.name: node.is_ready for node in map(KubeObject, nodes)}
        return ControlPlane(
            uid=uid,
            is_host=uid == host if (host := await self._host_uid()) else None,
            nodes=tuple(
                ControlPlaneNode(
                    name=name, ready=ready[name], api_server=by_node.get(name), agent=by_name.get(agent_name(name))
                )
                for name in sorted(ready)
            ),
            secrets=frozenset(secret["metadata"]["name"] for secret in secrets),
            configuration=configuration,
            server_time=kube.server_time,
            unselected_api_servers=tuple(
                pod for pod in map(Pod, servers) if _MIRROR_ANNOTATION in pod.annotations and pod.node not in ready
            ),
        )

    async def _host_uid(self) -> str:
        """Return the host cluster's UID, or "" if the operator is not allowed to read it."""
        if not self._cached_host_uid:
            try:
                self._cached_host_uid = await _read_cluster_uid(self._kube)
            except Forbidden as error:
                log.info("control_plane.host_unknown", error=error.message)
        return self._cached_host_uid


def _with_finished_agents(plane: ControlPlane, finished: dict[str, Pod]) -> ControlPlane:
    """Fill in the finished agents that someone else has deleted, and update `finished`.

    A failed agent is kept only if it vanishes as soon as its pod completes. A later deletion asks for a retry.
    """
    known = {name: finished.pop(name) for name in list(finished)}
    nodes = tuple(replace(node, agent=node.agent or known.get(agent_name(node.name))) for node in plane.nodes)
    for agent in filter(None, (node.agent for node in nodes)):
        last = known.get(agent.name) if agent.is_terminating else agent
        if last and has_finished(last) and (agent_result(last).succeeded or not last.is_finished):
            finished[agent.name] = last
    return replace(plane, nodes=nodes)


async def _with_heartbeat(kube: Kube, node: ControlPlaneNode) -> ControlPlaneNode:
    """Add the last heartbeat from the log of an agent that waits for a migration.

    The kubelet serves the log, so this works while the migration blocks writes to the cluster's etcd.
    """
    agent = node.agent
    if agent is None or has_finished(agent) or AGENT_FENCE_ANNOTATION not in agent.annotations:
        return node
    try:
        async with asyncio.timeout(_HEARTBEAT_TIMEOUT_SECONDS):
            text = await kube.recent_log(
                KUBE_SYSTEM,
                agent.name,
                CONTAINER,
                seconds=_HEARTBEAT_MAX_AGE_SECONDS,
                lines=_HEARTBEAT_LOG_LINES,
                max_bytes=MAX_HEARTBEAT_LOG_BYTES,
            )
    except (KubeError, TimeoutError) as error:
        log.info("control_plane.log_unreadable", node=node.name, error=str(error) or "timed out")
        return node
    return replace(node, heartbeat=Heartbeat.last_in(text))


def _cause(error: KubeError) -> str:
    """Describe all connection errors alike. The details would let a tenant scan the operator's network."""
    if error.reason not in ("Timeout", "ConnectionFailed"):
        return f"The request failed ({error})."
    return (
        "Check that the server is running, and that the operator's chart value bindings.kubeconfigNetworks allows its"
        " address. Check that its certificate has not expired, and matches certificate-authority-data and the host in"
        " server or tls-server-name. The operator's log has the error."
    )


async def _read_cluster_uid(kube: Kube) -> str:
    """Return the UID of the kube-system namespace, which uniquely identifies a cluster."""
    namespace: Manifest | None = await kube.get(NAMESPACES, None, KUBE_SYSTEM)
    return str(known_fields("Namespace", namespace)["metadata"]["uid"]) if namespace else ""


async def _list(kube: Kube, resource: Resource, namespace: str | None, **selection: Any) -> list[Manifest]:
    return [known_fields(resource.kind, raw) for raw in await kube.list(resource, namespace, **selection)]


async def _read_kubeadm_config(kube: Kube) -> Manifest | None:
    """Return the kubeadm-config ConfigMap, or None if it does not exist.

    Raises `InvalidObjectError` if the configuration is too large, because the operator could not keep it up to date.
    """
    raw = await kube.get(CONFIGMAPS, KUBE_SYSTEM, _KUBEADM_CONFIG_MAP)
    if raw is None:
        return None
    config_map = known_fields("ConfigMap", raw)
    text = (config_map.get("data") or {}).get("ClusterConfiguration", "")
    try:
        check_yaml(text.encode(), MANIFEST_BUDGET, allow_aliases=True)
    except BudgetError as error:
        raise InvalidObjectError(f"ClusterConfiguration in ConfigMap {_KUBEADM_CONFIG_MAP} {error}") from None
    except (yaml.YAMLError, UnicodeError):
        pass  # kubeadm cannot use it either.
    return config_map
