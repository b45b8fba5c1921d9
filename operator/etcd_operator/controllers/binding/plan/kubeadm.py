"""What to do next about the control plane of a cluster that kubeadm made: one node at a time, the sick one first.

Pure: no clock but `seen.at`. What was done shows in the other cluster: in the static pods, and in the agents, which
stay when they are done. So there is nothing to remember, and a crash costs at most an agent that changes nothing.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from etcd_operator.controllers.binding.plan.kubeadm_config import original_flags
from etcd_operator.controllers.binding.plan.problem import Obstacle
from etcd_operator.controllers.binding.resources import BINDING, CONTAINER, IMAGE, PLAN_DIGEST, agent_name
from etcd_operator.controllers.binding.state.client_config import (
    AUTHORITY,
    BOUND_BY,
    ORIGINAL,
    Wiring,
    annotations,
    external_servers,
    noted_flags,
    told_servers,
)
from etcd_operator.controllers.binding.state.observation import ControlPlaneNode, Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import ETCD_FLAGS, split_servers
from etcd_operator.core.apiserver.task import FILES, Plan, Result
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import is_ready

#: How long a node is left alone after its agent failed, by what it told; all others longer.
_AGAIN = {
    "EndpointUnreachable": timedelta(seconds=30),
    "DifferentData": timedelta(minutes=1),
    "WritesNotStopped": timedelta(minutes=1),
    "DataUnknown": timedelta(minutes=1),
    "AnotherEtcd": timedelta(minutes=1),
    "ManifestChanged": timedelta(minutes=1),  # its kubelet has told of it by then
}
#: What no agent says any more once spec.acceptDifferentData is true.
_BY_DATA = frozenset({"DifferentData", "WritesNotStopped", "DataUnknown"})
_MUCH_LATER = timedelta(minutes=10)
#: How long the kubelet may take to tell of a static pod that it has started already.
_LAG = timedelta(minutes=1)
#: How long an agent may take beside its waiting for API servers: to start, and to read two etcds.
_STUCK = timedelta(minutes=10)
#: Seconds until a node that is down is looked at again.
_LATER = 5.0


@dataclass(frozen=True, kw_only=True, slots=True)
class StartAgent:
    """Change a node's manifest."""

    node: str
    plan: Plan
    files: Mapping[str, bytes] = field(repr=False)


@dataclass(frozen=True, kw_only=True, slots=True)
class DropAgent:
    """Take an agent away, so that another one can start; drifted: what it had done was undone by somebody."""

    node: str
    pod: Manifest
    drifted: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class DropSecret:
    """Take away what an agent that ended was told."""

    name: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Wait:
    """Something is under way; the message says what. seconds: until it is worth another look."""

    message: str
    seconds: float = 1.0


Move = StartAgent | DropAgent | DropSecret | Wait | Obstacle


def move(observed: Observation, wanted: Wiring) -> Move | None:
    """The next step that wires the nodes, `None` when all are. Raises `UnreadableArgumentsError`."""
    files = {name: observed.access[name] for name in FILES.values()} if wanted.authority else {}
    return _next(observed, {node.name: _plan(observed, node, wanted) for node in observed.nodes}, files)


def move_back(observed: Observation) -> Move | None:
    """The next step that gives the nodes their former arguments again, `None` when all have them and no agent is left.

    Raises `UnreadableArgumentsError`, and ValueError for a note that somebody spoiled.
    """
    former = _former_flags(observed)
    if len({flags.get("etcd-servers") for flags in former.values()}) > 1:
        raise ValueError("its nodes had different etcds before, which would make two clusters of one")
    plans = {
        node.name: Plan(
            flags=former[node.name],
            annotations=dict.fromkeys((ORIGINAL, BOUND_BY, AUTHORITY)),
            before=_flags(observed, node),
            check=False,
            stay=len(_api_servers(observed)) > 1,
            patience=_patience(observed).total_seconds(),
        )
        for node in observed.nodes
        if node.name in former and not _has_back(observed, node, former[node.name])
    }
    if step := _next(observed, plans, {}):
        return step
    agents = ((node, node.agent) for node in observed.nodes if node.agent is not None)
    mine = [(node, pod) for node, pod in agents if annotations(pod).get(BINDING) == observed.identity]
    for node, pod in mine:
        if node.name not in former and _has_just_wired(observed, pod):
            return Wait(message=f"node {node.name} has yet to tell of its new API server")
    return next((DropAgent(node=node.name, pod=pod) for node, pod in mine), None)


