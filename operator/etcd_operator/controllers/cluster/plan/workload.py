"""Keeping a cluster's objects as they should be, and its members behind the right doors.

Pure. What a person or another controller changed or deleted is put back; what belongs to somebody else, or to
an EtcdCluster of the same name that is being deleted, is not touched.

How many members a drain may take at once.

Pure.
"""

from collections import Counter
from datetime import datetime, timedelta

from etcd_operator.controllers.cluster.plan.bootstrap import wait_for_bootstrap
from etcd_operator.controllers.cluster.plan.common.drift import applies, only_shrinks
from etcd_operator.controllers.cluster.plan.common.steps import Annotate, Delete, Plan, Step
from etcd_operator.controllers.cluster.plan.tls.issuance import access_due, secret_steps
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.pod_disruption_budget import pod_disruption_budget
from etcd_operator.controllers.cluster.resources.services import client_service, peer_service
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Named
from etcd_operator.controllers.cluster.state.ownership import is_copy
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.controllers.cluster.state.proxies import leads_to_proxy
from etcd_operator.controllers.cluster.state.records.cluster import (
    annotations,
    is_leftover,
    is_superseded,
    is_terminating,
    timestamp,
    volume_records,
)
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import Manifest

#: How long pods may be missing before the StatefulSet's controller is nudged, and the longest pause between two nudges.
NUDGE_AT_LEAST, NUDGE_AT_MOST = timedelta(seconds=3), timedelta(minutes=1)


def stop_copied_workloads(state: ClusterState) -> Plan | None:
    """Delete the StatefulSet and the proxy Deployment of a copy. Both are configured to reach the original's members.

    Pods cannot detect another cluster domain by themselves. The claims and the ConfigMap stay, so nothing is lost. A
    cluster whose status records a bootstrap has run here and is not stopped: the operator's domain may be wrong.
    """
    observed, names = state.observed, state.observed.names
    if state.blocker is None or state.blocker.reason != n.COPIED_DATA:
        return None
    if observed.cluster.status.bootstrap or observed.cluster.spec.paused or state.desired.in_memory:
        return None
    record = observed.objects.config_maps.get(names.config_map)
    if record is None or not is_copy(record, names):
        return None
    workloads = (observed.objects.stateful_sets.get(names.stateful_set), observed.objects.deployments.get(names.proxy))
    steps = tuple(
        Delete.of(workload["kind"], workload, "it was copied from another cluster and must not run")
        for workload in workloads
        if workload is not None and not is_terminating(workload)
    )
    return Plan(steps=steps) if steps else None


def halt_when_blocked(state: ClusterState) -> Plan | None:
    """Change nothing while a preflight problem makes every other rule unsafe."""
    if state.blocker is not None and state.blocker.scope is Scope.EVERYTHING:
        return Plan(waiting=state.blocker.message)
    return None


def wait_for_blocker(state: ClusterState) -> Plan | None:
    """Keep reading the objects while a problem lasts. No watch event reports that a foreign object was deleted."""
    return Plan(waiting=state.blocker.message) if state.blocker else None


def wait_when_paused(state: ClusterState) -> Plan | None:
    if state.observed.cluster.spec.paused:
        return Plan(waiting="Paused: spec.paused is true, nothing is changed")
    return None


def wait_for_leftovers(state: ClusterState) -> Plan | None:
    """Let an EtcdCluster of the same name that was deleted go first, with all its objects; also what terminates now."""
    leftovers = [
        f"{manifest['kind']} {manifest['metadata']['name']}"
        for manifest in state.observed.objects.all()
        if is_leftover(state.observed, manifest) and n.CLEANS not in annotations(manifest)
    ]
    if leftovers:
        return Plan(waiting=f"Waiting for {leftovers[0]} of a deleted EtcdCluster to be gone ({len(leftovers)} left)")
    live = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set)
    if is_terminating(live):
        return Plan(waiting=f"Waiting for the old StatefulSet {state.desired.names.stateful_set} to be gone")
    going = [name for name, claim in state.observed.objects.claims.items() if is_terminating(claim)]
    if going and not state.initialized:
        return Plan(waiting=f"Waiting for PersistentVolumeClaim {going[0]}, which was deleted, to be gone")
    return None


def delete_superseded_objects(state: ClusterState) -> Plan | None:
    """Delete a StatefulSet or ConfigMap from before the last restore or recovery. The volumes' records replace them.

    Applying over them is not enough. Server-side apply would keep the annotations that the importing tool owns, and
    the pods would keep serving the old data.
    """
    objects = state.observed.objects
    names = state.observed.names
    for manifest in (objects.stateful_sets.get(names.stateful_set), objects.config_maps.get(names.config_map)):
        if manifest is not None and is_superseded(state.observed, manifest):
            reason = "it is older than the last restore or quorum recovery on the volumes"
            return Plan(steps=(Delete.of(manifest["kind"], manifest, reason, propagation="Foreground"),))
    return None


