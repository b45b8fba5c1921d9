"""Changes of the healthy cluster, for the tests that `support.guards` describes."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.volume_pod import helper_metadata
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.resources.applied import owner_reference
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.records import AccessRecord, Hibernation, LastRestore
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.preflight import PreflightProblem, Scope
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.fence import fence_id
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.helper.pod import Purpose, helper_pod
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem
from support.builders import (
    EARLIER,
    NAMES,
    annotated,
    etcd_cluster,
    live,
    make_applied,
    no_response,
    observation,
    with_answer,
    with_object,
    with_spec,
    without,
)
from support.guards import Change
from support.merge_patch import merged


def cluster(build: Callable[..., Observation] = observation, /, *args: Any, **kwargs: Any) -> Change:
    """Start from the result of another builder. This discards earlier changes of the observation."""
    return Change(lambda _: build(*args, **kwargs))


def edit(modifier: Callable[..., Observation], /, *args: Any, **kwargs: Any) -> Change:
    return Change(lambda before: modifier(before, *args, **kwargs))


def observed(**fields: Any) -> Change:
    return edit(replace, **fields)


def spec(**fields: Any) -> Change:
    return edit(with_spec, **fields)


def status(**fields: Any) -> Change:
    return edit(_with_cluster_fields, "status", fields)


def metadata(**fields: Any) -> Change:
    return edit(_with_cluster_fields, "metadata", fields)


def _with_cluster_fields(before: Observation, section: str, fields: Manifest) -> Observation:
    old = getattr(before.cluster, section)
    new = type(old).model_validate(dict(old) | fields, extra="forbid")
    return replace(before, cluster=before.cluster.model_copy(update={section: new}))


def patch(kind: str, name: str, **fields: Any) -> Change:
    """Apply a JSON merge patch to an object. `kind` is a field of `Objects`."""
    return Change(lambda before: with_object(before, kind, merged(getattr(before.objects, kind)[name].raw, fields)))


def missing(kind: str, *names: str) -> Change:
    return edit(without, kind, *names)


def terminating(kind: str, name: str) -> Change:
    return patch(kind, name, metadata={"deletionTimestamp": EARLIER})


def unowned(kind: str, name: str) -> Change:
    return patch(kind, name, metadata={"ownerReferences": []})


def leftover(kind: str, name: str) -> Change:
    return patch(kind, name, metadata={"ownerReferences": [owner_reference(NAMES, "deleted")]})


def annotations(kind: str, name: str, **values: str | None) -> Change:
    return edit(annotated, kind, name, **values)


def claim_record(name: str, **values: str | None) -> Change:
    return annotations("claims", f"data-{name}", **values)


def claim_phase(name: str, phase: str) -> Change:
    return patch("claims", f"data-{name}", status={"phase": phase})


def deleted_claim(name: str) -> Change:
    return terminating("claims", f"data-{name}")


def unready(name: str) -> Change:
    return patch("pods", name, status={"conditions": [{"type": "Ready", "status": "False"}]})


def silent(name: str, kind: ErrorKind = ErrorKind.TIMEOUT) -> Change:
    return edit(with_answer, name, no_response(kind))


def placement(name: str, **fields: Any) -> Change:
    def change(before: Observation) -> Observation:
        return replace(before, placements={**before.placements, name: replace(before.placement_of(name), **fields)})

    return Change(change)


def reports(*names: str, **fields: Any) -> Change:
    """Change the etcd status of these members, or of all that respond."""

    def change(before: Observation) -> Observation:
        changed = {
            name: replace(probe, status=replace(probe.status, **fields))
            for name, probe in before.answers.items()
            if probe.status and (name in names or not names)
        }
        return replace(before, answers={**before.answers, **changed})

    return Change(change)


def lagging(name: str) -> Change:
    return reports(raft_index=9000, raft_applied_index=9000) + reports(name, raft_applied_index=100)


def helper(name: str, purpose: Purpose, task: str, *, phase: str = "Running") -> Change:
    """Add a helper pod on the volume of a-2."""
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data-a-2"}}
    manifest = helper_pod(
        purpose,
        task,
        metadata=helper_metadata(make_applied(), name, purpose),
        spec={"volumes": [volume]},
        containers=[{"name": "main", "command": ["true"]}],
    )
    return edit(with_object, "other_pods", live(manifest) | {"status": {"phase": phase}})


# --- changes of the derived state -------------------------------------------------------------------------------------


def derived(**fields: Any) -> Change:
    return Change(derived=lambda state: replace(state, **fields))


def applied(**fields: Any) -> Change:
    return Change(derived=lambda state: replace(state, applied=replace(state.applied, **fields)))


def record(section: str, **fields: Any) -> Change:
    """Change an existing section of the cluster record, such as `restore`."""
    return Change(
        derived=lambda state: applied(**{section: replace(getattr(state.applied, section), **fields)}).derived(state)
    )


def member_record(name: str, **fields: Any) -> Change:
    def change(state: ClusterState) -> ClusterState:
        records = {name: replace(state.applied.member_record(name), **fields)}
        return replace(state, applied=state.applied.with_member_records(records))

    return Change(derived=change)


def membership(**fields: Any) -> Change:
    return Change(derived=lambda state: replace(state, membership=replace(state.membership, **fields)))


def member(name: str, **fields: Any) -> Change:
    def change(state: ClusterState) -> ClusterState:
        members = tuple(replace(item, **fields) if item.name == name else item for item in state.membership.members)
        return membership(members=members).derived(state)

    return Change(derived=change)


def problem(name: str, reason: Reason) -> Change:
    return member(name, problem=Problem(reason=reason, message="It fails."))


def active(operation: OperationName) -> Change:
    return Change(derived=lambda state: replace(state, activity={**state.activity, operation: lambda _: True}))


def blocked(scope: Scope) -> Change:
    return derived(preflight_problem=PreflightProblem(reason=Reason.RECORD_UNREADABLE, message="Blocked.", scope=scope))


FENCE_ID = hex_id(fence_id("attempt"))
FENCE_ALARM = f"memberID:{fence_id('attempt')} alarm:CORRUPT "
FENCED = reports(errors=(FENCE_ALARM,))
CORRUPT = reports(errors=("alarm:CORRUPT",))
REQUESTS_PAUSED = observed(etcd_request_pause="The last request may still take effect.")
FROM_BACKUP = spec(bootstrap={"from": {"backupRef": {"name": "old"}}})
UNCONFIRMED = membership(confirmed=False)
NOT_BOOTSTRAPPED = applied(cluster_id="")
INVALID_SPEC = derived(problems=("The spec is invalid.",))
IN_MEMORY = applied(spec=etcd_cluster(storage={"medium": "Memory", "size": "512Mi"}).spec)
HIBERNATED = applied(hibernation=Hibernation(phase="Hibernated"))
CLOSED_TO_CLIENTS = applied(wants_access_control=True, access=AccessRecord())
RESTORED = applied(restored=LastRestore(id="one", phase="Completed", since=EARLIER, previous_cluster_id="abc"))


def _store(state: ClusterState) -> ClusterState:
    stored = with_object(state.observed, "config_maps", live(with_hash(config_map(state.applied))))
    return replace(state, observed=with_object(stored, "stateful_sets", live(with_hash(stateful_set(state.applied)))))


#: The ConfigMap and the StatefulSet match the preceding changes of the applied state.
STORED = Change(derived=_store)
