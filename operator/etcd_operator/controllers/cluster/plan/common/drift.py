"""Compares desired objects with live ones."""

from collections.abc import Iterable

from etcd_operator.controllers.cluster.plan.common.steps import Apply, Step
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Named
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import differences, is_satisfied, with_hash


def only_shrinks(live: n.Manifest | None, wanted: n.Manifest) -> bool:
    """Whether a StatefulSet is to have fewer pods, of the same making."""
    if live is None or wanted["spec"]["replicas"] >= live["spec"].get("replicas", 1):
        return False
    return is_satisfied(wanted["spec"]["template"], live["spec"]["template"])


def applies(state: ClusterState, live: Named, wanted: Iterable[n.Manifest | None]) -> list[Step]:
    """The steps that make or correct those of the objects that are wanted and are not as they should be."""
    steps: list[Step] = []
    for manifest in wanted:
        if manifest is None:
            continue
        name, desired = manifest["metadata"]["name"], with_hash(manifest)
        existing = live.get(name)
        if not is_satisfied(desired, existing) and not state.observed.is_accepted(desired, existing):
            did = "is needed" if existing is None else _what_changes(desired, existing)
            steps.append(Apply(manifest=desired, absent=existing is None, reason=f"{manifest['kind']} {name} {did}"))
    return steps


def _what_changes(desired: n.Manifest, existing: n.Manifest) -> str:
    """In a few words, for the event: about what the spec asks for as well as what a stray hand did."""
    fields = differences(desired, existing)
    more = f" and {len(fields) - 2} more" if len(fields) > 2 else ""
    return f"is brought up to date: {', '.join(fields[:2]) or 'what does not belong there goes'}{more}"