def refuse_disputed_records(state: ClusterState) -> Plan | None:
    if state.proof.disputes:
        return Plan(waiting="; ".join(state.proof.disputes))
    return None


def put_labels_back(state: ClusterState) -> Plan | None:
    """Put back labels that a stray hand took off members' pods, while nobody is to run: else they would never end."""
    names = state.desired.names
    stateful_set = state.observed.objects.stateful_sets.get(names.stateful_set)
    if stateful_set is None or stateful_set["spec"].get("replicas") != 0:
        return None
    wanted = n.selector_labels(names.name)
    steps = tuple(
        Annotate.of("Pod", pod, "it is without labels by which its StatefulSet knows it", labels=wanted)
        for pod in state.observed.objects.pods.values()
        if not is_terminating(pod) and not is_satisfied(wanted, pod["metadata"].get("labels"))
    )
    return Plan(steps=steps) if steps else None


def lay_foundation(state: ClusterState) -> Plan | None:
    """Write down what is founded before anything else is made, so that every later round means the same incarnation."""
    if state.initialized:
        return None
    steps = applies(state, state.observed.objects.config_maps, [config_map(state.desired)])
    return Plan(steps=tuple(steps)) if steps else None


def lower_budget(state: ClusterState) -> Plan | None:
    """Let a drain take less before members are removed: of those that are left it could take a quorum until then."""
    if allowed_now(state) <= evicted_at_once(state):
        return None
    steps = _correct_budget(state)
    return Plan(steps=tuple(steps)) if steps else None


def _correct_budget(state: ClusterState) -> list[Step]:
    budget = pod_disruption_budget(state.desired, evicted_at_once(state))
    return applies(state, state.observed.objects.disruption_budgets, [budget])


def keep_objects_right(state: ClusterState) -> Plan | None:
    """Apply the ConfigMap and the peer Service, then the StatefulSet.

    A StatefulSet that only shrinks is applied at once, because the pods of removed members keep restarting until then.
    """
    observed, desired = state.observed, state.desired
    mounted = _pod_prerequisites(state)
    wanted = stateful_set(desired)
    if mounted and not only_shrinks(observed.objects.stateful_sets.get(desired.names.stateful_set), wanted):
        return Plan(steps=tuple(mounted))
    steps = (*mounted, *applies(state, observed.objects.stateful_sets, [wanted]))
    return Plan(steps=steps) if steps else None


def _pod_prerequisites(state: ClusterState) -> list[Step]:
    """Return the writes that must precede a new pod: its configuration and its DNS name."""
    objects = state.observed.objects
    steps = applies(state, objects.config_maps, [config_map(state.desired)])
    service = peer_service(state.desired)
    if not _has_desired_spec(objects.services, service):
        steps += applies(state, objects.services, [service])
    return steps


def _has_desired_spec(live: Named, manifest: n.Manifest) -> bool:
    existing = live.get(manifest["metadata"]["name"])
    return existing is not None and is_satisfied(manifest["spec"], existing["spec"])


def is_pod_configuration_current(state: ClusterState) -> bool:
    """Whether new pods would start as desired. The StatefulSet's copy of the records may still be out of date."""
    if _pod_prerequisites(state):
        return False
    return _has_desired_spec(state.observed.objects.stateful_sets, stateful_set(state.desired))


def keep_supporting_objects(state: ClusterState) -> Plan | None:
    """Correct what pods can start without: the PodDisruptionBudget, and metadata of Secrets and the peer Service."""
    steps = (
        *_correct_budget(state),
        *secret_steps(state.observed, state.desired),
        *applies(state, state.observed.objects.services, [peer_service(state.desired)]),
    )
    return Plan(steps=steps) if steps else None


def refresh_mounted_files(state: ClusterState) -> Plan | None:
    """Make the kubelet take the fuse files to pods that started before they were written.

    A pod that mounted its file during bootstrap still reads `new` there until the kubelet's next refresh, about
    a minute later; a changed annotation makes it sync the pod at once. Pods that start later get it as
    well: comparing times would trust that no clock is off.
    """
    desired = state.desired
    if not desired.bootstrapped:
        return None
    steps = tuple(
        Annotate.of(
            "Pod",
            member.pod,
            "its configuration file is the fuse now",
            annotations={n.FILES_REFRESHED: desired.refreshed(member.name)},
        )
        for member in state.membership.members
        if member.pod is not None
        and not is_terminating(member.pod)
        and desired.refreshed(member.name)
        and annotations(member.pod).get(n.FILES_REFRESHED) != desired.refreshed(member.name)
    )
    return Plan(steps=steps) if steps else None


