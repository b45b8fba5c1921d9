"""Preconditions for applying a binding. The first rule that returns a problem wins.

Each problem tells the user what to change. If there is none, the API server can be configured.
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

#: Condition reasons whose messages include the key counts and revisions of both etcd clusters.
COMPARED = frozenset({"DifferentData", "RevisionsGoBack", "WritesNotStopped"})
#: Condition reason when the etcd that a workload used before is no longer known.
NOT_NAMED = "EtcdNotNamed"
#: How long a new binding waits for the objects that it references before it becomes Degraded.
APPLIED_TOGETHER = timedelta(minutes=1)


def obstacle(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    """Return the first problem that the Kubernetes objects reveal, or None."""
    return next((problem for rule in _RULES if (problem := rule(observed, desired))), None)


def obstacle_by_etcd(
    observed: Observation, desired: Wiring, probe_errors: Mapping[str, str], comparison: Comparison | None
) -> Obstacle | None:
    """Return the first problem that the endpoint probes or the data comparison reveal, or None."""
    return _unreachable(observed, desired, probe_errors) or _different_data(observed, comparison)


def is_stopped(observed: Observation) -> bool:
    """Return whether the workload is scaled to zero and has no pods left that could write."""
    return not observed.pods and observed.workload is not None and observed.workload["spec"].get("replicas", 1) == 0


def needs_comparison(observed: Observation) -> bool:
    """Return whether the workload uses a different etcd or prefix. Raises `UnreadableArgumentsError`."""
    if observed.container is None or observed.cluster is None:
        return False
    return client_config.uses_another(observed.container, observed.cluster, observed.binding.spec.prefix)


def _no_cluster(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    if observed.cluster is not None and not observed.cluster.metadata.deletion_timestamp:
        return None
    description = "there is no" if observed.cluster is None else "being deleted:"
    return Obstacle(
        reason="ClusterNotFound",
        summary="EtcdCluster not found" if observed.cluster is None else "EtcdCluster is being deleted",
        message=f"{description} {cluster_name(observed)}; the API server is left as it is",
        waits=_may_come(observed),
    )


def _may_come(observed: Observation) -> bool:
    """Return whether a missing object may just not be applied yet. Never true once the API server uses the etcd."""
    created_at = observed.binding.metadata.creation_timestamp
    return not holds_claim(observed) and (created_at is None or observed.at - created_at < APPLIED_TOGETHER)


def _not_allowed(observed: Observation, desired: Wiring | None) -> Obstacle | None:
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


def _target_taken(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    """Allow one binding per workload: the one that configured it, or else the oldest. Two would undo each other."""
    binding = observed.as_rival
    if binding.workload is None:
        return None
    owner = client_config.wired_by(observed)
    for other in observed.others:
        if other.workload == binding.workload and (other.name != owner, other.age) < (
            binding.name != owner,
            binding.age,
        ):
            return Obstacle(
                reason="TargetTaken",
                summary=f"{target_name(observed.binding)} is bound already",
                message=f"ApiServerBinding {other.name} wires {target_name(observed.binding)}: delete one of the two",
            )
    return None


def _prefix_taken(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    """Reject overlapping prefixes. Two API servers that write the same keys destroy each other's objects.

    A binding claims a prefix by publishing `status.arguments` before it changes anything. A binding whose API server
    already uses the prefix keeps it. Any other binding yields to one that has a claim or is older.
    """
    binding = observed.as_rival
    if _runs_with_it(observed):
        return None
    for other in observed.others:
        competes = other.cluster == binding.cluster and (binding.workload is None or other.workload != binding.workload)
        if competes and _overlap(other.prefix, binding.prefix) and (other.told or other.age < binding.age):
            return Obstacle(
                reason="PrefixTaken",
                summary=f"Prefix {binding.prefix} is taken",
                message=f"ApiServerBinding {other.name} in namespace {other.namespace} keeps another API server's"
                f" objects at {other.prefix} of {cluster_name(observed)}: delete this binding, which would take that"
                " prefix when the other one is deleted, and create one with a spec.prefix of its own, neither above"
                " nor below",
            )
    return None


def _runs_with_it(observed: Observation) -> bool:
    """Return whether this binding's API server already uses this EtcdCluster and prefix.

    The binding name on the workload is not enough: an earlier binding with that name may have used another cluster.
    """
    if not holds_claim(observed):
        return False
    try:
        return not needs_comparison(observed)
    except UnreadableArgumentsError:
        return True


def holds_claim(observed: Observation) -> bool:
    """Return whether API servers may be using `status.arguments`, which must then stay to reserve the prefix."""
    has_arguments = bool(observed.binding.status.arguments)
    if observed.binding.spec.target.manual is not None:
        return has_arguments
    if observed.binding.spec.target.kubeadm is None:
        return client_config.is_wired_by_it(observed)
    unknown = not observed.nodes or any(node.api_server is None for node in observed.nodes)
    pod_annotations = (
        client_config.annotations(item or {}) for node in observed.nodes for item in (node.api_server, node.agent)
    )
    return has_arguments and (
        unknown
        or any(observed.identity in (item.get(client_config.BOUND_BY), item.get(BINDING)) for item in pod_annotations)
    )


def _overlap(one: str, other: str) -> bool:
    first, second = (f"{arguments.normal_prefix(prefix).rstrip('/')}/" for prefix in (one, other))
    return first.startswith(second) or second.startswith(first)


def _not_founded(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    if desired is not None:
        return None
    return Obstacle(
        reason="ClusterNotReady",
        summary="Waiting for the EtcdCluster",
        message=f"{cluster_name(observed)} does not serve clients yet",
        waits=True,
    )


def _no_target(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    if observed.target is None or observed.container is not None:
        return None
    target = target_name(observed.binding)
    if observed.workload is None:
        message = f"there is no {target} in namespace {observed.binding.metadata.namespace}"
        return Obstacle(
            reason="TargetNotFound", summary=f"{target} not found", message=message, waits=_may_come(observed)
        )
    container_names = ", ".join(
        container["name"] for container in observed.workload["spec"]["template"]["spec"]["containers"]
    )
    return Obstacle(
        reason="ContainerNotFound",
        summary=f"No container {observed.target.container}",
        message=f"{target} has no container {observed.target.container}, but {container_names}: spec.target of"
        " another binding is to name the API server's, as that of this one cannot change",
    )


def _host_cluster(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    if observed.binding.spec.allow_host_cluster:
        return None
    if unreadable_resource := _host_unknown(observed):
        return Obstacle(
            reason="HostCluster",
            summary="It may be the operator's own API server",
            message="whether it is the API server of the operator's own cluster is not known, as the operator may not"
            f" read {unreadable_resource} there: set spec.allowHostCluster: true if it is not, or if you mean it",
        )
    addresses = observed.host_addresses or frozenset()
    host_pods = [pod["metadata"]["name"] for pod in observed.pods if pod.get("status", {}).get("podIP") in addresses]
    if observed.control_plane is not None:  # Two clusters can share addresses, but not UIDs.
        host_pods = [pod["metadata"]["name"] for pod in observed.pods] if observed.control_plane.is_host else []
    if not host_pods:
        return None
    return Obstacle(
        reason="HostCluster",
        summary="It is the operator's own API server",
        message=f"pod {host_pods[0]} is the API server of the cluster that this operator, and the etcd, run in: neither"
        " would come back without the other. Set spec.allowHostCluster: true to do it all the same",
    )


def _host_unknown(observed: Observation) -> str:
    """Name what the operator must be able to read to rule out the host cluster's API server. "" if nothing is missing.

    The host's API server listens on node addresses, so pods without hostNetwork are always ruled out.
    """
    if observed.control_plane is not None:
        return "namespace kube-system" if observed.control_plane.is_host is None else ""
    pods = (*observed.pods, *([observed.workload["spec"]["template"]] if observed.workload else ()))
    uses_host_network = any(pod["spec"].get("hostNetwork") for pod in pods)
    return "EndpointSlices in namespace default" if observed.host_addresses is None and uses_host_network else ""


def _unreadable(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    for target, container in containers(observed):
        try:
            arguments.flags(container)
        except UnreadableArgumentsError as error:
            return Obstacle(
                reason="ArgumentsUnreadable", summary="Arguments cannot be set", message=f"{target}: {error}"
            )
    return None


def _overrides(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    overrides = next(
        (value for _, container in containers(observed) if (value := arguments.overrides(container))), None
    )
    if not overrides:
        return None
    return Obstacle(
        reason="OverridesSet",
        summary="--etcd-servers-overrides is set",
        message=f"--etcd-servers-overrides={overrides} sends some resources to other servers with the same"
        " certificates; take it away and let all resources live in one EtcdCluster",
    )


def _not_named(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    """Block a workload that used another etcd but no longer specifies it, because its data cannot be compared.

    This happens when the workload is reapplied without its etcd arguments while the old pods keep running. After those
    pods are gone, the condition from this rule is the only remaining evidence.
    """
    if (
        observed.container is None
        or observed.binding.spec.accept_different_data
        or arguments.current(observed.container)[0]
    ):
        return None
    old_pod = next((pod for pod in observed.pods if _serves_from_another(observed, pod)), None)
    if old_pod is None and not any(condition.reason == NOT_NAMED for condition in observed.binding.status.conditions):
        return None
    subject = f"pod {old_pod['metadata']['name']} still uses" if old_pod else "its pods used"
    return Obstacle(
        reason=NOT_NAMED,
        summary="Its present etcd is not named",
        message=f"{target_name(observed.binding)} names no etcd, and {subject} another one: give it the etcd"
        " arguments back that it had, so that the data can be compared, or set spec.acceptDifferentData: true to go"
        " on with what the EtcdCluster holds",
    )


def _serves_from_another(observed: Observation, pod: Manifest) -> bool:
    container = observed.container_of(pod)
    if container is None or observed.cluster is None:
        return False
    try:
        return client_config.uses_another(container, observed.cluster, observed.binding.spec.prefix)
    except UnreadableArgumentsError:
        return True


def _volume_taken(observed: Observation, desired: Wiring | None) -> Obstacle | None:
    if observed.container is None or not client_config.holds_foreign_volume(observed):
        return None
    return Obstacle(
        reason="NameTaken",
        summary=f"Volume {client_config.VOLUME} is in the way",
        message=f"{target_name(observed.binding)} has a volume {client_config.VOLUME} of its own, as the client"
        " Secret's is to be called: give it another name",
    )


def contested(observed: Observation, contender: str) -> Obstacle:
    """Return the problem that replaces further corrections when another writer keeps reverting the arguments."""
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


def _unreachable(observed: Observation, desired: Wiring, probe_errors: Mapping[str, str]) -> Obstacle | None:
    """Require all endpoints to respond before switching to an etcd, or one if the API server already uses it.

    A member that is being replaced is exempt, so that the API server does not have to wait for it.
    """
    cluster, failures = observed.cluster, {server: problem for server, problem in probe_errors.items() if problem}
    if cluster is not None and len(failures) < len(probe_errors):
        failures = {
            server: problem for server, problem in failures.items() if not client_config.is_away(server, cluster)
        }
    already_uses_cluster = (
        not needs_comparison(observed)
        and observed.container is not None
        and bool(arguments.current(observed.container)[0])
    )
    if not failures or (already_uses_cluster and len(failures) < len(probe_errors)):
        return None
    details = "; ".join(f"{server}: {problem}" for server, problem in sorted(failures.items()))
    return Obstacle(
        reason="EndpointUnreachable",
        summary="The etcd does not answer",
        message=f"with the client certificate, {details}; the API server is left as it is",
        waits=True,
    )


def _different_data(observed: Observation, comparison: Comparison | None) -> Obstacle | None:
    if comparison is None or comparison.same_etcd or observed.binding.spec.accept_different_data:
        return None
    context = f"{target_name(observed.binding)} uses another etcd now ({comparison.servers})"
    accept_hint = "set spec.acceptDifferentData: true to go on with what the EtcdCluster holds"
    if comparison.before is None or comparison.wanted is None:
        return Obstacle(
            reason="DataUnknown",
            summary="Its present data cannot be compared",
            message=f"{context}, whose content cannot be read: {comparison.problem}; {accept_hint}",
        )
    current, desired = comparison.before, comparison.wanted
    numbers = (
        f"{current.keys} keys there at revision {current.revision}, {desired.keys} below"
        f" {observed.binding.spec.prefix} of {cluster_name(observed)} at revision {desired.revision}"
    )
    if current.digest != desired.digest:
        return Obstacle(
            reason="DifferentData",
            summary="The EtcdCluster holds other data",
            message=f"{context}, and the two hold different objects: {numbers}. Stop the API server and copy its"
            f" data, or {accept_hint}",
        )
    if desired.revision < current.revision:
        return Obstacle(
            reason="RevisionsGoBack",
            summary="The EtcdCluster's revisions are lower",
            message=f"{context} with the same objects, but further on ({numbers}): who has watched there would hear"
            " nothing of changes until the EtcdCluster is as far. Save it with an EtcdBackup and restore that in place,"
            f" which raises its revisions, or {accept_hint}",
        )
    if comparison.moving or not is_stopped(observed):
        return Obstacle(
            reason="WritesNotStopped",
            summary="Stop the API server before it moves",
            message=f"{context} with the same objects ({numbers}), but it goes on writing: scale"
            f" {target_name(observed.binding)} to 0, then back when status says Bound; or {accept_hint}",
        )
    return None
