"""Reads and validates the restore request, and evaluates the staging progress of each volume.

`staging` and `cutover` act on the results, and `status.restore` reports them.
"""

import hashlib
import json
from dataclasses import dataclass
from datetime import datetime, timedelta

from pydantic import ValidationError

from etcd_operator.api import BackupSource, RestoreRequest
from etcd_operator.controllers.cluster.plan.common.helper_pods import end, held_up, statuses
from etcd_operator.controllers.cluster.plan.restore.rollback import reading_trouble, sources_of_rollback
from etcd_operator.controllers.cluster.resources.helpers.staging_pod import FETCH, FINISH
from etcd_operator.controllers.cluster.resources.restore_records import BOOTSTRAP, Restore
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Nodes
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.backup.restorable import version_problem
from etcd_operator.core.backup.restore_history import ABANDONED_SUFFIX, MAX_HISTORY_ENTRIES, request_key
from etcd_operator.core.kube import names as n

#: Bounds on the delay before staging is retried. The delay is half of the time spent so far.
RETRY_AT_LEAST, RETRY_AT_MOST = timedelta(seconds=5), timedelta(minutes=5)
ABANDONED_MESSAGE = "this restore failed or was canceled earlier; to try again, use a different name"


@dataclass(frozen=True, kw_only=True, slots=True)
class Facts:
    """The fields of a backup's manifest that a restore needs.

    The snapshot's revision is between `revision` and `latest`, inclusive. `keys` is the key count at `revision`.
    """

    revision: int
    latest: int
    keys: int
    version: str
    sha256: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Fill:
    """The staging progress of one member's volume.

    Attributes:
        problem: Why staging makes no progress, or "".
        permanent: Whether a retry would fail in the same way.
        backup: The downloaded backup, or `None` if the pod has not reported one.
    """

    member: str
    claim: n.Manifest | None
    pod: n.Manifest | None
    done: bool
    trouble: str = ""
    final: bool = False
    facts: Facts | None = None


def asked(state: ClusterState) -> RestoreRequest | None:
    """Return the restore request, if any. A new cluster has it in its spec, and an existing one in an annotation."""
    desired, observed = state.desired, state.observed
    if desired.awaits_backup:
        source = desired.spec.bootstrap.from_
        if source is None or source.location is None:
            return observed.backup
        return RestoreRequest(id=BOOTSTRAP, location=source.location)
    return RestoreRequest.on(observed.cluster.metadata.annotations)


def awaited(state: ClusterState) -> str:
    """Describe why the backup in `spec.bootstrap.from` is not available yet."""
    missing = state.observed.no_backup
    return f"Waiting for a backup to begin with: {missing.message}" if missing else "Looking for the backup"


def malformed(state: ClusterState) -> str:
    """Return why the restore annotation is invalid, or "" if it is valid or absent."""
    text = state.observed.cluster.metadata.annotations.get(n.RESTORE)
    if not text:
        return ""
    try:
        RestoreRequest.model_validate_json(text)
    except ValidationError as error:
        first = error.errors()[0]
        path = ".".join(str(part) for part in first["loc"])
        return f"the annotation {n.RESTORE} is no request for a restore: {path + ': ' if path else ''}{first['msg']}"
    return ""


def standing(state: ClusterState) -> RestoreRequest | None:
    """Return the request that still needs action, or `None` if there is none or it was completed."""
    request, history = asked(state), state.desired.restore_history
    if request is None:
        return None
    if request_key(request.id, rollback=request.rollback) in history:
        return None
    if request.rollback and request.id not in history:
        return None  # The cutover never happened, so there is nothing to roll back.
    restore = state.desired.restore
    if is_abandoned(state, request) and restore is not None and restore.state != "Failed":
        return None  # An imported record must not resume. After its removal, the request is rejected.
    return request


def is_abandoned(state: ClusterState, request: RestoreRequest) -> bool:
    """Return whether this restore failed or was canceled earlier. An old export can still contain its request."""
    return not request.rollback and request.id + ABANDONED_SUFFIX in state.desired.restore_history


def began_with(source: BackupSource) -> str:
    """Return the restore history entry for the backup that a cluster was bootstrapped from."""
    return f"{BOOTSTRAP}.{_digest(source)}"


def passed_over(state: ClusterState) -> bool:
    """Whether the backup in `spec.bootstrap.from` was skipped because retained volumes had data.

    This is decided when the volumes are adopted, and read from the status afterward. The volumes that record a
    restore may all be replaced eventually.
    """
    desired, status = state.desired, state.observed.cluster.status
    source = desired.spec.bootstrap.from_
    if source is None or not desired.bootstrapped or desired.restored is not None:
        return False
    if state.observed.cluster.metadata.annotations.get(n.MADE_BY) in desired.restore_history:
        return False  # The same EtcdRestore initialized these volumes. Its schedule may have a newer backup by now.
    already_reported = status.restore is not None and (status.restore.id, status.restore.state) == (BOOTSTRAP, "Failed")
    return (already_reported or status.bootstrap is None) and began_with(source) not in desired.restore_history


def wish_of(request: RestoreRequest) -> str:
    """Return the hash of a request. The restore starts over when the hash changes."""
    return _digest(request)


