"""Detects that a bound API server has run on another etcd or prefix, and remembers it until the user acknowledges it.

The writes that the API server accepted there are stray writes: the EtcdCluster lacks them. Switching back hides them,
and staying hides everything in the EtcdCluster while more of them accumulate. The operator therefore switches back at
once if it notices the change promptly, and otherwise asks, because the other etcd may have hours of writes.

The record shares the ConfigMap of `core.apiserver.served_data`, so it outlives the binding and the workload.
"""

import hashlib
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

from etcd_operator.api.binding import StrayWrites
from etcd_operator.controllers.binding.plan.messages import cluster_name, target_name
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.storage_location import UNKNOWN_LOCATION, other_location
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.budget import SMALL_DOCUMENT, parse_json
from etcd_operator.core.kube.names import ACKNOWLEDGE_STRAY_WRITES, Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem, list_names

_INCIDENT_KEY, _REVISION_KEY = "strayWrites", "checkedRevision"
_MAX_LOCATIONS = 8
#: The kubelet sets a pod's start time and its first Ready condition together, but with separate clock readings.
_START_TOLERANCE = timedelta(seconds=1)


@dataclass(frozen=True, kw_only=True, slots=True)
class StrayRecord:
    """What is stored about stray writes.

    Attributes:
        checked_revision: The newest revision of the pod template that needs no further check, or 0 if there is none.
            None until the API server has left its previous etcd for the first time. Nothing is stray before that.
    """

    incident: StrayWrites | None
    checked_revision: int | None


def plan_record(observed: Observation, *, is_configured: bool = False, is_blocked: bool = False) -> StrayRecord:
    """Return the record that follows from the stored one and the observation.

    Args:
        is_configured: Whether the workload or all nodes have the desired arguments.
        is_blocked: Whether a problem prevents changes to the API server.
    """
    stored = _stored_record(observed)
    if not observed.has_cluster_addresses or observed.unreachable:
        return stored
    strays = _find_stray_pods(observed)
    checked, incident = stored.checked_revision, stored.incident
    newest = observed.revisions[-1].number if observed.revisions else None
    if checked is None:
        checked = (newest or 0) if is_configured and not strays else None
    else:
        if newest is not None and newest < checked:  # The workload was recreated.
            checked = 0
        incident = _add_unwatched_revisions(observed, _add_pods(observed, incident, strays), checked)
        # Should the operator stop while the pods of a stray revision start, its successor must report that revision.
        if newest is not None and (incident or observed.revisions[-1].other_location is None):
            checked = newest
    if incident and is_acknowledged(observed, incident):
        if not strays and not _is_template_stray(observed):
            incident = None
        elif is_blocked and _is_template_stray(observed):  # Consent must not wait while more writes accumulate.
            incident = incident.model_copy(update={"id": _derive_id(incident.id)})
    return StrayRecord(incident=incident, checked_revision=checked)


def record_patch(observed: Observation, record: StrayRecord, *, is_blocked: bool) -> Manifest | None:
    """Build the merge patch that stores the record, or return None if there is nothing to write."""
    config_map, binding = observed.record_config_map, observed.binding_summary
    is_contested = is_blocked and any(other.workload == binding.workload for other in observed.other_bindings)
    if config_map is None or binding.workload is None or is_contested:
        return None
    data = {
        _INCIDENT_KEY: record.incident.model_dump_json(by_alias=True, exclude_none=True) if record.incident else None,
        _REVISION_KEY: None if record.checked_revision is None else str(record.checked_revision),
    }
    if data == {key: _stored_data(observed).get(key) for key in data}:
        return None
    return {"metadata": {"resourceVersion": config_map.metadata["resourceVersion"]}, "data": data}


def is_acknowledged(observed: Observation, incident: StrayWrites) -> bool:
    return observed.binding.metadata.annotations.get(ACKNOWLEDGE_STRAY_WRITES) == incident.id


def may_switch_back(observed: Observation) -> bool:
    """Whether the user has given up the stray writes, which makes a comparison of the data pointless."""
    incident = plan_record(observed).incident
    return incident is not None and is_acknowledged(observed, incident)


def check_consent(observed: Observation) -> Problem | None:
    """Keep an API server on the etcd that has stray writes until the user acknowledges them.

    `spec.allowDifferentData` has no effect here. It was set for the first switch, and often stays in Git.
    """
    incident = plan_record(observed).incident
    if incident is None or is_acknowledged(observed, incident):
        return None
    if _is_template_stray(observed):
        message = f"The annotation also switches {target_name(observed.binding)} back to the EtcdCluster."
    elif nodes := [pod.node for pod, _ in _find_stray_pods(observed) if observed.control_plane]:
        message = f"First restore the flags from status.arguments in the manifest on node {list_names(nodes)}."
    else:
        return None
    return Problem(reason=Reason.STRAY_WRITES, message=message)