def _has_just_wired(observed: Observation, pod: Manifest) -> bool:
    """Whether an agent has brought a node to this etcd a moment ago, which the node's static pod may not tell yet."""
    ended = _ended(pod)
    return BOUND_BY in annotations(pod) and ended is not None and observed.at - ended[0] < _LAG


def _former_flags(observed: Observation) -> dict[str, dict[str, str | None]]:
    """What each node is to have again that uses this etcd because of the binding; none where it wired none."""
    names = sorted(
        ETCD_FLAGS & {each.partition("=")[0].removeprefix("--") for each in observed.binding.status.arguments}
    )
    own = [node for node in observed.nodes if annotations(node.api_server or {}).get(BOUND_BY) == observed.identity]
    known = observed.control_plane.configuration if observed.control_plane else None
    if not own and original_flags(known or {}, observed.identity) is None:
        return {}
    mine = [node for node in observed.nodes if node in own or _uses_it(observed, node)]
    return {node.name: noted_flags(_original(observed, node, names)) for node in mine}


def _has_back(observed: Observation, node: ControlPlaneNode, former: Mapping[str, str | None]) -> bool:
    """Whether the node has its former flags, and no note of the binding."""
    told = _flags(observed, node)
    as_before = all(told.get(name) == value for name, value in former.items())
    return as_before and annotations(node.api_server or {}).get(BOUND_BY) != observed.identity


def is_wired(observed: Observation, node: ControlPlaneNode, flags: Mapping[str, str | None], authority: str) -> bool:
    """Whether the node's API server runs with these arguments, from this binding."""
    if node.api_server is None:
        return False
    told, noted = _flags(observed, node), annotations(node.api_server)
    as_told = all(told.get(flag) == value for flag, value in flags.items())
    return as_told and noted.get(BOUND_BY) == observed.identity and noted.get(AUTHORITY, "") == authority


def _flags(observed: Observation, node: ControlPlaneNode) -> dict[str, str]:
    container = observed.container_of(node.api_server) if node.api_server else None
    return arguments.flags(container) if container else {}


def _plan(observed: Observation, node: ControlPlaneNode, wanted: Wiring) -> Plan:
    before = _flags(observed, node)
    assert observed.cluster is not None
    return Plan(
        flags=dict(wanted.flags),
        annotations={
            ORIGINAL: _original(observed, node, list(wanted.flags)),
            BOUND_BY: observed.identity,
            AUTHORITY: wanted.authority or None,
        },
        before=before,
        ours=tuple(sorted(external_servers(observed.cluster))),
        cluster_id=observed.cluster.status.bootstrap.cluster_id if observed.cluster.status.bootstrap else "",
        accept_different_data=observed.binding.spec.accept_different_data,
        patience=_patience(observed).total_seconds(),
    )


def _original(observed: Observation, node: ControlPlaneNode, names: Sequence[str]) -> str:
    """The flags that the node had before it was bound, as JSON.

    kubeadm writes manifests anew when it upgrades or joins a node, with the etcd that it was told of and without our
    note: such a node had what the other nodes had, or what kubeadm knew then. So had one that has just joined, and has
    yet to tell of its API server.
    """
    own = annotations(node.api_server or {})
    if own.get(BOUND_BY) == observed.identity and ORIGINAL in own:
        return own[ORIGINAL]
    if node.api_server is None or _uses_it(observed, node):
        noted = (annotations(each.api_server or {}) for each in observed.nodes)
        others = [each[ORIGINAL] for each in noted if each.get(BOUND_BY) == observed.identity and ORIGINAL in each]
        if others:
            return others[0]
        known = observed.control_plane.configuration if observed.control_plane else None
        if (flags := original_flags(known or {}, observed.identity)) is not None:
            return json.dumps({name: flags.get(name) for name in names}, sort_keys=True)
    before = _flags(observed, node)
    return json.dumps({name: before.get(name) for name in names}, sort_keys=True)


