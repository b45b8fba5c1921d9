"""Preconditions for applying a binding. The first rule that returns a problem wins.

Each problem tells the user what to change. If there is none, the API server can be configured.
"""

from collections.abc import Callable, Mapping
from datetime import timedelta

from etcd_operator.controllers.binding.plan import control_plane
from etcd_operator.controllers.binding.plan.problem import Problem, api_server_containers, cluster_name, target_name
from etcd_operator.controllers.binding.resources import AGENT_BINDING_ANNOTATION
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.etcd.comparison import Comparison
from etcd_operator.core.kube.names import Manifest

#: Condition reasons whose messages include the key counts and revisions of both etcd clusters.
COMPARISON_REASONS = frozenset({"DifferentData", "RevisionsGoBack", "WritesNotStopped"})
#: Condition reason when the etcd that a workload used before is no longer known.
ETCD_NOT_NAMED = "EtcdNotNamed"
#: How long a new binding waits for the objects that it references before it becomes Degraded.
MISSING_OBJECT_GRACE_PERIOD = timedelta(minutes=1)


def find_problem(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Return the first problem that the Kubernetes objects reveal, or None."""
    return next((problem for rule in _RULES if (problem := rule(observed, desired))), None)


def find_etcd_problem(
    observed: Observation, desired: EtcdClientConfig, probe_errors: Mapping[str, str], comparison: Comparison | None
) -> Problem | None:
    """Return the first problem that the endpoint probes or the data comparison reveal, or None."""
    return _check_endpoints(observed, desired, probe_errors) or _check_data(observed, comparison)


def is_stopped(observed: Observation) -> bool:
    """Return whether the workload is scaled to zero and has no pods left that could write."""
    return not observed.pods and observed.workload is not None and observed.workload["spec"].get("replicas", 1) == 0


def needs_comparison(observed: Observation) -> bool:
    """Return whether the workload uses a different etcd or prefix. Raises `UnreadableArgumentsError`."""
    if observed.container is None or observed.cluster is None:
        return False
    return client_config.uses_other_etcd(observed.container, observed.cluster, observed.binding.spec.prefix)


def _check_cluster_exists(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.cluster is not None and not observed.cluster.metadata.deletion_timestamp:
        return None
    description = "there is no" if observed.cluster is None else "being deleted:"
    return Problem(
        reason="ClusterNotFound",
        summary="EtcdCluster not found" if observed.cluster is None else "EtcdCluster is being deleted",
        message=f"{description} {cluster_name(observed)}; the API server is left as it is",
        transient=_is_within_grace_period(observed),
    )


def _is_within_grace_period(observed: Observation) -> bool:
    """Return whether a missing object may just not be applied yet. Never true once the API server uses the etcd."""
    created_at = observed.binding.metadata.creation_timestamp
    return not holds_prefix_claim(observed) and (
        created_at is None or observed.at - created_at < MISSING_OBJECT_GRACE_PERIOD
    )


def _check_namespace_allowed(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    namespace = observed.binding.metadata.namespace
    if not client_config.is_cross_namespace(observed) or (
        observed.cluster and namespace in observed.cluster.spec.access.bindings
    ):
        return None
    return Problem(
        reason="NotAllowed",
        summary="Not allowed by the EtcdCluster",
        message=f"{cluster_name(observed)} does not allow bindings of this namespace: add {namespace} to its"
        " spec.access.bindings",
    )


def _check_target_conflict(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Allow one binding per workload: the one that configured it, or else the oldest. Two would undo each other."""
    binding = observed.binding_summary
    if binding.workload is None:
        return None
    owner = client_config.owning_binding_name(observed)
    for other in observed.other_bindings:
        if other.workload == binding.workload and (other.name != owner, other.age) < (
            binding.name != owner,
            binding.age,
        ):
            return Problem(
                reason="TargetTaken",
                summary=f"{target_name(observed.binding)} is bound already",
                message=f"ApiServerBinding {other.name} wires {target_name(observed.binding)}: delete one of the two",
            )
    return None


def _check_prefix_conflict(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Reject overlapping prefixes. Two API servers that write the same keys destroy each other's objects.

    A binding claims a prefix by publishing `status.arguments` before it changes anything. A binding whose API server
    already uses the prefix keeps it. Any other binding yields to one that has a claim or is older.
    """
    binding = observed.binding_summary
    if _is_using_prefix(observed):
        return None
    for other in observed.other_bindings:
        competes = other.cluster == binding.cluster and (binding.workload is None or other.workload != binding.workload)
        if (
            competes
            and _prefixes_overlap(other.prefix, binding.prefix)
            and (other.has_claim or other.age < binding.age)
        ):
            return Problem(
                reason="PrefixTaken",
                summary=f"Prefix {binding.prefix} is taken",
                message=f"ApiServerBinding {other.name} in namespace {other.namespace} keeps another API server's"
                f" objects at {other.prefix} of {cluster_name(observed)}: delete this binding, which would take that"
                " prefix when the other one is deleted, and create one with a spec.prefix of its own, neither above"
                " nor below",
            )
    return None


def _is_using_prefix(observed: Observation) -> bool:
    """Return whether this binding's API server already uses this EtcdCluster and prefix.

    The binding name on the workload is not enough: an earlier binding with that name may have used another cluster.
    """
    if not holds_prefix_claim(observed):
        return False
    try:
        return not needs_comparison(observed)
    except UnreadableArgumentsError:
        return True


def holds_prefix_claim(observed: Observation) -> bool:
    """Return whether API servers may be using `status.arguments`, which must then stay to reserve the prefix."""
    has_arguments = bool(observed.binding.status.arguments)
    if observed.binding.spec.target.manual is not None:
        return has_arguments
    if observed.binding.spec.target.kubeadm is None:
        return client_config.is_configured_by_binding(observed)
    unknown = not observed.nodes or any(node.api_server is None for node in observed.nodes)
    pod_annotations = (
        client_config.annotations(item or {}) for node in observed.nodes for item in (node.api_server, node.agent)
    )
    return has_arguments and (
        unknown
        or any(
            observed.identity in (item.get(client_config.BOUND_BY), item.get(AGENT_BINDING_ANNOTATION))
            for item in pod_annotations
        )
    )


def _prefixes_overlap(one: str, other: str) -> bool:
    first, second = (f"{arguments.normalize_prefix(prefix).rstrip('/')}/" for prefix in (one, other))
    return first.startswith(second) or second.startswith(first)


def _check_cluster_ready(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if desired is not None:
        return None
    return Problem(
        reason="ClusterNotReady",
        summary="Waiting for the EtcdCluster",
        message=f"{cluster_name(observed)} does not serve clients yet",
        transient=True,
    )


def _check_target_exists(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.target is None or observed.container is not None:
        return None
    target = target_name(observed.binding)
    if observed.workload is None:
        message = f"there is no {target} in namespace {observed.binding.metadata.namespace}"
        return Problem(
            reason="TargetNotFound",
            summary=f"{target} not found",
            message=message,
            transient=_is_within_grace_period(observed),
        )
    container_names = ", ".join(
        container["name"] for container in observed.workload["spec"]["template"]["spec"]["containers"]
    )
    return Problem(
        reason="ContainerNotFound",
        summary=f"No container {observed.target.container}",
        message=f"{target} has no container {observed.target.container}, but {container_names}: spec.target of"
        " another binding is to name the API server's, as that of this one cannot change",
    )


def _check_host_cluster(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.binding.spec.allow_host_cluster:
        return None
    if unreadable_resource := _unreadable_host_resource(observed):
        return Problem(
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
    return Problem(
        reason="HostCluster",
        summary="It is the operator's own API server",
        message=f"pod {host_pods[0]} is the API server of the cluster that this operator, and the etcd, run in: neither"
        " would come back without the other. Set spec.allowHostCluster: true to do it all the same",
    )


def _unreadable_host_resource(observed: Observation) -> str:
    """Name what the operator must be able to read to rule out the host cluster's API server. "" if nothing is missing.

    The host's API server listens on node addresses, so pods without hostNetwork are always ruled out.
    """
    if observed.control_plane is not None:
        return "namespace kube-system" if observed.control_plane.is_host is None else ""
    pods = (*observed.pods, *([observed.workload["spec"]["template"]] if observed.workload else ()))
    uses_host_network = any(pod["spec"].get("hostNetwork") for pod in pods)
    return "EndpointSlices in namespace default" if observed.host_addresses is None and uses_host_network else ""


def _check_arguments_readable(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    for target, container in api_server_containers(observed):
        try:
            arguments.flags(container)
        except UnreadableArgumentsError as error:
            return Problem(
                reason="ArgumentsUnreadable", summary="Arguments cannot be set", message=f"{target}: {error}"
            )
    return None


def _check_overrides(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    overrides = next(
        (value for _, container in api_server_containers(observed) if (value := arguments.overrides(container))), None
    )
    if not overrides:
        return None
    return Problem(
        reason="OverridesSet",
        summary="--etcd-servers-overrides is set",
        message=f"--etcd-servers-overrides={overrides} sends some resources to other servers with the same"
        " certificates; take it away and let all resources live in one EtcdCluster",
    )


def _check_current_etcd_known(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Block a workload that used another etcd but no longer specifies it, because its data cannot be compared.

    This happens when the workload is reapplied without its etcd arguments while the old pods keep running. After those
    pods are gone, the condition from this rule is the only remaining evidence.
    """
    if (
        observed.container is None
        or observed.binding.spec.accept_different_data
        or arguments.servers_and_prefix(observed.container)[0]
    ):
        return None
    old_pod = next((pod for pod in observed.pods if _pod_uses_other_etcd(observed, pod)), None)
    if old_pod is None and not any(
        condition.reason == ETCD_NOT_NAMED for condition in observed.binding.status.conditions
    ):
        return None
    subject = f"pod {old_pod['metadata']['name']} still uses" if old_pod else "its pods used"
    return Problem(
        reason=ETCD_NOT_NAMED,
        summary="Its present etcd is not named",
        message=f"{target_name(observed.binding)} names no etcd, and {subject} another one: give it the etcd"
        " arguments back that it had, so that the data can be compared, or set spec.acceptDifferentData: true to go"
        " on with what the EtcdCluster holds",
    )


def _pod_uses_other_etcd(observed: Observation, pod: Manifest) -> bool:
    container = observed.container_of(pod)
    if container is None or observed.cluster is None:
        return False
    try:
        return client_config.uses_other_etcd(container, observed.cluster, observed.binding.spec.prefix)
    except UnreadableArgumentsError:
        return True


def _check_volume_conflict(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if observed.container is None or not client_config.has_conflicting_volume(observed):
        return None
    return Problem(
        reason="NameTaken",
        summary=f"Volume {client_config.VOLUME} is in the way",
        message=f"{target_name(observed.binding)} has a volume {client_config.VOLUME} of its own, as the client"
        " Secret's is to be called: give it another name",
    )


def contention_problem(observed: Observation, contender: str) -> Problem:
    """Return the problem that replaces further corrections when another writer keeps reverting the arguments."""
    return Problem(
        reason="Contested",
        summary=f"{contender} undoes it",
        message=f"{contender} keeps putting other arguments into {target_name(observed.binding)}: let it leave"
        " command and args of the API server's container alone, or say the same; status.arguments tells them",
    )


_RULES: tuple[Callable[[Observation, EtcdClientConfig | None], Problem | None], ...] = (
    _check_cluster_exists,
    _check_namespace_allowed,
    control_plane.check_target_reachable,
    _check_prefix_conflict,
    control_plane.check_etcd_exposed,
    _check_cluster_ready,
    _check_target_exists,
    control_plane.check_nodes_exist,
    control_plane.check_agent_image,
    _check_target_conflict,
    control_plane.check_node_conflict,
    control_plane.check_cluster_uid,
    _check_host_cluster,
    _check_arguments_readable,
    _check_overrides,
    _check_current_etcd_known,
    control_plane.check_split_brain,
    _check_volume_conflict,
)


def _check_endpoints(
    observed: Observation, desired: EtcdClientConfig, probe_errors: Mapping[str, str]
) -> Problem | None:
    """Require all endpoints to respond before switching to an etcd, or one if the API server already uses it.

    A member that is being replaced is exempt, so that the API server does not have to wait for it.
    """
    cluster, failures = observed.cluster, {server: problem for server, problem in probe_errors.items() if problem}
    if cluster is not None and len(failures) < len(probe_errors):
        failures = {
            server: problem
            for server, problem in failures.items()
            if not client_config.is_absent_member(server, cluster)
        }
    already_uses_cluster = (
        not needs_comparison(observed)
        and observed.container is not None
        and bool(arguments.servers_and_prefix(observed.container)[0])
    )
    if not failures or (already_uses_cluster and len(failures) < len(probe_errors)):
        return None
    details = "; ".join(f"{server}: {problem}" for server, problem in sorted(failures.items()))
    return Problem(
        reason="EndpointUnreachable",
        summary="The etcd does not answer",
        message=f"with the client certificate, {details}; the API server is left as it is",
        transient=True,
    )


def _check_data(observed: Observation, comparison: Comparison | None) -> Problem | None:
    if comparison is None or comparison.same_etcd or observed.binding.spec.accept_different_data:
        return None
    context = f"{target_name(observed.binding)} uses another etcd now ({comparison.servers})"
    accept_hint = "set spec.acceptDifferentData: true to go on with what the EtcdCluster holds"
    if comparison.before is None or comparison.target is None:
        return Problem(
            reason="DataUnknown",
            summary="Its present data cannot be compared",
            message=f"{context}, whose content cannot be read: {comparison.problem}; {accept_hint}",
        )
    current, desired = comparison.before, comparison.target
    numbers = (
        f"{current.keys} keys there at revision {current.revision}, {desired.keys} below"
        f" {observed.binding.spec.prefix} of {cluster_name(observed)} at revision {desired.revision}"
    )
    if current.digest != desired.digest:
        return Problem(
            reason="DifferentData",
            summary="The EtcdCluster holds other data",
            message=f"{context}, and the two hold different objects: {numbers}. Stop the API server and copy its"
            f" data, or {accept_hint}",
        )
    if desired.revision < current.revision:
        return Problem(
            reason="RevisionsGoBack",
            summary="The EtcdCluster's revisions are lower",
            message=f"{context} with the same objects, but further on ({numbers}): who has watched there would hear"
            " nothing of changes until the EtcdCluster is as far. Save it with an EtcdBackup and restore that in place,"
            f" which raises its revisions, or {accept_hint}",
        )
    if comparison.has_concurrent_writes or not is_stopped(observed):
        return Problem(
            reason="WritesNotStopped",
            summary="Stop the API server before it moves",
            message=f"{context} with the same objects ({numbers}), but it goes on writing: scale"
            f" {target_name(observed.binding)} to 0, then back when status says Bound; or {accept_hint}",
        )
    return None
