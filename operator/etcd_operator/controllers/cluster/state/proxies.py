"""What was seen of the proxies in front of the members, and whether clients are led to them.

Pure.
"""

from datetime import timedelta

from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import age, unschedulable, unusable_image
from etcd_operator.controllers.cluster.state.members import Quorum
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.kube.names import Manifest, proxy_selector
from etcd_operator.core.kube.views import is_ready

#: How long a proxy may take to become ready before that is told.
STARTS_WITHIN = timedelta(seconds=20)


def ready_proxies(state: ClusterState) -> list[Manifest]:
    """The proxies that have a member to lead to."""
    return [pod for pod in proxies(state) if is_ready(pod)]


def proxies(state: ClusterState) -> list[Manifest]:
    """The proxies' pods, without those that go."""
    wanted = proxy_selector(state.desired.names.name).items()
    return [
        pod
        for pod in state.observed.objects.other_pods.values()
        if wanted <= (pod["metadata"].get("labels") or {}).items() and not is_terminating(pod)
    ]


def leads_to_proxy(state: ClusterState) -> bool:
    """Whether the Service of the cluster's name leads to the proxies now, or past them to the members.

    Past them until the first is ready, and when none is although there is a quorum: an image that is gone must not cost
    clients their etcd. Without a quorum no proxy is ready, and nothing is gained by a change.
    """
    desired = state.desired
    if not desired.proxy.enabled:
        return False
    if ready_proxies(state):
        return True
    live = state.observed.objects.services.get(desired.names.client_service)
    led = (live or {}).get("spec", {}).get("selector") == proxy_selector(desired.names.name)
    members_ready = any(member.pod and is_ready(member.pod) for member in state.membership.members)
    return led and not (state.membership.quorum is Quorum.HEALTHY and members_ready)


def proxy_problem(state: ClusterState) -> str:
    """Which proxies are not ready, why, and what that means; empty where all are, or have only just started."""
    desired = state.desired
    if not desired.proxy.enabled or state.membership.quorum is not Quorum.HEALTHY:
        return ""
    ready, wanted = len(ready_proxies(state)), desired.proxy.replicas
    reasons = [reason for pod in proxies(state) if not is_ready(pod) and (reason := _why(state, pod))]
    reasons += _why_not_made(state)
    if not reasons:
        return ""
    means = "" if ready else "; clients are led to the members themselves meanwhile"
    return f"{ready} of {wanted} proxies are ready: {'; '.join(reasons)}{means}"


def _why_not_made(state: ClusterState) -> list[str]:
    """What keeps Kubernetes from making pods for proxies, such as a quota, in its own words."""
    deployment = state.observed.objects.deployments.get(state.desired.names.proxy) or {}
    conditions = deployment.get("status", {}).get("conditions") or []
    return [
        f"pods cannot be made: {each.get('message', '')}"
        for each in conditions
        if each["type"] == "ReplicaFailure" and each["status"] == "True"
    ]


def _why(state: ClusterState, pod: Manifest) -> str:
    """Why a proxy is not ready; empty while it only starts."""
    name = pod["metadata"]["name"]
    if problem := unschedulable(name, pod) or unusable_image(name, pod, "haproxy"):
        return problem.message
    return f"{name} is not ready" if age(pod, state.observed.at) > STARTS_WITHIN else ""
