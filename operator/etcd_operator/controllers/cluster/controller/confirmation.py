"""Decides which writes may be based on the watch cache alone.

By default, the reconciler confirms a write: it reads the objects from the API server and plans again. That costs ten
requests, and creating a cluster takes about 15 plans. A new cluster is therefore exempt from confirmation, from the
confirmed creation of its ConfigMap until it is ready. The exemption holds only on the normal path, which means that the
cluster needs only the expected rules and has no problem. The exempt steps are safe even if the cache is stale:

- They delete nothing and send no request to etcd.
- A create fails if the name is taken, and an apply fails if the object has changed. An annotation requires the UID.
- Their other input is the operator's own earlier writes, which the cache always has, and the members' responses.

The step that records the cluster ID at the end of the bootstrap is always confirmed.
"""

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.access import client_secrets, proxy
from etcd_operator.controllers.cluster.operations.bootstrap import rules as bootstrap
from etcd_operator.controllers.cluster.operations.common.steps import (
    Annotate,
    Apply,
    IssueCA,
    IssueLeaf,
    Plan,
    SetFinalizers,
    Step,
)
from etcd_operator.controllers.cluster.operations.deletion import rules as deletion
from etcd_operator.controllers.cluster.operations.dependencies import Rule
from etcd_operator.controllers.cluster.operations.storage import claims
from etcd_operator.controllers.cluster.operations.tls import reload
from etcd_operator.controllers.cluster.operations.workload import rules as workload
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.conditions import find_condition
from etcd_operator.core.kube.names import CLUSTER_FINALIZER

#: These rules are exempt for every cluster. Their annotations only wake the StatefulSet controller or the kubelet.
_WAKE_UP_RULES: tuple[Rule, ...] = (workload.retry_pod_creation, reload.refresh_certificates)
#: The rules that are exempt for a new cluster, in their order.
_CREATION_RULES: tuple[Rule, ...] = (
    deletion.sync_finalizer,
    claims.record_volumes,
    reload.issue_certificates,
    workload.sync_workload,
    workload.sync_supporting_objects,
    proxy.sync_network_policies,
    workload.refresh_mounted_files,
    workload.publish_access,
    claims.record_members_on_volumes,
    proxy.sync_proxy,
    proxy.sync_member_services,
    client_secrets.sync_client_secrets,
)


def starts_creation(state: ClusterState, plan: Plan) -> bool:
    """Whether the plan is the first write of an empty cluster, as opposed to an adopted or a restored one."""
    is_empty = not state.desired.bootstrapped and state.observed.cluster.spec.bootstrap.from_ is None
    return is_empty and plan.rule == workload.initialize_cluster.__name__


def continues_creation(state: ClusterState, plan: Plan) -> bool:
    """Whether a plan with steps is on the normal path of a new cluster."""
    return _is_one_of(plan, (bootstrap.record_bootstrap, *_WAKE_UP_RULES)) or _is_creation_plan(state, plan)


def needs_confirmation(state: ClusterState, plan: Plan, *, is_creating: bool) -> bool:
    """Whether a plan from cached objects must be made again from a live read."""
    if not plan.steps and not plan.checks:
        return False
    if _is_one_of(plan, _WAKE_UP_RULES):
        return False
    return not (is_creating and _is_creation_plan(state, plan))


def is_creation_status(status: EtcdClusterStatus) -> bool:
    """Whether a status is on the normal path of a new cluster. A problem is never reported from cached objects."""
    degraded = find_condition(status.conditions, "Degraded")
    return status.phase in ("Creating", "Ready") and (degraded is None or degraded.status != "True")


def _is_one_of(plan: Plan, rules: tuple[Rule, ...]) -> bool:
    return any(plan.rule == rule.__name__ for rule in rules)


def _is_creation_plan(state: ClusterState, plan: Plan) -> bool:
    if plan.checks or not _is_one_of(plan, _CREATION_RULES):
        return False
    return all(_is_creation_step(state, plan, step) for step in plan.steps)


def _is_creation_step(state: ClusterState, plan: Plan, step: Step) -> bool:
    match step:
        case IssueCA():
            return not state.desired.bootstrapped
        case SetFinalizers():
            return CLUSTER_FINALIZER in step.finalizers
        case Apply(absent=True) if plan.rule == workload.sync_workload.__name__:
            return not state.desired.bootstrapped  # Afterward, someone must have deleted the object.
        case _:
            return isinstance(step, Apply | Annotate | IssueLeaf)
