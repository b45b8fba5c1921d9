"""Why a binding is not carried out, if it is not: one small function for each reason, in their order.

Pure. A reason says what a person is to change; where none applies, the wiring may be brought about.
"""

from collections.abc import Callable, Mapping
from datetime import timedelta

from etcd_operator.controllers.binding.plan import control_plane
from etcd_operator.controllers.binding.plan.problem import Obstacle, cluster_name, containers, target_name
from etcd_operator.controllers.binding.resources import BINDING
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import Wiring
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.etcd.comparison import Comparison
from etcd_operator.core.kube.names import Manifest

#: Reasons whose messages tell how much two etcds hold.
COMPARED = frozenset({"DifferentData", "RevisionsGoBack", "WritesNotStopped"})
#: The reason of a workload whose former etcd is not known any more.
NOT_NAMED = "EtcdNotNamed"
#: Within this time somebody may apply what a new binding names.
APPLIED_TOGETHER = timedelta(minutes=1)


def obstacle(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """What Kubernetes alone tells against the binding."""
    return next((found for rule in _RULES if (found := rule(observed, wanted))), None)


def obstacle_by_etcd(
    observed: Observation, wanted: Wiring, answers: Mapping[str, str], comparison: Comparison | None
) -> Obstacle | None:
    """What the etcds themselves tell against a change."""
    return _unreachable(observed, wanted, answers) or _different_data(observed, comparison)


def is_stopped(observed: Observation) -> bool:
    """Whether the API server writes nothing more."""
    return not observed.pods and observed.workload is not None and observed.workload["spec"].get("replicas", 1) == 0


def needs_comparison(observed: Observation) -> bool:
    """Whether the API server uses something else now than this EtcdCluster below that prefix. Raises as `current`."""
    if observed.container is None or observed.cluster is None:
        return False
    return client_config.uses_another(observed.container, observed.cluster, observed.binding.spec.prefix)


def _no_cluster(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if observed.cluster is not None and not observed.cluster.metadata.deletion_timestamp:
        return None
    gone = "there is no" if observed.cluster is None else "being deleted:"
    return Obstacle(
        reason="ClusterNotFound",
        summary="EtcdCluster not found" if observed.cluster is None else "EtcdCluster is being deleted",
        message=f"{gone} {cluster_name(observed)}; the API server is left as it is",
        waits=_may_come(observed),
    )


def _may_come(observed: Observation) -> bool:
    """Whether what is missing may just not have been applied yet; it is missed by an API server that uses the etcd."""
    made = observed.binding.metadata.creation_timestamp
    return not holds_claim(observed) and (made is None or observed.at - made < APPLIED_TOGETHER)


def _not_allowed(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    namespace = observed.binding.metadata.namespace
    if not client_config.is_elsewhere(observed) or (
        observed.cluster and namespace in observed.cluster.spec.access.bindings
    ):
        return None
    return Obstacle(
        reason="NotAllowed",
        summary="Not allowed by the EtcdCluster",
        message=f"{cluster_name(observed)} does not allow bindings of this namespace: add {namespace} to its"
        " spec.access.bindings",
    )


def _target_taken(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """Two bindings of one workload would undo each other's work: who wired it keeps it, else the older one has it."""
    mine = observed.as_rival
    if mine.workload is None:
        return None
    wired_by = client_config.wired_by(observed)
    for other in observed.others:
        if other.workload == mine.workload and (other.name != wired_by, other.age) < (mine.name != wired_by, mine.age):
            return Obstacle(
                reason="TargetTaken",
                summary=f"{target_name(observed.binding)} is bound already",
                message=f"ApiServerBinding {other.name} wires {target_name(observed.binding)}: delete one of the two",
            )
    return None


def _prefix_taken(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """Two API servers that write the same keys would destroy each other's objects.

    Who runs with the prefix has it. Before that, whoever finds another that was told to use it steps back, and of those
    that were told nothing yet the younger ones do. What was told is in the status before anything is changed.
    """
    mine = observed.as_rival
    if _runs_with_it(observed):
        return None
    for other in observed.others:
        rival = other.cluster == mine.cluster and (mine.workload is None or other.workload != mine.workload)
        if rival and _overlap(other.prefix, mine.prefix) and (other.told or other.age < mine.age):
            return Obstacle(
                reason="PrefixTaken",
                summary=f"Prefix {mine.prefix} is taken",
                message=f"ApiServerBinding {other.name} in namespace {other.namespace} keeps another API server's"
                f" objects at {other.prefix} of {cluster_name(observed)}: delete this binding, which would take that prefix"
                " when the other one is deleted, and create one with a spec.prefix of its own, neither above nor below",
            )
    return None


def _runs_with_it(observed: Observation) -> bool:
    """Whether the API server uses this EtcdCluster below this prefix, from this binding.

    That a workload was wired by one of this name is not enough: it may have been a former one, of another EtcdCluster.
    """
    if not holds_claim(observed):
        return False
    try:
        return not needs_comparison(observed)
    except UnreadableArgumentsError:
        return True


def holds_claim(observed: Observation) -> bool:
    """Whether what was told stays told, as API servers run with it, or may; others keep off the prefix by that."""
    told = bool(observed.binding.status.arguments)
    if observed.binding.spec.target.manual is not None:
        return told
    if observed.binding.spec.target.kubeadm is None:
        return client_config.is_wired_by_it(observed)
    unknown = not observed.nodes or any(node.api_server is None for node in observed.nodes)
    noted = (client_config.annotations(each or {}) for node in observed.nodes for each in (node.api_server, node.agent))
    return told and (
        unknown or any(observed.identity in (each.get(client_config.BOUND_BY), each.get(BINDING)) for each in noted)
    )


def _overlap(one: str, other: str) -> bool:
    first, second = (f"{arguments.normal_prefix(each).rstrip('/')}/" for each in (one, other))
    return first.startswith(second) or second.startswith(first)


def _not_founded(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if wanted is not None:
        return None
    return Obstacle(
        reason="ClusterNotReady",
        summary="Waiting for the EtcdCluster",
        message=f"{cluster_name(observed)} does not serve clients yet",
        waits=True,
    )


def _no_target(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if observed.target is None or observed.container is not None:
        return None
    named = target_name(observed.binding)
    if observed.workload is None:
        message = f"there is no {named} in namespace {observed.binding.metadata.namespace}"
        return Obstacle(
            reason="TargetNotFound", summary=f"{named} not found", message=message, waits=_may_come(observed)
        )
    there = ", ".join(each["name"] for each in observed.workload["spec"]["template"]["spec"]["containers"])
    return Obstacle(
        reason="ContainerNotFound",
        summary=f"No container {observed.target.container}",
        message=f"{named} has no container {observed.target.container}, but {there}: spec.target of another binding"
        " is to name the API server's, as that of this one cannot change",
    )


def _host_cluster(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if observed.binding.spec.allow_host_cluster:
        return None
    if unread := _host_unknown(observed):
        return Obstacle(
            reason="HostCluster",
            summary="It may be the operator's own API server",
            message="whether it is the API server of the operator's own cluster is not known, as the operator may not"
            f" read {unread} there: set spec.allowHostCluster: true if it is not, or if you mean it",
        )
    addresses = observed.host_addresses or frozenset()
    named = [pod["metadata"]["name"] for pod in observed.pods if pod.get("status", {}).get("podIP") in addresses]
    if observed.control_plane is not None:  # two clusters may have the same addresses, but no two the same UIDs
        named = [pod["metadata"]["name"] for pod in observed.pods] if observed.control_plane.is_host else []
    if not named:
        return None
    return Obstacle(
        reason="HostCluster",
        summary="It is the operator's own API server",
        message=f"pod {named[0]} is the API server of the cluster that this operator, and the etcd, run in: neither"
        " would come back without the other. Set spec.allowHostCluster: true to do it all the same",
    )


def _host_unknown(observed: Observation) -> str:
    """What would have to be read to tell the target from this Kubernetes' API server; empty where that is known.

    That one answers at addresses of nodes: pods with addresses of their own are another one's, whatever may be read.
    """
    if observed.control_plane is not None:
        return "namespace kube-system" if observed.control_plane.is_host is None else ""
    pods = (*observed.pods, *([observed.workload["spec"]["template"]] if observed.workload else ()))
    on_nodes = any(pod["spec"].get("hostNetwork") for pod in pods)
    return "EndpointSlices in namespace default" if observed.host_addresses is None and on_nodes else ""


def _unreadable(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    for named, container in containers(observed):
        try:
            arguments.flags(container)
        except UnreadableArgumentsError as error:
            return Obstacle(
                reason="ArgumentsUnreadable", summary="Arguments cannot be set", message=f"{named}: {error}"
            )
    return None


def _overrides(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    found = next((told for _, container in containers(observed) if (told := arguments.overrides(container))), None)
    if not found:
        return None
    return Obstacle(
        reason="OverridesSet",
        summary="--etcd-servers-overrides is set",
        message=f"--etcd-servers-overrides={found} sends some resources to other servers with the same certificates;"
        " take it away and let all resources live in one EtcdCluster",
    )


def _not_named(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    """Data is compared with that of the etcd that the workload names; where it names none, who knows whose it has.

    As after somebody has applied it without its etcd arguments: pods of before serve on from their etcd. Once they are
    gone nothing tells of that any more but this very condition.
    """
    if (
        observed.container is None
        or observed.binding.spec.accept_different_data
        or arguments.current(observed.container)[0]
    ):
        return None
    old = next((pod for pod in observed.pods if _serves_from_another(observed, pod)), None)
    if old is None and not any(each.reason == NOT_NAMED for each in observed.binding.status.conditions):
        return None
    whose = f"pod {old['metadata']['name']} still uses" if old else "its pods used"
    return Obstacle(
        reason=NOT_NAMED,
        summary="Its present etcd is not named",
        message=f"{target_name(observed.binding)} names no etcd, and {whose} another one: give it the etcd arguments back"
        " that it had, so that the data can be compared, or set spec.acceptDifferentData: true to go on with what the"
        " EtcdCluster holds",
    )


def _serves_from_another(observed: Observation, pod: Manifest) -> bool:
    container = observed.container_of(pod)
    if container is None or observed.cluster is None:
        return False
    try:
        return client_config.uses_another(container, observed.cluster, observed.binding.spec.prefix)
    except UnreadableArgumentsError:
        return True


def _volume_taken(observed: Observation, wanted: Wiring | None) -> Obstacle | None:
    if observed.container is None or not client_config.holds_foreign_volume(observed):
        return None
    return Obstacle(
        reason="NameTaken",
        summary=f"Volume {client_config.VOLUME} is in the way",
        message=f"{target_name(observed.binding)} has a volume {client_config.VOLUME} of its own, as the client Secret's is to be"
        " called: give it another name",
    )


def contested(observed: Observation, contender: str) -> Obstacle:
    """What is told once somebody has undone several corrections, instead of another one."""
    return Obstacle(
        reason="Contested",
        summary=f"{contender} undoes it",
        message=f"{contender} keeps putting other arguments into {target_name(observed.binding)}: let it leave"
        " command and args of the API server's container alone, or say the same; status.arguments tells them",
    )


_RULES: tuple[Callable[[Observation, Wiring | None], Obstacle | None], ...] = (
    _no_cluster,
    _not_allowed,
    control_plane.target_unreachable,
    _prefix_taken,
    control_plane.not_exposed,
    _not_founded,
    _no_target,
    control_plane.no_nodes,
    control_plane.no_image,
    _target_taken,
    control_plane.control_plane_taken,
    control_plane.another_cluster,
    _host_cluster,
    _unreadable,
    _overrides,
    _not_named,
    control_plane.would_split,
    _volume_taken,
)


def _unreachable(observed: Observation, wanted: Wiring, answers: Mapping[str, str]) -> Obstacle | None:
    """All must answer before the API server is sent there; one is enough to follow an etcd that it uses already.

    But for a member that is being replaced: no API server is to be without an etcd until it is back.
    """
    cluster, silent = observed.cluster, {server: problem for server, problem in answers.items() if problem}
    if cluster is not None and len(silent) < len(answers):
        silent = {server: problem for server, problem in silent.items() if not client_config.is_away(server, cluster)}
    follows = (
        not needs_comparison(observed)
        and observed.container is not None
        and bool(arguments.current(observed.container)[0])
    )
    if not silent or (follows and len(silent) < len(answers)):
        return None
    told = "; ".join(f"{server}: {problem}" for server, problem in sorted(silent.items()))
    return Obstacle(
        reason="EndpointUnreachable",
        summary="The etcd does not answer",
        message=f"with the client certificate, {told}; the API server is left as it is",
        waits=True,
    )


def _different_data(observed: Observation, comparison: Comparison | None) -> Obstacle | None:
    if comparison is None or comparison.same_etcd or observed.binding.spec.accept_different_data:
        return None
    there = f"{target_name(observed.binding)} uses another etcd now ({comparison.servers})"
    accept = "set spec.acceptDifferentData: true to go on with what the EtcdCluster holds"
    if comparison.before is None or comparison.wanted is None:
        return Obstacle(
            reason="DataUnknown",
            summary="Its present data cannot be compared",
            message=f"{there}, whose content cannot be read: {comparison.problem}; {accept}",
        )
    before, wanted = comparison.before, comparison.wanted
    numbers = (
        f"{before.keys} keys there at revision {before.revision}, {wanted.keys} below {observed.binding.spec.prefix} of"
        f" {cluster_name(observed)} at revision {wanted.revision}"
    )
    if before.digest != wanted.digest:
        return Obstacle(
            reason="DifferentData",
            summary="The EtcdCluster holds other data",
            message=f"{there}, and the two hold different objects: {numbers}. Stop the API server and copy its data, or"
            f" {accept}",
        )
    if wanted.revision < before.revision:
        return Obstacle(
            reason="RevisionsGoBack",
            summary="The EtcdCluster's revisions are lower",
            message=f"{there} with the same objects, but further on ({numbers}): who has watched there would hear"
            " nothing of changes until the EtcdCluster is as far. Save it with an EtcdBackup and restore that in place,"
            f" which raises its revisions, or {accept}",
        )
    if comparison.moving or not is_stopped(observed):
        return Obstacle(
            reason="WritesNotStopped",
            summary="Stop the API server before it moves",
            message=f"{there} with the same objects ({numbers}), but it goes on writing: scale"
            f" {target_name(observed.binding)} to 0, then back when status says Bound; or {accept}",
        )
    return None