def describe_incident(observed: Observation, incident: StrayWrites) -> str:
    verb = "may have run" if incident.locations == (UNKNOWN_LOCATION,) else "ran"
    return (
        f"The API server {verb} on {' and '.join(incident.locations)} ({incident.source}), and may have accepted writes"
        f" that {cluster_name(observed)} lacks. Correct what changed its arguments, and save those writes. Then"
        f" annotate this binding with {ACKNOWLEDGE_STRAY_WRITES}={incident.id}."
    )


def _stored_data(observed: Observation) -> dict[str, str]:
    return (observed.record_config_map.raw.get("data") if observed.record_config_map else None) or {}


def _stored_record(observed: Observation) -> StrayRecord:
    """Read the ConfigMap. The copy of the incident in the status counts if the ConfigMap has lost it."""
    data = _stored_data(observed)
    incident = _parse_incident(data[_INCIDENT_KEY]) if _INCIDENT_KEY in data else observed.binding.status.stray_writes
    try:
        checked = int(data[_REVISION_KEY]) if _REVISION_KEY in data else None
    except ValueError:
        checked = 0
    return StrayRecord(incident=incident, checked_revision=checked)


def _parse_incident(text: str) -> StrayWrites:
    with suppress(ValueError):
        return StrayWrites.model_validate(parse_json(text, SMALL_DOCUMENT))
    return StrayWrites(id=_derive_id(text), locations=(UNKNOWN_LOCATION,), source="the record is unreadable")


def _is_template_stray(observed: Observation) -> bool:
    return observed.workload is not None and other_location(observed, observed.workload.template) is not None


def _find_stray_pods(observed: Observation) -> list[tuple[Pod, str]]:
    """Return the pods that use or may use another etcd, each with that location."""
    locations = (
        (pod, UNKNOWN_LOCATION if pod.name in observed.leases.overdue else other_location(observed, pod))
        for pod in (*observed.pods, *observed.unselected_api_servers)
    )
    return [(pod, location) for pod, location in locations if location]


def _has_been_ready(observed: Observation, pod: Pod) -> bool:
    if pod.is_ready or pod.container(observed.container_name).ready:
        return True
    unready_since, started = pod.condition("Ready").changed_at, pod.status.get("startTime")
    return bool(unready_since and started and unready_since - datetime.fromisoformat(started) > _START_TOLERANCE)


def _add_pods(observed: Observation, incident: StrayWrites | None, strays: list[tuple[Pod, str]]) -> StrayWrites | None:
    """Extend the incident with each pod that has been ready and is newer than those that it covers."""
    for pod, location in sorted(strays, key=lambda stray: stray[0].created_at):
        covered_until = incident.newest_pod_created_at if incident else None
        is_covered = covered_until is not None and pod.created_at <= covered_until
        if _has_been_ready(observed, pod) and not is_covered:
            incident = _extend(observed, incident, location, source=f"pod {pod.name}", uid=pod.uid)
            incident = incident.model_copy(update={"newest_pod_created_at": pod.created_at})
    return incident


def _add_unwatched_revisions(observed: Observation, incident: StrayWrites | None, checked: int) -> StrayWrites | None:
    """Extend the incident with each stray revision whose pods the operator cannot vouch for."""
    for revision in observed.revisions:
        if revision.number > checked and revision.other_location and not revision.is_watched:
            assert observed.workload is not None
            source = f"revision {revision.number} of {target_name(observed.binding)}"
            incident = _extend(observed, incident, revision.other_location, source=source, uid=observed.workload.uid)
    return incident


def _extend(
    observed: Observation, previous: StrayWrites | None, location: str, *, source: str, uid: str
) -> StrayWrites:
    """Return an incident with a new ID, so that an acknowledgement never covers more than the user has seen."""
    earlier = previous.locations if previous and not is_acknowledged(observed, previous) else ()
    return StrayWrites(
        id=_derive_id(f"{uid}/{source}"),
        locations=tuple(dict.fromkeys((*earlier, location)))[-_MAX_LOCATIONS:],
        source=source,
        newest_pod_created_at=previous.newest_pod_created_at if previous else None,
    )


def _derive_id(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:10]
