"""Maintains the proxy (HAProxy in front of the members), the per-member Services and the NetworkPolicies.

The rules for the proxy run after the rules for the members, so that a problem with the proxy never delays work on etcd.
"""

from collections.abc import Iterator
from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.drift import apply_steps
from etcd_operator.controllers.cluster.operations.common.steps import Delete, Plan
from etcd_operator.controllers.cluster.resources.network_policies import network_policies
from etcd_operator.controllers.cluster.resources.proxy import (
    login_service,
    members_service,
    proxy_config_map,
    proxy_deployment,
    proxy_disruption_budget,
    proxy_secret,
    proxy_template_problems,
)
from etcd_operator.controllers.cluster.resources.services import member_services
from etcd_operator.controllers.cluster.state.applied.operator_rollout import (
    must_keep_proxy_templates,
    proxy_config_map_with_source,
    proxy_login,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.external_addresses import may_be_used_by_api_server
from etcd_operator.controllers.cluster.state.records.cluster import is_owned
from etcd_operator.core.kube.names import proxy_selector
from etcd_operator.core.kube.views import KubeObject


def sync_proxy(state: ClusterState) -> Plan | None:
    """Apply missing or changed proxy objects. The Deployment comes after the objects that its pods use.

    An operator upgrade can change the proxy's ConfigMap and Deployment. Such a change is held back until the upgrade's
    rollout has reached this cluster and its members have restarted. See `state.applied.operator_rollout`.
    """
    observed, applied = state.observed, state.applied
    if proxy_template_problems(applied.proxy):
        return None  # The proxies keep their settings. The status reports the problems.
    login = proxy_login(observed)
    is_held = must_keep_proxy_templates(observed, applied)
    config = None if is_held else proxy_config_map_with_source(applied)
    deployment = None if is_held else proxy_deployment(applied, login)
    prerequisites = (
        *apply_steps(state, observed.objects.secrets, [proxy_secret(applied, login)]),
        *apply_steps(state, observed.objects.config_maps, [config]),
        *apply_steps(state, observed.objects.services, [members_service(applied)]),
    )
    if prerequisites:
        return Plan(steps=prerequisites)
    steps = (
        *apply_steps(state, observed.objects.deployments, [deployment]),
        *apply_steps(state, observed.objects.disruption_budgets, [proxy_disruption_budget(applied)]),
        *apply_steps(state, observed.objects.services, [login_service(applied)]),
    )
    return Plan.if_any(steps)


def sync_member_services(state: ClusterState) -> Plan | None:
    """Maintain a Service for each externally exposed member, and delete the other per-member Services.

    A removed member's Service is kept while an API server still lists the Service's port as an etcd endpoint. Otherwise
    another Service could take the port and receive that API server's requests. The kept Service answers no requests.
    """
    applied, live = state.applied, state.observed.objects.services
    wanted = member_services(applied)
    names = {service["metadata"]["name"] for service in wanted}
    deletions = (
        Delete.of(service, "It no longer exposes a member.")
        for name, service in live.items()
        if applied.names.member_of_service(name) and name not in names and is_owned(state.observed, service)
        if not may_be_used_by_api_server(state.observed, service)
    )
    steps = (*apply_steps(state, live, wanted), *deletions)
    return Plan.if_any(steps)


def sync_network_policies(state: ClusterState) -> Plan | None:
    """Apply the NetworkPolicies.

    This rule runs before any member is restarted or replaced for being unhealthy, because a missing policy can be the
    cause. If the API server rejects a policy, the other rules still run.
    """
    steps = apply_steps(state, state.observed.objects.network_policies, network_policies(state.applied))
    helper_policy = state.applied.names.restore_policy
    return Plan.if_any(
        replace(step, is_silent=True) if step.manifest["metadata"]["name"] == helper_policy else step for step in steps
    )


def remove_proxy(state: ClusterState) -> Plan | None:
    """Delete unneeded proxy objects and NetworkPolicies. A disabled proxy stays while the client Service selects it."""
    applied = state.applied
    live = state.observed.objects.services.get(applied.names.client_service)
    if not applied.proxy.enabled and live and live.spec.get("selector") == proxy_selector(applied.names.name):
        return None
    wanted = {
        (manifest["kind"], manifest["metadata"]["name"])
        for manifest in (
            proxy_secret(applied, state.observed.fresh_login),
            proxy_config_map(applied),
            members_service(applied),
            login_service(applied),
            proxy_deployment(applied, state.observed.fresh_login),
            proxy_disruption_budget(applied),
            *network_policies(applied),
        )
        if manifest is not None
    }
    return Plan.if_any(
        Delete.of(manifest, "It is no longer needed.", is_silent=manifest.name == applied.names.restore_policy)
        for manifest in _owned_objects(state)
        if (manifest.kind, manifest.name) not in wanted
    )


def _owned_objects(state: ClusterState) -> Iterator[KubeObject]:
    """Yield the existing proxy objects and NetworkPolicies that this EtcdCluster owns."""
    objects, names = state.observed.objects, state.applied.names
    candidates = (
        (objects.deployments, names.proxy),
        (objects.disruption_budgets, names.proxy),
        (objects.network_policies, names.proxy),
        (objects.network_policies, names.members_policy),
        (objects.network_policies, names.etcdctl_policy),
        (objects.network_policies, names.restore_policy),
        (objects.config_maps, names.proxy),
        (objects.secrets, names.proxy),
        (objects.services, names.members_service),
        (objects.services, names.login),
    )
    for kind, name in candidates:
        live = kind.get(name)
        if live is not None and is_owned(state.observed, live):
            yield live
