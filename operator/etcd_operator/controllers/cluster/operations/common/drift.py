"""Compares desired objects with live ones."""

from collections.abc import Iterable
from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.steps import Apply
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import ObjectsByName
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import differences, with_hash
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.problem import list_names
from etcd_operator.core.steps import describe_object

#: Clients can notice an update of these kinds. Other updates follow from an operation that has its own events.
_ANNOUNCED_KINDS = ("Service", "Deployment")


def apply_steps(
    state: ClusterState, live: ObjectsByName, wanted: Iterable[n.Manifest | None], reason: str = ""
) -> list[Apply]:
    """Return an Apply step for each desired object that is missing or has drifted. `None` entries are skipped.

    Without a `reason`, each step's reason names its object.
    """
    steps = []
    for manifest in wanted:
        if manifest is None:
            continue
        name, hashed = manifest["metadata"]["name"], with_hash(manifest)
        existing = live.get(name)
        if not state.observed.is_applied(hashed, existing):
            step = _plan_apply(hashed, existing)
            steps.append(replace(step, reason=reason or step.reason))
    return steps


def _plan_apply(wanted: n.Manifest, live: KubeObject | None) -> Apply:
    """Tell a creation, drift and the operator's own update apart. After drift, the live object has the desired hash."""
    subject, kind = describe_object(wanted), wanted["kind"]
    if live is None:
        return Apply(manifest=wanted, absent=True, reason=f"Creating {subject}.")
    if live.annotations.get(n.DIGEST) == wanted["metadata"]["annotations"][n.DIGEST]:
        fields = list_names(differences(wanted, live.raw), limit=2)
        return Apply(manifest=wanted, absent=False, reason=f"Reverting an external change of {subject}: {fields}.")
    return Apply(manifest=wanted, absent=False, reason=f"Updating {subject}.", is_silent=kind not in _ANNOUNCED_KINDS)
