"""Maintains the StatefulSet, the ConfigMap, the Services and the PodDisruptionBudget, and renews outdated helper pods.

These rules revert external changes and deletions. They do not touch objects that have another owner, including a
deleted EtcdCluster of the same name.
"""

from collections import Counter
from datetime import timedelta

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.bootstrap.rules import wait_for_bootstrap
from etcd_operator.controllers.cluster.operations.common.drift import apply_steps
from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.operations.membership.data_loss import has_bootstrap_guard
from etcd_operator.controllers.cluster.operations.tls.issuance import client_access_steps, secret_metadata_steps
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.services import client_service, peer_service
from etcd_operator.controllers.cluster.resources.stateful_set import pod_disruption_budget, stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.failures import describe_failures
from etcd_operator.controllers.cluster.state.observation import ObjectsByName
from etcd_operator.controllers.cluster.state.ownership import is_copy
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.proxies import should_route_through_proxy
from etcd_operator.controllers.cluster.state.records.cluster import is_leftover, is_owned, is_superseded, volume_records
from etcd_operator.core.backoff import Backoff
from etcd_operator.core.helper.pod import Purpose, task_of
from etcd_operator.core.helper.settings import has_outdated_settings, helper_settings
from etcd_operator.core.helper.status import has_started
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.timestamps import timestamp, timestamp_or
from etcd_operator.core.kube.views import Workload
from etcd_operator.core.problem import sentences

#: The delay before the StatefulSet is resynced, by the time for which pods have been missing.
RESYNC_BACKOFF = Backoff(minimum=timedelta(seconds=3), maximum=timedelta(minutes=1), factor=0.5)


def stop_copied_workloads(state: ClusterState) -> Plan | None:
    """Delete a StatefulSet and a proxy Deployment that were copied from another namespace, name or cluster domain.

    Their pods are configured to reach the original cluster's members, and cannot detect a different cluster domain by
    themselves. The claims and the ConfigMap stay, so nothing is lost. A cluster whose status records a bootstrap has
    already run here and is not stopped, because the operator's own cluster domain setting may be wrong.
    """
    observed, names = state.observed, state.observed.names
    if state.preflight_problem is None or state.preflight_problem.reason != Reason.COPIED_DATA:
        return None
    if observed.cluster.status.bootstrap or observed.cluster.spec.paused or state.applied.in_memory:
        return None
    record = observed.objects.config_maps.get(names.config_map)
    if record is None or not is_copy(record, names):
        return None
    workloads = (observed.stateful_set, observed.objects.deployments.get(names.proxy))
    return Plan.if_any(
        Delete.of(workload, "It was copied from another cluster and must not run.")
        for workload in workloads
        if workload is not None and not workload.is_terminating
    )


def halt_when_blocked(state: ClusterState) -> Plan | None:
    """Change nothing while a preflight problem makes every other rule unsafe."""
    if state.preflight_problem is not None and state.preflight_problem.scope is Scope.EVERYTHING:
        return Plan(waiting=state.preflight_problem.message)
    return None


def wait_for_blocker(state: ClusterState) -> Plan | None:
    """Keep polling while a preflight problem lasts. No watch event reports the deletion of another owner's object."""
    return Plan(waiting=state.preflight_problem.message) if state.preflight_problem else None


def wait_when_paused(state: ClusterState) -> Plan | None:
    if state.observed.cluster.spec.paused:
        return Plan(waiting="The operator makes no changes because spec.paused is true.")
    return None


def wait_for_leftovers(state: ClusterState) -> Plan | None:
    """Wait for the objects of a deleted EtcdCluster of the same name, and for terminating objects, to disappear."""
    leftovers = [
        f"{manifest.kind} {manifest.name}"
        for manifest in state.observed.objects.all()
        if is_leftover(state.observed, manifest) and not task_of(manifest, Purpose.CLEANUP)
    ]
    if leftovers:
        return Plan(
            waiting=f"Waiting for {leftovers[0]} of a deleted EtcdCluster to be removed ({len(leftovers)} left)."
        )
    live = state.observed.stateful_set
    if live and live.is_terminating:
        return Plan(waiting=f"Waiting for the old StatefulSet {state.applied.names.stateful_set} to be deleted.")
    terminating_claims = [name for name, claim in state.observed.objects.claims.items() if claim.is_terminating]
    if terminating_claims and not state.initialized:
        return Plan(waiting=f"Waiting for the deletion of PersistentVolumeClaim {terminating_claims[0]} to finish.")
    return None


def delete_superseded_objects(state: ClusterState) -> Plan | None:
    """Delete a StatefulSet or ConfigMap that predates the last restore or quorum recovery.

    This happens when a tool imports an old export of the objects. The operator recreates them from the annotations on
    the claims. Server-side apply would not be enough: it would keep the annotations that the importing tool owns, and
    the pods would keep serving the old data.
    """
    objects = state.observed.objects
    names = state.observed.names
    for manifest in (objects.stateful_sets.get(names.stateful_set), objects.config_maps.get(names.config_map)):
        if manifest is not None and is_superseded(state.observed, manifest):
            reason = "It predates the last restore or quorum recovery of the cluster's data, and will be recreated."
            return Plan.of(Delete.of(manifest, reason, propagation="Foreground"))
    return None