def shield_from_foreign_members(state: ClusterState) -> Plan | None:
    """Take a member that serves another cluster's data out of the client Service, and put it back when it does not."""
    steps: list[Step] = []
    for member in state.membership.members:
        if member.pod is None or member.answer is None or member.answer.status is None:
            continue
        serving = "false" if member.foreign else "true"
        metadata = member.pod["metadata"]
        if (metadata.get("labels") or {}).get(n.SERVING_LABEL) != serving:
            reason = member.why if member.foreign else "it serves this cluster's data"
            label = ((n.SERVING_LABEL, serving),)
            steps.append(Annotate(kind="Pod", name=member.name, uid=metadata["uid"], labels=label, reason=reason))
    return Plan(steps=tuple(steps)) if steps else None


def publish_access(state: ClusterState) -> Plan | None:
    """Let clients in: last, so that no write can be acknowledged before the bootstrap is proved and fused.

    A volume must tell it too: only volumes outlive the EtcdCluster, and their data would not be found again.
    """
    observed, desired = state.observed, state.desired
    recorded = any(record.cluster_id == desired.cluster_id for record in volume_records(observed).values())
    if not desired.bootstrapped or not (recorded or desired.in_memory):
        return None
    service = client_service(desired, through_proxy=leads_to_proxy(state))
    steps = (*applies(state, observed.objects.services, [service]), *access_due(observed, desired))
    return Plan(steps=steps) if steps else None


def nudge_the_controller_of_missing_pods(state: ClusterState) -> Plan | None:
    """Make Kubernetes look at the StatefulSet again when pods stay missing, at growing intervals.

    Its controller backs off for up to 16 minutes while it cannot make a pod, and hears nothing when the cause goes
    away: a quota that was raised, or a pod of the same name that a deleted StatefulSet left terminating (seen: five
    minutes without a member). Any write to the StatefulSet ends the back-off.
    """
    live = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set)
    missing = [member.name for member in state.membership.members if member.pod is None]
    since = _missing_since(state, live) if live is not None and missing else None
    if live is None or since is None:
        return None
    nudged_at = annotations(live).get(n.NUDGED_AT)
    last = max(since, datetime.fromisoformat(nudged_at)) if nudged_at else since
    if state.observed.at - last < min(max((last - since) / 2, NUDGE_AT_LEAST), NUDGE_AT_MOST):
        return None
    reason = f"{', '.join(missing)}: no pod was made"
    step = Annotate.of("StatefulSet", live, reason, annotations={n.NUDGED_AT: timestamp(state.observed.at)})
    told = wait_for_members(state) if state.desired.bootstrapped else wait_for_bootstrap(state)
    return Plan(steps=(step,), waiting=told.waiting if told else "")


def _missing_since(state: ClusterState, live: n.Manifest) -> datetime | None:
    """Since when the StatefulSet could have made its pods, or the cluster is told as degraded; `None`: just now."""
    created = datetime.fromisoformat(live["metadata"]["creationTimestamp"])
    if not state.desired.bootstrapped:
        return created
    status = state.observed.cluster.status
    for condition in status.conditions if status else ():
        if condition.type == "Degraded" and condition.status == "True":
            return max(created, condition.last_transition_time)
    return None


def wait_for_members(state: ClusterState) -> Plan | None:
    ailing = state.membership.unhealthy
    if not ailing:
        return None
    return Plan(waiting="Waiting for " + "; ".join(f"{member.name}: {member.why}" for member in ailing))


def evicted_at_once(state: ClusterState) -> int:
    """As many as share a node, and never so many that the other voters are no quorum, now or once there are fewer.

    A member whose volume is bound to its node waits for that: with a budget of one, the drain of a node that has two
    would never end. Two of them may as well be on two nodes that are drained at once, which the others bear. While a
    member has no node, it cannot be told with whom it shares one: what the budget says stands.
    """
    members = state.membership.members
    shared = Counter(member.node for member in members if member.node)
    most = max(shared.values(), default=1)
    if any(not member.node for member in members):
        most = max(most, allowed_now(state))
    voters = min(state.membership.voter_count, state.observed.cluster.spec.members)
    return max(min(most, (voters - 1) // 2), 1)


def allowed_now(state: ClusterState) -> int:
    """What the budget says that stands; a stray hand may have written a share of the members."""
    live: Manifest = state.observed.objects.disruption_budgets.get(state.desired.names.disruption_budget) or {}
    allowed = live.get("spec", {}).get("maxUnavailable")
    return allowed if isinstance(allowed, int) else 1