def _uses_it(observed: Observation, node: ControlPlaneNode) -> bool:
    """Whether the node's API server sends its requests to this EtcdCluster and nowhere else."""
    servers = split_servers(_flags(observed, node).get("etcd-servers", ""))
    ours = {*told_servers(observed), *(external_servers(observed.cluster) if observed.cluster else ())}
    return bool(servers) and set(servers) <= ours


def _patience(observed: Observation) -> timedelta:
    target = observed.binding.spec.target.kubeadm
    assert target is not None
    return timedelta(seconds=target.ready_within.total_seconds())


def _next(observed: Observation, plans: Mapping[str, Plan], files: Mapping[str, bytes]) -> Move | None:
    """The step for whichever node is due, while all other API servers are well.

    A kubelet may reach its cluster by its own node's API server alone (kubeadm's ControlPlaneKubeletLocalMode). So a
    node that seems to be down may be one whose API server did not survive a change: it is waited for, as is an agent
    that does not answer, lest the same change takes down one node after the other. A renewed certificate restarts
    nothing, and without it the API servers that are left would be gone as well one day: others get theirs whatever
    became of one node's.
    """
    digests = {name: plan.digest(files) for name, plan in plans.items()}
    sick = [name for name, well in _api_servers(observed).items() if not well]
    only_renews = {
        node.name for node in observed.nodes if node.name in plans and _has_arguments(observed, node, plans[node.name])
    }
    failed: dict[str, Obstacle] = {}
    for node in observed.nodes:
        may_begin = node.name in only_renews or not set(sick) - {node.name}
        step = (
            _agent(observed, node, node.agent, digests.get(node.name, ""), may_begin=may_begin) if node.agent else None
        )
        if isinstance(step, Obstacle) and node.name in only_renews:
            failed[node.name] = step
        elif step:
            return step
    due = [node for node in observed.nodes if node.name in plans and node.name not in failed]
    unsettled = [node for node in due if not _settled(observed, node, plans, digests)]
    renewing = [node for node in unsettled if node.name in only_renews and node.name not in sick]
    if failed and not renewing:
        return next(iter(failed.values()))
    for node in sorted(unsettled, key=lambda each: each.name not in sick):
        others = [name for name in sick if name != node.name]
        if node.ready and not others and not failed:
            return _renew(observed, node, plans[node.name], files)
        if renewing:
            return _renew(observed, renewing[0], plans[renewing[0].name], files)
        if others:
            return Wait(message=f"the API server on {others[0]} is not ready: one at a time", seconds=_LATER)
        return Wait(message=f"node {node.name} is not ready", seconds=_LATER)
    return None


def _renew(observed: Observation, node: ControlPlaneNode, plan: Plan, files: Mapping[str, bytes]) -> Move:
    """Have an agent do what the node needs; one that did just that before is waited for, or was undone."""
    if node.agent is None:
        return StartAgent(node=node.name, plan=plan, files=files)
    did_it = annotations(node.agent).get(PLAN_DIGEST) == plan.digest(files)
    ended = _ended(node.agent)
    if did_it and ended and observed.at - ended[0] < _LAG:
        return Wait(message=f"node {node.name} has yet to tell of its new API server")
    changed = any(_flags(observed, node).get(name) != value for name, value in plan.flags.items())
    return DropAgent(node=node.name, pod=node.agent, drifted=did_it and changed)


def _api_servers(observed: Observation) -> dict[str, bool]:
    """Whether each API server of the cluster is well, by its node; also on nodes that the binding leaves out."""
    others = observed.control_plane.others if observed.control_plane else ()
    mine = {node.name: node.ready and is_ready(node.api_server) for node in observed.nodes}
    return mine | {pod["spec"]["nodeName"]: is_ready(pod) for pod in others}


