"""Making the proxies, keeping them as they should be, and taking them away when they are switched off.

Pure. Late in the order of rules: nothing of the etcd itself ever waits for a proxy.
"""

from collections.abc import Iterator

from etcd_operator.controllers.cluster.plan.common.drift import applies
from etcd_operator.controllers.cluster.plan.common.helper_pods import relay_of
from etcd_operator.controllers.cluster.plan.common.steps import Delete, Plan
from etcd_operator.controllers.cluster.resources.network_policies import members_policy, proxy_policy, relay_policy
from etcd_operator.controllers.cluster.resources.proxy import (
    Login,
    members_service,
    proxy_config_map,
    proxy_deployment,
    proxy_disruption_budget,
    proxy_secret,
)
from etcd_operator.controllers.cluster.resources.services import member_services
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.external_addresses import is_listed
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating, owner_uids
from etcd_operator.core.kube.names import Manifest, proxy_selector
from etcd_operator.core.kube.views import secret_data


def keep_proxy_right(state: ClusterState) -> Plan | None:
    """Apply every object of the proxy that is missing or differs; the Deployment after all that its pods use."""
    observed, desired = state.observed, state.desired
    login = _login(state)
    used = (
        *applies(state, observed.objects.secrets, [proxy_secret(desired, login)]),
        *applies(state, observed.objects.config_maps, [proxy_config_map(desired)]),
        *applies(state, observed.objects.services, [members_service(desired)]),
    )
    if used:
        return Plan(steps=used)
    steps = (
        *applies(state, observed.objects.deployments, [proxy_deployment(desired, login)]),
        *applies(state, observed.objects.disruption_budgets, [proxy_disruption_budget(desired)]),
    )
    return Plan(steps=steps) if steps else None


def _login(state: ClusterState) -> Login:
    """What the Secret has stays, also where a person has put it there; what it lacks is generated."""
    known = secret_data(state.observed.objects.secrets.get(state.desired.names.proxy))
    kept = {key: known[key].decode(errors="replace") for key in Login._fields if known.get(key)}
    return state.observed.fresh_login._replace(**kept)


def keep_member_services(state: ClusterState) -> Plan | None:
    """A Service for each member that is to be reached from outside, and none for any other.

    One whose port an API server still has in its list stays until it has not: the port would be anybody's, and with it
    that API server's requests. Once the member is gone nobody answers there.
    """
    desired, live = state.desired, state.observed.objects.services
    wanted = member_services(desired)
    names = {each["metadata"]["name"] for each in wanted}
    stray = (
        Delete.of("Service", each, "no member is to be reached by it any more")
        for name, each in live.items()
        if desired.names.member_of_service(name) and name not in names and _is_own(state, each)
        if not is_listed(state.observed, each)
    )
    steps = (*applies(state, live, wanted), *stray)
    return Plan(steps=steps) if steps else None


def keep_network_policies(state: ClusterState) -> Plan | None:
    """Last of all: where the API server takes none, nothing else waits for it."""
    steps = applies(state, state.observed.objects.network_policies, _policies(state))
    return Plan(steps=tuple(steps)) if steps else None


def _policies(state: ClusterState) -> list[Manifest | None]:
    desired = state.desired
    return [members_policy(desired), proxy_policy(desired), relay_policy(desired) if relay_of(state) else None]


def remove_proxy(state: ClusterState) -> Plan | None:
    """Take away what is not wanted any more, once clients are led past it."""
    desired = state.desired
    live = state.observed.objects.services.get(desired.names.client_service)
    if not desired.proxy.enabled and (live or {}).get("spec", {}).get("selector") == proxy_selector(desired.names.name):
        return None
    wanted = {
        (each["kind"], each["metadata"]["name"])
        for each in (
            proxy_secret(desired, state.observed.fresh_login),
            proxy_config_map(desired),
            members_service(desired),
            proxy_deployment(desired, state.observed.fresh_login),
            proxy_disruption_budget(desired),
            *_policies(state),
        )
        if each is not None
    }
    steps = tuple(
        Delete.of(each["kind"], each, "it is not needed any more")
        for each in _made(state)
        if (each["kind"], each["metadata"]["name"]) not in wanted
    )
    return Plan(steps=steps) if steps else None


def _made(state: ClusterState) -> Iterator[Manifest]:
    """What there is of a proxy of this EtcdCluster, by the names that all of it has."""
    objects, names = state.observed.objects, state.desired.names
    places = (
        (objects.deployments, names.proxy),
        (objects.disruption_budgets, names.proxy),
        (objects.network_policies, names.proxy),
        (objects.network_policies, names.members_policy),
        (objects.network_policies, names.relay),
        (objects.config_maps, names.proxy),
        (objects.secrets, names.proxy),
        (objects.services, names.members_service),
    )
    for kind, name in places:
        found = kind.get(name)
        if found is not None and _is_own(state, found):
            yield found


def _is_own(state: ClusterState, found: Manifest) -> bool:
    """Whether it goes with this very EtcdCluster, and is not going already."""
    return state.desired.uid in owner_uids(found) and not is_terminating(found)
