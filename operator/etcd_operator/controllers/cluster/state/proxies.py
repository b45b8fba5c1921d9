"""Evaluates the proxy pods and decides whether clients are routed through them."""

from datetime import timedelta

from etcd_operator.controllers.cluster.resources.proxy import PROXY_CONTAINER
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import diagnose_image, diagnose_scheduling, is_serving
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.core.helper.status import describe_start_problem
from etcd_operator.core.kube.names import LOGIN_DIGEST, proxy_selector
from etcd_operator.core.kube.pod_setup import describe_setup, setup_time
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import list_names, sentences

#: The status reports an unready proxy only if the proxy is this old and a member has been ready for this long.
PROXY_STARTUP_GRACE_PERIOD = timedelta(seconds=20)


def ready_proxies(state: ClusterState) -> list[Pod]:
    """Return the ready proxy pods. A proxy is ready if it has a healthy backend."""
    return [pod for pod in active_proxy_pods(state) if pod.is_ready]


def active_proxy_pods(state: ClusterState) -> list[Pod]:
    """Return the proxy pods that are not terminating."""
    return [pod for pod in _proxy_pods(state) if not pod.is_terminating]


def _proxy_pods(state: ClusterState) -> list[Pod]:
    selector = proxy_selector(state.applied.names.name).items()
    return [pod for pod in state.observed.objects.other_pods.values() if selector <= pod.labels.items()]


def is_login_open(state: ClusterState) -> bool:
    """Whether password logins are enabled, and their Service leads to a ready proxy."""
    applied, store = state.applied, state.observed.auth
    if not applied.login_digest or applied.is_closed_to_clients or (store is not None and not store.status.enabled):
        return False
    digests = (pod.annotations.get(LOGIN_DIGEST, "") for pod in ready_proxies(state))
    is_served = any(digest.startswith(applied.password_login.transport) for digest in digests)
    return is_served and applied.names.login in state.observed.objects.services


def has_outdated_login(state: ClusterState) -> bool:
    """Whether a proxy may serve password logins with an old certificate or transport, or although they are disabled."""
    wanted = state.applied.login_digest
    deployment = state.observed.objects.deployments.get(state.applied.names.proxy)
    if deployment and deployment.template.annotations.get(LOGIN_DIGEST, wanted) != wanted:
        return True
    return bool(_pods_with_outdated_login(state))


def _pods_with_outdated_login(state: ClusterState) -> list[str]:
    """A terminating pod counts only if logins are disabled, because it merely keeps the connections that it has."""
    wanted = state.applied.login_digest
    pods = active_proxy_pods(state) if wanted else _proxy_pods(state)
    return [pod.name for pod in pods if not pod.is_finished and pod.annotations.get(LOGIN_DIGEST, wanted) != wanted]


def describe_outdated_login(state: ClusterState) -> str | None:
    """Name the proxies because of which `has_outdated_login` is true, or return `None`."""
    if not has_outdated_login(state):
        return None
    outdated = _pods_with_outdated_login(state)
    if not outdated:
        return f"Waiting to update the password logins of Deployment {state.applied.names.proxy}."
    cause = "have previous settings for" if state.applied.login_digest else "still serve"
    return sentences(
        f"Waiting for these proxy pods to stop, because they {cause} password logins: {list_names(sorted(outdated))}.",
        proxy_problem(state) or "If this lasts, check their nodes.",
    )


def is_proxy_rolled_out(state: ClusterState) -> bool:
    """Whether all proxy pods are ready and use the Deployment's current template."""
    deployment = state.observed.objects.deployments.get(state.applied.names.proxy)
    if deployment is None or deployment.status.get("observedGeneration") != deployment.metadata.get("generation"):
        return False
    counts = ("replicas", "updatedReplicas", "readyReplicas")
    return all(deployment.status.get(count) == deployment.replicas for count in counts)


def should_route_through_proxy(state: ClusterState) -> bool:
    """Whether the client Service should select the proxies instead of the members.

    Clients bypass the proxies until one is ready, and whenever none is ready despite a quorum. A missing proxy image
    therefore causes no outage. Without a quorum no proxy can be ready, so the selector stays unchanged.
    """
    applied = state.applied
    if not applied.proxy.enabled:
        return False
    if ready_proxies(state):
        return True
    live = state.observed.objects.services.get(applied.names.client_service)
    selects_proxy = live is not None and live.spec.get("selector") == proxy_selector(applied.names.name)
    members_ready = any(member.is_pod_ready for member in state.membership.members)
    return selects_proxy and not (state.membership.quorum is Quorum.HEALTHY and members_ready)


def proxy_problem(state: ClusterState) -> str | None:
    """Describe the unready proxies and the effect on clients. Return `None` if all are ready or still starting."""
    applied = state.applied
    if not applied.proxy.enabled or state.membership.quorum is not Quorum.HEALTHY or applied.is_closed_to_clients:
        return None
    ready, replicas = len(ready_proxies(state)), applied.proxy.replicas
    reasons = [
        reason for pod in active_proxy_pods(state) if not pod.is_ready and (reason := _unready_reason(state, pod))
    ]
    deployment = state.observed.objects.deployments.get(applied.names.proxy)
    if deployment and (failure := deployment.condition("ReplicaFailure")).status == "True":
        reasons.append(f"The Deployment cannot create pods: {failure.message}")
    if not reasons:
        return None
    effect = "" if ready else "Clients connect directly to the members until a proxy is ready."
    if not ready and applied.password_login.enabled:
        effect += " Clients with a password cannot connect."
    return sentences(f"{ready} of {replicas} proxies are ready.", *reasons, effect)


def _unready_reason(state: ClusterState, pod: Pod) -> str | None:
    """Return why a proxy is not ready, or `None` while it starts normally."""
    name, now = pod.name, state.observed.at
    if describe_setup(pod, state.observed.warning_events, now):
        return None
    if problem := diagnose_scheduling(name, pod):
        return problem.message
    if problem := diagnose_image(name, pod, PROXY_CONTAINER):
        return sentences(problem.message, "Correct spec.proxy.image or spec.image.pullSecrets.")
    if cause := describe_start_problem(pod, state.observed.warning_events, now):
        return f"Pod {name}: {cause}"
    if pod.age(now) <= PROXY_STARTUP_GRACE_PERIOD + setup_time(pod, now) or not _has_had_backend(state):
        return None
    return f"Pod {name} is not ready."


def _has_had_backend(state: ClusterState) -> bool:
    """Whether a member has passed its readiness probe for long enough that every proxy should have noticed."""
    if state.membership.fences:  # A fence makes every member unready.
        return False
    pods = [member.pod for member in state.membership.members if member.pod and is_serving(member.pod)]
    ready_times = (pod.plausible_time(pod.condition("Ready").changed_at, state.observed.at) for pod in pods)
    return any(state.observed.at - since > PROXY_STARTUP_GRACE_PERIOD for since in ready_times)