def delete_outdated_helper_pods(state: ClusterState) -> Plan | None:
    """Delete the helper pods that have not started and have old settings, because a pod's spec is immutable.

    The rule that needs a pod recreates it.
    """
    return Plan.if_any(
        Delete.of(pod, "The pod has not started, and the settings for helper pods have changed.")
        for pod in state.observed.objects.other_pods.values()
        if is_owned(state.observed, pod)
        and not pod.is_terminating  # On a lost node, a repeated deletion would block all later rules.
        and not has_started(pod)
        and has_outdated_settings(pod, helper_settings(state.applied.spec))
    )


def halt_on_conflicting_records(state: ClusterState) -> Plan | None:
    return Plan.wait_if(sentences(*state.proof.conflicts))


def restore_selector_labels(state: ClusterState) -> Plan | None:
    """Restore selector labels on member pods while scaled to zero. The StatefulSet deletes only pods it selects."""
    names = state.applied.names
    if state.observed.objects.replicas(names) != 0:
        return None
    wanted = n.selector_labels(names.name)
    return Plan.if_any(
        Annotate.of(pod, f"Restoring the selector labels of pod {pod.name}.", labels=wanted)
        for pod in state.observed.objects.pods.values()
        if not pod.is_terminating and not wanted.items() <= pod.labels.items()
    )


def initialize_cluster(state: ClusterState) -> Plan | None:
    """Create the ConfigMap before any other object, so that all later reconciles use the same bootstrap ID."""
    if state.initialized:
        return None
    return Plan.if_any(apply_steps(state, state.observed.objects.config_maps, [config_map(state.applied)]))


def lower_disruption_budget(state: ClusterState) -> Plan | None:
    """Lower maxUnavailable before a scale-down. A drain could otherwise evict a quorum of the remaining members."""
    if live_max_unavailable(state) <= desired_max_unavailable(state):
        return None
    return Plan.if_any(_correct_budget(state))


def _correct_budget(state: ClusterState) -> list[Apply]:
    budget = pod_disruption_budget(state.applied, desired_max_unavailable(state))
    return apply_steps(state, state.observed.objects.disruption_budgets, [budget])


def sync_workload(state: ClusterState) -> Plan | None:
    """Apply the ConfigMap and the peer Service, then the StatefulSet.

    A StatefulSet that only shrinks is applied at once, because the pods of removed members keep restarting until then.
    """
    observed, applied = state.observed, state.applied
    prerequisites = _pod_prerequisites(state)
    wanted = stateful_set(applied)
    if prerequisites and not _only_shrinks(observed.stateful_set, wanted):
        return Plan(steps=tuple(prerequisites))
    steps = (*prerequisites, *apply_steps(state, observed.objects.stateful_sets, [wanted]))
    return Plan.if_any(steps)


def _only_shrinks(live: Workload | None, wanted: n.Manifest) -> bool:
    """Whether the desired StatefulSet has fewer replicas than the live one, and the same pod template."""
    if live is None or wanted["spec"]["replicas"] >= live.replicas:
        return False
    return is_satisfied(wanted["spec"]["template"], live.spec["template"])


def _pod_prerequisites(state: ClusterState) -> list[Apply]:
    """Return the writes that must precede a new pod: its configuration and its DNS name."""
    objects = state.observed.objects
    steps = apply_steps(state, objects.config_maps, [config_map(state.applied)])
    service = peer_service(state.applied)
    if not _has_desired_spec(objects.services, service):
        steps += apply_steps(state, objects.services, [service])
    return steps


def _has_desired_spec(live: ObjectsByName, manifest: n.Manifest) -> bool:
    existing = live.get(manifest["metadata"]["name"])
    return existing is not None and is_satisfied(manifest["spec"], existing.spec)


def is_pod_configuration_current(state: ClusterState) -> bool:
    """Whether new pods would start as desired. The StatefulSet's annotations may still be out of date."""
    if _pod_prerequisites(state):
        return False
    return _has_desired_spec(state.observed.objects.stateful_sets, stateful_set(state.applied))


def sync_supporting_objects(state: ClusterState) -> Plan | None:
    """Correct what pods can start without: the PodDisruptionBudget, and metadata of Secrets and the peer Service."""
    steps = (
        *_correct_budget(state),
        *secret_metadata_steps(state.observed, state.applied),
        *apply_steps(state, state.observed.objects.services, [peer_service(state.applied)]),
    )
    return Plan.if_any(steps)