def _digest(model: RestoreRequest | BackupSource) -> str:
    fields = model.model_dump(by_alias=True, exclude_none=True, mode="json")
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest()[:10]


def objection(state: ClusterState, request: RestoreRequest) -> str:
    """Return why the request cannot be executed now, or "" if it can."""
    desired = state.desired
    if desired.in_memory:
        return (
            "data in memory cannot be replaced in place, as it goes with the pods; create an EtcdCluster on volumes "
            "with spec.bootstrap.from"
        )
    if request.rollback:
        return _no_way_back(state, request)
    if request.location is None:
        return "it names no backup"
    if len(desired.restore_history) >= MAX_HISTORY_ENTRIES:
        return f"the restore history has reached {MAX_HISTORY_ENTRIES} entries; restore into a new EtcdCluster instead"
    if problem := version_problem(request.etcd_version or "", desired.spec.version):
        return problem
    return ABANDONED_MESSAGE if is_abandoned(state, request) else ""


def _no_way_back(state: ClusterState, request: RestoreRequest) -> str:
    restored = state.desired.restored
    if restored is None:
        return "what the etcd had before is not recorded any more"
    if restored.id != request.id or restored.rollback:
        return "only the last restore can be rolled back, and another one came after it"
    if not restored.former:
        return "the etcd began with this backup, and there is nothing before it"
    if not sources_of_rollback(state):
        return "the data of before is gone: it was kept for as long as spec.healing.keepOldData asks"
    return ""


def fills_mark(restore: Restore, claim: n.Manifest) -> str:
    """Return the annotation value that ties a staging pod to this restore attempt and this claim."""
    return f"{restore.incarnation}/{claim['metadata']['uid']}"


def fill_of(state: ClusterState, restore: Restore, member: str) -> Fill:
    """Return the staging progress of a member's volume."""
    names, objects = state.desired.names, state.observed.objects
    claim, pod = objects.claims.get(names.claim(member)), objects.other_pods.get(names.filling_pod(member))
    if claim is None or is_terminating(claim) or claim.get("status", {}).get("phase") != "Bound":
        return Fill(member=member, claim=None, pod=pod, done=False, trouble="its volume is not there yet")
    if annotations(claim).get(n.CLUSTER_ID, "") not in ("", state.desired.cluster_id):
        return Fill(member=member, claim=None, pod=pod, done=False, trouble="its volume holds another etcd's data")
    if pod is None or is_terminating(pod) or annotations(pod).get(n.FILLS) != fills_mark(restore, claim):
        return Fill(member=member, claim=claim, pod=None, done=False)
    if _is_filled(pod):
        return Fill(member=member, claim=claim, pod=pod, done=True, facts=_facts(pod))
    problem, permanent = held_up(state, member, pod, reading_trouble(pod) if restore.rollback else None)
    return Fill(member=member, claim=claim, pod=pod, done=False, trouble=problem, final=permanent, facts=_facts(pod))


def _is_filled(pod: n.Manifest) -> bool:
    """Whether the last container has succeeded. The pod's phase follows a second or more later."""
    succeeded = any(container["name"] == FINISH and end(container).get("exitCode") == 0 for container in statuses(pod))
    return succeeded or pod.get("status", {}).get("phase") == "Succeeded"


def unreachable(state: ClusterState) -> str:
    """Describe an unreachable node that has a member's pod, or return "" if there is none.

    The pod's termination could not be confirmed. The cluster would stay down until the node returns or is deleted.
    """
    for member, placement in state.observed.places.items():
        pod = state.observed.objects.pods.get(member)
        if pod is not None and placement.node is Nodes.NOT_READY:
            node = pod["spec"].get("nodeName")
            message = f"the members do not stop while node {node} of {member} does not answer"
            return f"{message}; if it is off for good, delete the Node"
    return ""


def retries_at(pod: n.Manifest, restore: Restore) -> datetime:
    """Return when a failed staging or relay pod may be replaced."""
    finish_times = [at for container in statuses(pod) if (at := end(container).get("finishedAt"))]
    last = max(
        map(datetime.fromisoformat, finish_times), default=datetime.fromisoformat(pod["metadata"]["creationTimestamp"])
    )
    return last + min(max((last - datetime.fromisoformat(restore.since)) / 2, RETRY_AT_LEAST), RETRY_AT_MOST)


def _facts(pod: n.Manifest) -> Facts | None:
    """Parse the result of the download container. Returns `None` unless it succeeded with a valid message."""
    for status in pod.get("status", {}).get("initContainerStatuses") or []:
        terminated = status.get("state", {}).get("terminated") or {}
        if status["name"] != FETCH or terminated.get("exitCode") != 0:
            continue
        try:
            fields = json.loads(terminated.get("message") or "")["done"]
            return Facts(
                revision=int(fields["revision"]),
                latest=int(fields["latest_revision"]),
                keys=int(fields["keys"]),
                version=str(fields["etcd_version"]),
                sha256=str(fields["snapshot_sha256"]),
            )
        except (ValueError, KeyError, TypeError, AttributeError):
            return None
    return None