def _agent(
    observed: Observation, node: ControlPlaneNode, pod: Manifest, digest: str, *, may_begin: bool
) -> Move | None:
    """What an agent that is there has to say; `None` once it is done, and nothing of it is in the way.

    may_begin: whether one that has not begun yet may still do so.
    """
    name, ended = agent_name(node.name), _ended(pod)
    if ended is None:
        return _unended(observed, node, pod, digest, may_begin=may_begin)
    if name in (observed.control_plane.secrets if observed.control_plane else ()):
        return DropSecret(name=name)
    at, result = ended
    if result is not None and result.succeeded:
        return None
    reason = result.reason if result else "Failed"
    accepted = reason in _BY_DATA and observed.binding.spec.accept_different_data
    if accepted or _digest(pod) != digest or observed.at - at >= _AGAIN.get(reason, _MUCH_LATER):
        return DropAgent(node=node.name, pod=pod)
    told = result.message if result else f"pod {name} in kube-system failed: {_said(pod)}"
    return Obstacle(
        reason=reason,
        summary=f"Node {node.name}: {reason}",
        message=f"node {node.name}: {told}",
        waits=reason == "EndpointUnreachable",
    )


def _unended(observed: Observation, node: ControlPlaneNode, pod: Manifest, digest: str, *, may_begin: bool) -> Move:
    """What becomes of an agent that is to start, or works: one that does neither well may be replaced by another."""
    name, begun = agent_name(node.name), pod.get("status", {}).get("phase") != "Pending"
    outdated = _digest(pod) != digest or observed.agent_image not in (
        "",
        annotations(pod).get(IMAGE, observed.agent_image),
    )
    replaced = outdated and (not begun or bool(_why(pod)))
    if not pod["metadata"].get("deletionTimestamp") and (replaced or not (begun or may_begin)):
        return DropAgent(node=node.name, pod=pod)
    longest = _STUCK + 3 * _patience(observed)
    if observed.at - _created(pod) > longest:
        return Obstacle(
            reason="AgentStuck",
            summary=f"Node {node.name}: its agent does not end",
            message=f"node {node.name}: pod {name} in kube-system has come to no end within"
            f" {longest.total_seconds() / 60:.0f} minutes{_why(pod)}: `kubectl describe pod` there tells why",
        )
    doing = "works" if begun else "is to start"
    return Wait(message=f"pod {name} in kube-system {doing} on node {node.name}{_why(pod)}")


def _settled(
    observed: Observation, node: ControlPlaneNode, plans: Mapping[str, Plan], digests: Mapping[str, str]
) -> bool:
    plan, pod = plans[node.name], node.agent
    if pod is None or _digest(pod) != digests[node.name]:
        return False
    return _has_arguments(observed, node, plan)


def _has_arguments(observed: Observation, node: ControlPlaneNode, plan: Plan) -> bool:
    """Whether nothing but the certificate's files can be missing on the node."""
    return is_wired(observed, node, plan.flags, plan.annotations.get(AUTHORITY) or "")


def _ended(pod: Manifest) -> tuple[datetime, Result | None] | None:
    """When an agent ended and what it told; `None` while it has not. Also of one that was ended, or never began."""
    status = pod.get("status", {})
    if status.get("phase") not in ("Succeeded", "Failed"):
        return None
    for container in status.get("containerStatuses") or ():
        ended = container.get("state", {}).get("terminated")
        if container["name"] == CONTAINER and ended:
            at = ended.get("finishedAt")
            return datetime.fromisoformat(at) if at else _created(pod), _result(ended.get("message", ""))
    started = status.get("startTime")
    return datetime.fromisoformat(started) if started else _created(pod), None


def _created(pod: Manifest) -> datetime:
    return datetime.fromisoformat(pod["metadata"]["creationTimestamp"])


def _result(message: str) -> Result | None:
    try:
        return Result.parse(message)
    except ValueError:
        return None


def _said(pod: Manifest) -> str:
    """Whatever Kubernetes has of an agent that told nothing itself."""
    status = pod.get("status", {})
    for container in status.get("containerStatuses") or ():
        ended = container.get("state", {}).get("terminated") or {}
        if ended.get("message") or ended.get("reason"):
            return str(ended.get("message") or ended["reason"]).strip()[-500:]
    return str(status.get("message") or status.get("reason") or "it told nothing")


def _why(pod: Manifest) -> str:
    for container in pod.get("status", {}).get("containerStatuses") or ():
        waiting = container.get("state", {}).get("waiting") or {}
        if waiting.get("reason") not in (None, "ContainerCreating", "PodInitializing"):
            return f": {waiting['reason']} {waiting.get('message', '')}".rstrip()
    return ""


def _digest(pod: Manifest) -> str:
    return annotations(pod).get(PLAN_DIGEST, "")