def refresh_mounted_files(state: ClusterState) -> Plan | None:
    """Annotate the pods, so that the kubelet mounts the configuration with the bootstrap guard immediately.

    The guard makes etcd refuse to start on an empty data directory. A pod that started during bootstrap would keep
    `initial-cluster-state: new` until the kubelet's next sync, about a minute later. Newer pods are annotated too,
    because comparing timestamps would depend on synchronized clocks.
    """
    reason = "Configuring the members so that they do not start without their data."
    steps = []
    for member in state.membership.members:
        marker = state.applied.bootstrap_guard_marker(member.name)
        if member.role == "Learner" and member.cannot_start and member.has_problem(Reason.DATA_MISSING):
            # A first attempt to join often ends with this error, and the pod's status can still show it after the next
            # attempt has succeeded. The annotation would turn it into proof of data loss, for each new learner again.
            continue
        if member.active_pod and marker and not has_bootstrap_guard(state, member):
            steps.append(Annotate.of(member.active_pod, reason, annotations={n.BOOTSTRAP_GUARD: marker}))
    return Plan.if_any(steps)


def isolate_foreign_members(state: ClusterState) -> Plan | None:
    """Exclude a member from the client Service for as long as it serves another cluster's data.

    This rule also adds members to the Service that started while clients were kept out, which is the case until the
    users and roles have been applied.
    """
    steps: list[Step] = []
    for member in state.membership.members:
        if member.pod is None or member.report is None:
            continue
        if state.applied.is_closed_to_clients and not member.foreign:
            continue
        serving = "false" if member.foreign else "true"
        if member.pod.labels.get(n.SERVING_LABEL) != serving:
            reason = member.unhealthy_message if member.foreign else f"Adding {member.name} to the client Service."
            steps.append(Annotate.of(member.pod, reason, labels={n.SERVING_LABEL: serving}))
    return Plan.if_any(steps)


def publish_access(state: ClusterState) -> Plan | None:
    """Publish the client Service and Secret once the bootstrap is recorded and the bootstrap guards are in place.

    Before that, the bootstrap may start over, so no client write may be acknowledged. At least one claim must also
    record the cluster ID. Only claims outlive the EtcdCluster, and their data could not be found without that record.
    """
    observed, applied = state.observed, state.applied
    recorded = any(record.cluster_id == applied.cluster_id for record in volume_records(observed).values())
    if not applied.bootstrapped or not (recorded or applied.in_memory) or applied.is_closed_to_clients:
        return None
    service = client_service(applied, through_proxy=should_route_through_proxy(state))
    steps = (*apply_steps(state, observed.objects.services, [service]), *client_access_steps(observed, applied))
    return Plan.if_any(steps)


def retry_pod_creation(state: ClusterState) -> Plan | None:
    """Annotate the StatefulSet at increasing intervals while pods are missing. Any write ends its controller's backoff.

    The controller backs off for up to 16 minutes when it cannot create a pod. It is not notified when the cause
    disappears, such as a full quota or a terminating pod of the same name from a deleted StatefulSet. In one
    experiment, a member was missing for five minutes.
    """
    live = state.observed.stateful_set
    missing = [member.name for member in state.membership.members if member.pod is None]
    if live is None or not missing or state.observed.pods_missing_since is None:
        return None
    since = max(live.created_at, state.observed.pods_missing_since)
    resynced_at = live.annotations.get(n.SYNC_REQUESTED_AT)
    last = max(since, timestamp_or(resynced_at, since))
    if state.observed.at - last < RESYNC_BACKOFF.after(last - since):
        return None
    reason = f"The StatefulSet has not created a pod for {', '.join(missing)}."
    step = Annotate.of(live, reason, annotations={n.SYNC_REQUESTED_AT: timestamp(state.observed.at)})
    wait_plan = wait_for_members(state) if state.applied.bootstrapped else wait_for_bootstrap(state)
    return Plan(steps=(step,), is_reminder=True, waiting=wait_plan.waiting if wait_plan else "")


def wait_for_members(state: ClusterState) -> Plan | None:
    unhealthy = state.membership.unhealthy
    if not unhealthy:
        return None
    return Plan(waiting=f"Waiting for {', '.join(member.name for member in unhealthy)}. {describe_failures(unhealthy)}")


def desired_max_unavailable(state: ClusterState) -> int:
    """Return maxUnavailable for the PodDisruptionBudget.

    This is the largest number of members on one node, limited so that quorum holds before and after a scale-down.

    An evicted member with a node-local volume waits for its node. With a budget of one, draining a node that has two
    members would never finish. The budget also allows draining two nodes at once, which the quorum tolerates. While a
    member is unscheduled, its placement is unknown, so placement does not lower the current budget.
    """
    members = state.membership.members
    members_per_node = Counter(member.node for member in members if member.node)
    max_per_node = max(members_per_node.values(), default=1)
    if any(not member.node for member in members):
        max_per_node = max(max_per_node, live_max_unavailable(state))
    voters = min(state.membership.voter_count, state.observed.cluster.spec.members)
    return max(min(max_per_node, (voters - 1) // 2), 1)


def live_max_unavailable(state: ClusterState) -> int:
    """Return the live maxUnavailable, or 1 if it is missing or was externally changed to a percentage."""
    live = state.observed.objects.disruption_budgets.get(state.applied.names.disruption_budget)
    allowed = live.spec.get("maxUnavailable") if live else None
    return allowed if isinstance(allowed, int) else 1
