"""Describes the pod that resolves a source, and interprets its result for a restore or a new EtcdCluster."""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from pydantic import TypeAdapter

from etcd_operator.api.encryption import Decryption
from etcd_operator.api.resource import CustomResource
from etcd_operator.api.restore import RestoreSource
from etcd_operator.api.store import BackupLocation, Store
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.store_access import StoreAccess, store_url, with_identity
from etcd_operator.core.backup.store_pod import STORE_POD_POLL_SECONDS, StoreRun, StoreTask, store_pod_name
from etcd_operator.core.helper.protocol import TASK_VARIABLE, ErrorCode, Failed, Succeeded
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.store.continuous import IDLE_SEGMENT_SECONDS
from etcd_operator.core.store.selection import Query

_IDLE_NOTE = (
    "If etcd has had no write since that time, the pod first waits up to five minutes. Any write ends that wait."
)
_SLOW_NOTE = "If this takes minutes, check the store and the pod's node, then delete the pod to search again."
#: The status explains a search that has taken this long.
_SLOW_SEARCH = timedelta(seconds=30)
#: The refusals that end a restore, because its source cannot be changed. The pod retries after any other error.
_FINAL_REASONS: dict[str, RestoreReason] = {
    ErrorCode.BACKUP_AMBIGUOUS: RestoreReason.BACKUP_AMBIGUOUS,
    ErrorCode.BACKUP_DAMAGED: RestoreReason.POINT_NOT_RESTORABLE,
    ErrorCode.BACKUP_NOT_FOUND: RestoreReason.POINT_NOT_RESTORABLE,
    ErrorCode.SEGMENT_DAMAGED: RestoreReason.POINT_NOT_RESTORABLE,
    ErrorCode.STORE_EMPTY: RestoreReason.POINT_NOT_RESTORABLE,
    ErrorCode.POINT_NOT_RESTORABLE: RestoreReason.POINT_NOT_RESTORABLE,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class SelectionPod(StoreTask):
    """`identity` names the Secret with the private keys, if any."""

    query: Query
    identity: str | None
    arguments: tuple[str, ...] = ("select",)

    @property
    def id(self) -> str:
        store = self.store.model_dump(mode="json", exclude_defaults=True)
        return digest({"store": store, "query": self._query_json, "identity": self.identity})

    @property
    def _query_json(self) -> str:
        return TypeAdapter(Query).dump_json(self.query).decode()

    def build_containers(self, access: StoreAccess, image: str) -> tuple[StoreAccess, list[Manifest]]:
        access = with_identity(access, self.identity, optional=True) if self.identity else access
        access = replace(access, env=(*access.env, {"name": TASK_VARIABLE, "value": self._query_json}))
        return StoreTask.build_containers(self, access, image)


def selection_pod_name(owner: CustomResource) -> str:
    return store_pod_name(owner, "select")


def selection_run(
    owner: CustomResource, store: Store, query: Query, decryption: Decryption | None, cluster: ProtectedEtcd
) -> StoreRun:
    """Describe the selection pod. It uses the helper pod settings of the cluster that is restored."""
    task = SelectionPod(
        name=selection_pod_name(owner),
        store=store,
        settings=cluster.helpers,
        network=cluster.network,
        query=query,
        identity=decryption.identity_ref.name if decryption else None,
    )
    return StoreRun(owner=owner, task=task)


def selected_source(run: StoreRun, now: datetime) -> RestoreSource | Problem:
    """Return the recovery point that the pod selected, or the reason why there is none."""
    result, url = run.result, store_url(run.task.store)
    if isinstance(result, Succeeded):
        return _parse_source(run, result)
    if isinstance(result, Failed) and not result.retryable and result.code in _FINAL_REASONS:
        message = sentences(f"No data was restored from {url}.", result.message)
        return Problem(reason=_FINAL_REASONS[result.code], message=message)
    if isinstance(result, Failed) and result.code == ErrorCode.DECRYPTION_KEY_MISSING:
        return Problem(reason=RestoreReason.IDENTITY_INVALID, message=result.message)
    cause = run.describe_problem(now)
    progress = cause or sentences(run.describe_progress(now), _explain_delay(run, now))
    return Problem(
        reason=RestoreReason.WAITING_FOR_BACKUP,
        message=sentences(f"Pod {run.task.name} is looking for the data in {url}", progress),
        transient=not cause,
        requeue_after=STORE_POD_POLL_SECONDS,
    )


def selected_origin(run: StoreRun | None) -> str:
    """Return the "NAMESPACE/NAME" of the cluster that wrote the selected point, or "" if there is no point."""
    if run is None or not isinstance(run.result, Succeeded):
        return ""
    return f"{run.result.result.get('namespace')}/{run.result.result.get('cluster')}"


def recorded_cluster_id(run: StoreRun | None) -> str:
    """Return the etcd cluster ID of the selected point if continuous backup reaches it, and "" for a bare snapshot."""
    if run is None or not isinstance(run.result, Succeeded):
        return ""
    fields = run.result.result
    is_recorded = fields.get("replayed_revision") or fields.get("time", "") > fields.get("started_at", "")
    return str(fields.get("cluster_id", "")) if is_recorded else ""


def _explain_delay(run: StoreRun, now: datetime) -> str:
    assert isinstance(run.task, SelectionPod)
    time = run.task.query.target.time
    if time and (now - time).total_seconds() < IDLE_SEGMENT_SECONDS:
        return _IDLE_NOTE
    if run.pod is None or run.pod.age(now) < _SLOW_SEARCH:
        return ""
    if run.task.query.deletion:
        return (
            "It searches the continuous backup for the deletion, and waits several minutes for a recorder that has "
            "just stopped. If this takes long, check the names, or specify a backup or a time."
        )
    return _SLOW_NOTE


def _parse_source(run: StoreRun, result: Succeeded) -> RestoreSource | Problem:
    """Read `Point.to_result`.

    The recipients are left out. Anyone who can write to the store could add a key for the safety snapshot.
    """
    fields = result.result
    try:
        replayed = fields["replayed_revision"]
        return RestoreSource(
            location=BackupLocation(store=run.task.store, name=fields["name"], revision=replayed),
            time=fields["time"],
            revision=replayed or fields["revision"],
            keys=None if replayed else fields["keys"],
            sha256=None if replayed else fields["snapshot_sha256"],
            etcd_version=fields["etcd_version"],
            snapshot_bytes=fields["snapshot_bytes"],
        )
    except (KeyError, ValueError):
        message = f"The result of pod {run.task.name} is unreadable. Check that the agent image matches the operator."
        return Problem(reason=RestoreReason.WAITING_FOR_BACKUP, message=message)
