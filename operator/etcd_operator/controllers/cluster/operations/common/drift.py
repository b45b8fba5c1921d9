"""Compares desired objects with live ones."""

from collections.abc import Iterable

from etcd_operator.controllers.cluster.operations.common.steps import Apply, Step
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import ObjectsByName
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import differences, with_hash
from etcd_operator.core.problem import list_names


def apply_steps(
    state: ClusterState, live: ObjectsByName, wanted: Iterable[n.Manifest | None], reason: str = ""
) -> list[Step]:
    """Return an Apply step for each desired object that is missing or has drifted. `None` entries are skipped.

    Without a `reason`, each step's reason lists what changes.
    """
    steps: list[Step] = []
    for manifest in wanted:
        if manifest is None:
            continue
        name, hashed = manifest["metadata"]["name"], with_hash(manifest)
        existing = live.get(name)
        if not state.observed.is_applied(hashed, existing):
            subject = f"{manifest['kind']} {name}"
            change = f"Creating {subject}." if existing is None else _describe_changes(subject, hashed, existing.raw)
            steps.append(Apply(manifest=hashed, absent=existing is None, reason=reason or change))
    return steps


def _describe_changes(subject: str, wanted: n.Manifest, existing: n.Manifest) -> str:
    """Summarize the changed fields for an event. The cause can be a spec change or drift."""
    fields = differences(wanted, existing)
    return f"Updating {subject}: {list_names(fields, limit=2) or 'removing obsolete fields'}."
