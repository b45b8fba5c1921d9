"""While nobody is to run: whether that is so, and how the objects are written meanwhile.

Pure. What a rebuild from one member and a restore from a backup have in common: both change who the members are, which
is safe only once no pod of before can take part any more.
"""

from collections.abc import Iterable

from etcd_operator.controllers.cluster.plan.common.steps import Apply, Plan, Step
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.desired import Blueprint
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import Judged
from etcd_operator.controllers.cluster.state.observation import Named
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import is_satisfied, sealed


def record(plan: Blueprint, reason: str) -> Plan:
    """The ConfigMap is the record, as it is what pods start from; the StatefulSet follows in the next look."""
    return Plan(steps=(Apply(manifest=sealed(config_map(plan)), absent=True, reason=reason),))


def correct_config_map(judged: Judged, reason: str) -> tuple[Step, ...]:
    return _correct(judged, config_map(judged.blueprint), judged.seen.objects.config_maps, reason)


def correct_stateful_set(judged: Judged, reason: str) -> tuple[Step, ...]:
    return _correct(judged, stateful_set(judged.blueprint), judged.seen.objects.stateful_sets, reason)


def _correct(judged: Judged, manifest: n.Manifest, named: Named, reason: str) -> tuple[Step, ...]:
    desired, live = sealed(manifest), named.get(manifest["metadata"]["name"])
    if is_satisfied(desired, live) or judged.seen.is_accepted(desired, live):
        return ()
    return (Apply(manifest=desired, absent=live is None, reason=reason),)


def standing_pods(judged: Judged) -> list[n.Manifest]:
    """Every pod that could run a member from one of its volumes, whoever made it."""
    objects, names = judged.seen.objects, judged.blueprint.names
    return [
        pod
        for pod in (*objects.pods.values(), *objects.other_pods.values())
        if any(names.member_of_claim(claim) is not None for claim in _claims_of(pod))
        or names.ordinal(pod["metadata"]["name"]) is not None
    ]


def _claims_of(pod: n.Manifest) -> list[str]:
    volumes = pod.get("spec", {}).get("volumes") or []
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


def is_seen_by_its_controller(judged: Judged) -> bool:
    """Whether the StatefulSet controller knows that it is to run nobody: one that does not may still make pods."""
    live = judged.seen.objects.stateful_sets.get(judged.blueprint.names.stateful_set) or {"metadata": {}}
    wanted, seen = live["metadata"].get("generation", 0), live.get("status", {}).get("observedGeneration", 0)
    return bool(seen >= wanted)


def still_there(judged: Judged, pods: Iterable[n.Manifest]) -> str:
    """What is awaited before nobody runs; empty where that is proved."""
    if told := "; ".join(going(pod) for pod in pods):
        return told
    return "" if is_seen_by_its_controller(judged) else "Kubernetes has not taken note yet that no member is to run"


def going(pod: n.Manifest) -> str:
    """How a pod that has to go is on its way."""
    name, node = pod["metadata"]["name"], pod.get("spec", {}).get("nodeName")
    if not is_terminating(pod):
        return f"{name} stops"
    where = f" on node {node}; if that is off for good, delete the Node" if node else ""
    return f"{name} is not proved gone yet{where}"
