"""Preconditions for --etcd-servers-overrides. The `rules` module defines their order."""

from collections.abc import Iterator

from etcd_operator.controllers.binding.plan.control_plane import api_server_containers
from etcd_operator.controllers.binding.plan.kubeadm_config import configured_overrides
from etcd_operator.controllers.binding.plan.messages import cluster_name
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig, desired_servers
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.overrides import (
    EVENTS,
    OVERRIDES_FLAG,
    Overrides,
    check_only_events,
    container_overrides,
)
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.pki.inspection import PKIError, signed_by
from etcd_operator.core.problem import Problem


def check_same_credentials(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Require that the main cluster's client Secret works for both clusters. kube-apiserver has no second one."""
    events = observed.events
    if events is None:
        return None
    both = f"{cluster_name(observed)} and {cluster_name(events)}"
    if events.is_confined != observed.is_confined:
        message = (
            f"The API server has one etcd user for {both}, but only one of them has access control. Set the same"
            " spec.accessControl.enabled in both."
        )
        return Problem(reason=Reason.INVALID_SPEC, message=message)
    if not _trust_each_other(observed, events):
        message = (
            f"The API server has one client certificate for {both}, but they have different client CAs. Set"
            " spec.tls.client of both to the same provided CA or the same issuer."
        )
        if observed.binding.status.arguments:
            message += (
                f" If that changes the CA of {cluster_name(observed)}, its rotation waits for this binding. Remove the"
                " override until the rotation has finished."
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


def check_supported(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Refuse overrides other than Events. Raises `UnreadableArgumentsError`."""
    problems = (check_only_events(location, overrides) for location, overrides in _find_overrides(observed))
    return next(filter(None, problems), None)


def check_foreign_events(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Refuse an override for Events that no binding has set. Its etcd would not accept the binding's certificate."""
    location = next((location for location, overrides in _find_overrides(observed) if EVENTS in overrides), None)
    if location is None or observed.events_clusters:
        return None
    remedy = "Set spec.overrides, or remove the flag, also from the manifest in Git."
    if observed.binding.migration:
        remedy = "A migration copies only one etcd. Remove the flag first."
    return Problem(
        reason=Reason.OVERRIDES_SET,
        message=f"The API server is not changed. The flag --{OVERRIDES_FLAG} of {location} stores Events in an etcd"
        f" that this binding does not manage. {remedy} The API server then no longer shows the Events in that etcd.",
    )


def _find_overrides(observed: Observation) -> Iterator[tuple[str, Overrides]]:
    """Yield each place in which the binding would replace the flag, with its present value."""
    for location, container in api_server_containers(observed):
        yield location, container_overrides(container)
    if observed.kubeadm_config:
        yield "ConfigMap kube-system/kubeadm-config", configured_overrides(observed.kubeadm_config)
