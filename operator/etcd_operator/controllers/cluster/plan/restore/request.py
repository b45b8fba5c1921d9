"""Which restore is asked of an etcd, whether it can be done, and how far each volume is.

Pure; it decides nothing by itself. What follows is done by `restore_rules`, and told by `restore_status`.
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

#: How long a volume that could not be filled waits for the next try: half of the time for which it has been tried.
RETRY_AT_LEAST, RETRY_AT_MOST = timedelta(seconds=5), timedelta(minutes=5)
ABANDONED_MESSAGE = "this restore failed or was canceled earlier; to try again, use a different name"


@dataclass(frozen=True, kw_only=True, slots=True)
class Facts:
    """What the manifest of a backup says, as far as it matters here.

    The snapshot's own revision is `revision`, `latest` or between them; `keys` were counted at the first.
    """

    revision: int
    latest: int
    keys: int
    version: str
    sha256: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Fill:
    """One volume that is to be filled; `trouble` is why it is not yet, in words, and `facts` what was fetched.

    final: another try would meet the same.
    """

    member: str
    claim: n.Manifest | None
    pod: n.Manifest | None
    done: bool
    trouble: str = ""
    final: bool = False
    facts: Facts | None = None


def asked(state: ClusterState) -> RestoreRequest | None:
    """What is asked for now: of an etcd that is still to begin by its spec, of one that has begun by an annotation."""
    desired, observed = state.desired, state.observed
    if desired.awaits_backup:
        source = desired.spec.bootstrap.from_
        if source is None or source.location is None:
            return observed.backup
        return RestoreRequest(id=BOOTSTRAP, location=source.location)
    return RestoreRequest.on(observed.cluster.metadata.annotations)


def awaited(state: ClusterState) -> str:
    """What an etcd that is to begin with a backup waits for while nothing can be asked for."""
    missing = state.observed.no_backup
    return f"Waiting for a backup to begin with: {missing.message}" if missing else "Looking for the backup"


def malformed(state: ClusterState) -> str:
    """Why the annotation that asks for a restore cannot be read; empty where it can, or there is none."""
    text = state.observed.cluster.metadata.annotations.get(n.RESTORE)
    if not text:
        return ""
    try:
        RestoreRequest.model_validate_json(text)
    except ValidationError as error:
        first = error.errors()[0]
        where = ".".join(str(part) for part in first["loc"])
        return f"the annotation {n.RESTORE} is no request for a restore: {where + ': ' if where else ''}{first['msg']}"
    return ""


def standing(state: ClusterState) -> RestoreRequest | None:
    """The request that something is to be done about; `None` where there is none, or it was carried out."""
    request, done = asked(state), state.desired.restore_history
    if request is None:
        return None
    if request_key(request.id, rollback=request.rollback) in done:
        return None
    if request.rollback and request.id not in done:
        return None  # nobody was ever switched to it: what is there is what was there before
    restore = state.desired.restore
    if is_abandoned(state, request) and restore is not None and restore.state != "Failed":
        return None  # An imported record must not resume. After its removal, `objection` rejects the request.
    return request


def is_abandoned(state: ClusterState, request: RestoreRequest) -> bool:
    """Return whether this restore failed or was canceled earlier. An old export can still contain its request."""
    return not request.rollback and request.id + ABANDONED_SUFFIX in state.desired.restore_history


def began_with(source: BackupSource) -> str:
    """What is remembered among the requests that were carried out of the backup that an etcd began with."""
    return f"{BOOTSTRAP}.{_digest(source)}"


def passed_over(state: ClusterState) -> bool:
    """Whether the backup of `spec.bootstrap.from` was not restored, as kept volumes had data.

    Judged when they are found, and only told from then on: volumes that know of a restore are all replaced one day.
    """
    desired, told = state.desired, state.observed.cluster.status
    source = desired.spec.bootstrap.from_
    if source is None or not desired.bootstrapped or desired.restored is not None:
        return False
    if state.observed.cluster.metadata.annotations.get(n.MADE_BY) in desired.restore_history:
        return False  # The same EtcdRestore initialized these volumes. Its schedule may have a newer backup by now.
    stands = told.restore is not None and (told.restore.id, told.restore.state) == (BOOTSTRAP, "Failed")
    return (stands or told.bootstrap is None) and began_with(source) not in desired.restore_history


def wish_of(request: RestoreRequest) -> str:
    """A digest of what is asked for: another one begins anew."""
    return _digest(request)


def _digest(said: RestoreRequest | BackupSource) -> str:
    told = said.model_dump(by_alias=True, exclude_none=True, mode="json")
    return hashlib.sha256(json.dumps(told, sort_keys=True).encode()).hexdigest()[:10]


def objection(state: ClusterState, request: RestoreRequest) -> str:
    """Why a request cannot be carried out as things are; empty where it can."""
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
    """What a pod carries that fills this very volume for this restore."""
    return f"{restore.incarnation}/{claim['metadata']['uid']}"


def fill_of(state: ClusterState, restore: Restore, member: str) -> Fill:
    """How far the volume of a member is."""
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
    problem, final = held_up(state, member, pod, reading_trouble(pod) if restore.rollback else None)
    return Fill(member=member, claim=claim, pod=pod, done=False, trouble=problem, final=final, facts=_facts(pod))


def _is_filled(pod: n.Manifest) -> bool:
    """Whether its last program has ended well; the pod itself is said to have succeeded a second or more later."""
    ended = any(each["name"] == FINISH and end(each).get("exitCode") == 0 for each in statuses(pod))
    return ended or pod.get("status", {}).get("phase") == "Succeeded"


def unreachable(state: ClusterState) -> str:
    """Whose pod could not be proved gone if all members stopped now; empty where there is none.

    They would stand still until its node is back, or until a person says that it is off for good.
    """
    for member, place in state.observed.places.items():
        pod = state.observed.objects.pods.get(member)
        if pod is not None and place.node is Nodes.NOT_READY:
            node = pod["spec"].get("nodeName")
            told = f"the members do not stop while node {node} of {member} does not answer"
            return f"{told}; if it is off for good, delete the Node"
    return ""


def retries_at(pod: n.Manifest, restore: Restore) -> datetime:
    """When a volume that could not be filled is tried again."""
    ended = [at for each in statuses(pod) if (at := end(each).get("finishedAt"))]
    last = max(map(datetime.fromisoformat, ended), default=datetime.fromisoformat(pod["metadata"]["creationTimestamp"]))
    return last + min(max((last - datetime.fromisoformat(restore.since)) / 2, RETRY_AT_LEAST), RETRY_AT_MOST)


def _facts(pod: n.Manifest) -> Facts | None:
    """What the program that fetched the backup said of it when it ended well."""
    for status in pod.get("status", {}).get("initContainerStatuses") or []:
        ended = status.get("state", {}).get("terminated") or {}
        if status["name"] != FETCH or ended.get("exitCode") != 0:
            continue
        try:
            told = json.loads(ended.get("message") or "")["done"]
            return Facts(
                revision=int(told["revision"]),
                latest=int(told["latest_revision"]),
                keys=int(told["keys"]),
                version=str(told["etcd_version"]),
                sha256=str(told["snapshot_sha256"]),
            )
        except (ValueError, KeyError, TypeError, AttributeError):
            return None
    return None
