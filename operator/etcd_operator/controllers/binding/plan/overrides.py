"""Preconditions for `spec.overrides`, and the consent to move a resource. The `rules` module defines their order.

The operator copies no objects. A resource that moves to another etcd therefore leaves its objects behind. The record of
the served data says where each resource is stored, because the binding and the workload can both be replaced.
"""

import hashlib
from collections.abc import Mapping

from etcd_operator.controllers.binding.plan.control_plane import api_server_containers
from etcd_operator.controllers.binding.plan.messages import cluster_name
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig, desired_servers
from etcd_operator.controllers.binding.state.observation import Observation, published_flags
from etcd_operator.controllers.binding.state.storage_location import (
    is_own_etcd,
    misplaced_resources,
    readable_container,
)
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.apiserver.overrides import EVENTS, OVERRIDES_FLAG, container_overrides, parse_overrides
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.kube.names import ACCEPT_DATA
from etcd_operator.core.pki.inspection import PKIError, signed_by
from etcd_operator.core.problem import Problem, list_names, sentences

#: The limit for an entry of `status.arguments`.
MAX_ARGUMENT_CHARS = 4096


def check_same_credentials(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Require that the main cluster's client Secret works for all clusters. kube-apiserver has no second one."""
    for override in observed.requested_overrides:
        both = f"{cluster_name(observed)} and {cluster_name(override)}"
        if override.is_confined != observed.is_confined:
            message = (
                f"The API server has one etcd user for {both}, but only one of them has access control. Set the same"
                " spec.accessControl.enabled in both."
            )
            return Problem(reason=Reason.INVALID_SPEC, message=message)
        if not _trust_each_other(observed, override):
            message = (
                f"The API server has one client certificate for {both}, but they have different client CAs. Set"
                " spec.tls.client of both to the same provided CA or the same issuer."
            )
            if observed.binding.status.arguments:
                message += (
                    f" A CA rotation of {cluster_name(observed)} waits for this binding, so remove the override until"
                    " that rotation has finished."
                )
            return Problem(reason=Reason.INVALID_SPEC, message=message)
    return None


def _trust_each_other(main: Observation, override: Observation) -> bool:
    """Whether each cluster's CA bundle has the CA with which the other signs. That stays true during a rotation."""
    if not any(url.startswith("https://") for url in (*desired_servers(main), *desired_servers(override))):
        return True
    try:
        return all(
            signed_by(one.client_secret_data["tls.crt"], other.client_secret_data["ca.crt"])
            for one, other in ((main, override), (override, main))
        )
    except (KeyError, PKIError):
        return False


def check_flag_length(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    if desired is None or all(len(argument) <= MAX_ARGUMENT_CHARS for argument in desired.arguments):
        return None
    return Problem(
        reason=Reason.INVALID_SPEC,
        message=f"The flag --{OVERRIDES_FLAG} would have more than {MAX_ARGUMENT_CHARS} characters. Set spec.endpoints"
        " to Proxy, or list fewer resources in spec.overrides.",
    )


def check_foreign_overrides(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Refuse an override that no binding has set. Its etcd would not accept the binding's certificate."""
    served = observed.served_data
    known = {*observed.requested_placement, *((*served.overrides, *served.moving_resources) if served else ())}
    for location, container in api_server_containers(observed):
        if foreign := sorted(container_overrides(container).keys() - known):
            remedy = "List each resource in spec.overrides, or remove it from the flag."
            if observed.binding.migration:
                remedy = "A migration copies only one etcd. Remove the flag first."
            return Problem(
                reason=Reason.OVERRIDES_SET,
                message=f"The flag --{OVERRIDES_FLAG} of {location} stores {list_names(foreign)} in an etcd that this"
                f" binding does not manage. {remedy}",
            )
    return None


def current_placement(observed: Observation) -> dict[str, str]:
    """Return the EtcdCluster of each resource that is known to be stored outside the main one."""
    record = observed.placement_record
    return dict(record.overrides) if record else _placement_in_arguments(observed)


def split_resources(observed: Observation) -> frozenset[str]:
    """Return the resources that may have current objects in two EtcdClusters when a binding takes over a prefix.

    An earlier API server may have begun a move, or this one already runs with other overrides than the earlier one had.
    """
    record = observed.placement_record
    if record is None or observed.served_data is not None or observed.binding.status.arguments:
        return frozenset()
    own = _placement_in_arguments(observed) if _runs_on_prefix(observed) else record.overrides
    return frozenset(record.planned_moves) | _differences(record.overrides, own)


def _differences(one: Mapping[str, str], other: Mapping[str, str]) -> frozenset[str]:
    return frozenset(resource for resource in {*one, *other} if one.get(resource) != other.get(resource))


def _runs_on_prefix(observed: Observation) -> bool:
    try:
        locations = [arguments.servers_and_prefix(container) for _, container in api_server_containers(observed)]
    except UnreadableArgumentsError:
        return True
    return any(
        prefix == observed.binding.spec.prefix and is_own_etcd(observed, arguments.split_servers(servers))
        for servers, prefix in locations
    )


def _placement_in_arguments(observed: Observation) -> dict[str, str]:
    """Return the requested overrides that all API servers already have."""
    requested, containers = observed.requested_placement, [spec for _, spec in api_server_containers(observed)]
    if not requested or not containers:
        return {}
    misplaced: set[str] = set()
    try:
        for container in containers:
            if arguments.servers_and_prefix(container)[1] != observed.binding.spec.prefix:
                return {}
            misplaced |= misplaced_resources(observed, container_overrides(container), requested)
    except UnreadableArgumentsError:
        return {}
    return {resource: cluster for resource, cluster in requested.items() if resource not in misplaced}


def changed_resources(observed: Observation) -> frozenset[str]:
    """Return the resources that the spec stores elsewhere than the API server does."""
    return _differences(current_placement(observed), observed.requested_placement)


def unfinished_moves(observed: Observation) -> frozenset[str]:
    """Return the recorded moves that an instance, or the pod template, may not have followed yet."""
    served = observed.served_data
    if served is None or not served.moving_resources:
        return frozenset()
    if observed.binding.spec.target.manual is not None:
        published = parse_overrides(published_flags(observed.binding.status.arguments).get(OVERRIDES_FLAG))
        return served.moving_resources & misplaced_resources(observed, published, served.overrides)
    pods = [node.api_server for node in observed.nodes]
    if observed.workload is not None:
        pods = [observed.workload.template, *observed.pods]
    containers = [readable_container(observed, pod) if pod else None for pod in pods]
    if not containers or None in containers:
        return served.moving_resources
    misplaced = (
        misplaced_resources(observed, container_overrides(spec), served.overrides) for spec in containers if spec
    )
    return served.moving_resources & frozenset().union(*misplaced)


def has_move_started(observed: Observation, resource: str, destination: str) -> bool:
    """Whether an API server may already store the resource in the EtcdCluster with this name.

    If the workload or the published arguments are gone, they may have had the change. Nodes can be read again later.
    """
    if observed.binding.spec.target.manual is not None:
        published = published_flags(observed.binding.status.arguments)
        if not published:
            return True
        actual = [parse_overrides(published.get(OVERRIDES_FLAG))]
    else:
        pods = [node.api_server for node in observed.nodes if node.api_server]
        if observed.target is not None:
            if observed.workload is None:
                return True
            # The pods from before an unfinished move would look as if they had moved back.
            is_moving = observed.served_data is not None and resource in observed.served_data.moving_resources
            pods = [observed.workload.template, *(() if is_moving else observed.pods)]
        actual = [container_overrides(spec) for pod in pods if (spec := readable_container(observed, pod))]
    placement = {} if destination == observed.cluster_name else {resource: destination}
    return any(resource not in misplaced_resources(observed, servers, placement) for servers in actual)


def is_released(observed: Observation, override: Observation) -> bool:
    """Whether the spec no longer names this EtcdCluster, and no instance can still use it."""
    served = observed.served_data
    if override.resources:
        return False
    if served is None:
        return True
    is_recorded = override.cluster_name in (*served.overrides.values(), *served.planned_moves.values())
    return not is_recorded and not served.moving_resources


def is_new_api_server(observed: Observation) -> bool:
    """Whether only the main cluster can have objects of the API server, for example from a restored backup."""
    if observed.served_data is not None:
        return False
    if observed.container is None:
        return observed.binding.spec.target.manual is not None
    try:
        flags = arguments.flags(observed.container)
    except UnreadableArgumentsError:
        return False
    return not flags.get("etcd-servers") and not flags.get(OVERRIDES_FLAG)


def resources_to_accept(observed: Observation) -> list[str]:
    """Return the resources of which the spec can hide objects."""
    return sorted({*_risky_moves(observed), *split_resources(observed)} - {EVENTS})


def _risky_moves(observed: Observation) -> list[str]:
    """Return the resources whose move can hide objects. An API server that has run can create them at any time."""
    without_objects = observed.empty_resources - current_placement(observed).keys()
    return sorted(changed_resources(observed) - without_objects - {EVENTS})


def move_id(observed: Observation) -> str | None:
    """Return the value that accepts the requested moves, or None if none needs consent.

    A new value includes the resourceVersion. Consent that the status has dropped therefore never applies again.
    """
    if not resources_to_accept(observed):
        return None
    resources = _risky_moves(observed)
    metadata, published = observed.binding.metadata, observed.binding.status.move_id
    request = hashlib.sha256(f"{metadata.uid}/{metadata.generation}/{resources}".encode()).hexdigest()[:8]
    if published and published.startswith(f"{request}-"):
        return published
    return f"{request}-{metadata.resource_version}"


def check_move_accepted(observed: Observation) -> Problem | None:
    """Require consent for this request. `spec.acceptDifferentData` has no effect here, because it stays in Git."""
    required = move_id(observed)
    if required is None or observed.binding.metadata.annotations.get(ACCEPT_DATA) == required:
        return None
    message = sentences(
        "The API server is not changed.",
        _describe_moves(observed),
        _describe_split(observed),
        f"To continue, annotate this binding with {ACCEPT_DATA}={required}.",
    )
    return Problem(reason=Reason.MOVE_NOT_ACCEPTED, message=message)


def _describe_moves(observed: Observation) -> str:
    current, requested, main = current_placement(observed), observed.requested_placement, observed.cluster_name
    moves = [
        f"{resource} from EtcdCluster {current.get(resource, main)} to EtcdCluster {requested.get(resource, main)}"
        for resource in _risky_moves(observed)
    ]
    if not moves:
        return ""
    return (
        f"The field spec.overrides would move {', '.join(moves)}. The operator copies no objects. The API server would"
        " see only those in the new cluster, including outdated ones from before an earlier move. To keep the objects"
        f" where they are, correct spec.overrides. A resource without an entry is stored in EtcdCluster {main}."
    )


def _describe_split(observed: Observation) -> str:
    resources = sorted(split_resources(observed) - {EVENTS})
    if not resources:
        return ""
    return (
        f"Two EtcdClusters may have current {list_names(resources)}, because an earlier API server on this prefix had"
        " other overrides or was moving them. Check that spec.overrides selects the objects that you need."
    )
