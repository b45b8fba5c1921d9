"""While nobody is to run: whether that is so, and how the objects are written meanwhile.

Pure. What a rebuild from one member and a restore from a backup have in common: both change who the members are, which
is safe only once no pod of before can take part any more.
"""

from collections.abc import Iterable

from etcd_operator.controllers.cluster.plan.common.steps import Apply, Plan, Step
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Named
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import is_satisfied, with_hash


def record(desired: DesiredCluster, reason: str) -> Plan:
    """The ConfigMap is the record, as it is what pods start from; the StatefulSet follows in the next look."""
    return Plan(steps=(Apply(manifest=with_hash(config_map(desired)), absent=True, reason=reason),))


def correct_config_map(state: ClusterState, reason: str) -> tuple[Step, ...]:
    return _correct(state, config_map(state.desired), state.observed.objects.config_maps, reason)


def correct_stateful_set(state: ClusterState, reason: str) -> tuple[Step, ...]:
    return _correct(state, stateful_set(state.desired), state.observed.objects.stateful_sets, reason)


def _correct(state: ClusterState, manifest: n.Manifest, named: Named, reason: str) -> tuple[Step, ...]:
    desired, live = with_hash(manifest), named.get(manifest["metadata"]["name"])
    if is_satisfied(desired, live) or state.observed.is_accepted(desired, live):
        return ()
    return (Apply(manifest=desired, absent=live is None, reason=reason),)


def standing_pods(state: ClusterState) -> list[n.Manifest]:
    """Every pod that could run a member from one of its volumes, whoever made it."""
    objects, names = state.observed.objects, state.desired.names
    return [
        pod
        for pod in (*objects.pods.values(), *objects.other_pods.values())
        if any(names.member_of_claim(claim) is not None for claim in _claims_of(pod))
        or names.ordinal(pod["metadata"]["name"]) is not None
    ]


def _claims_of(pod: n.Manifest) -> list[str]:
    volumes = pod.get("spec", {}).get("volumes") or []
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


def is_seen_by_its_controller(state: ClusterState) -> bool:
    """Whether the StatefulSet controller knows that it is to run nobody: one that does not may still make pods."""
    live = state.observed.objects.stateful_sets.get(state.desired.names.stateful_set) or {"metadata": {}}
    wanted, observed = live["metadata"].get("generation", 0), live.get("status", {}).get("observedGeneration", 0)
    return bool(observed >= wanted)


def still_there(state: ClusterState, pods: Iterable[n.Manifest]) -> str:
    """What is awaited before nobody runs; empty where that is proved."""
    if told := "; ".join(going(pod) for pod in pods):
        return told
    return "" if is_seen_by_its_controller(state) else "Kubernetes has not taken note yet that no member is to run"


def going(pod: n.Manifest) -> str:
    """How a pod that has to go is on its way."""
    name, node = pod["metadata"]["name"], pod.get("spec", {}).get("nodeName")
    if not is_terminating(pod):
        return f"{name} stops"
    where = f" on node {node}; if that is off for good, delete the Node" if node else ""
    return f"{name} is not proved gone yet{where}"
