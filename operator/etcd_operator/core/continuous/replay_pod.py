"""Builds the pod of a replay, and interprets its result for an EtcdRestore or a new EtcdCluster."""

from dataclasses import dataclass, replace
from datetime import datetime

from pydantic import TypeAdapter

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.encryption import Decryption
from etcd_operator.api.resource import CustomResource
from etcd_operator.api.restore import MAX_RESTORE_TIMEOUT, RestoreSource
from etcd_operator.api.source import Source
from etcd_operator.api.store import Store
from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.backup.scratch_etcd import (
    SCRATCH_FOLDER,
    SCRATCH_MOUNT,
    SCRATCH_RESTORE_STAGE,
    scratch_containers,
    with_scratch_folder,
)
from etcd_operator.core.backup.store_access import StoreAccess, store_url, with_identity
from etcd_operator.core.backup.store_pod import (
    STORE_CONTAINER,
    StoreRun,
    StoreTask,
    delete_store_pod,
    restore_source_in,
    store_container,
    store_pod_name,
)
from etcd_operator.core.continuous.protocol import IDLE_SEGMENT_SECONDS, ReplayTask
from etcd_operator.core.continuous.windows import Target
from etcd_operator.core.helper.progress import Stage
from etcd_operator.core.helper.protocol import LEASES_PORT, TASK_VARIABLE, ErrorCode, Failed, Succeeded
from etcd_operator.core.helper.settings import helper_settings
from etcd_operator.core.helper.status import helper_status
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Step

#: A range deletion is replayed as one transaction with an operation for each key. The source has enforced its quota.
SCRATCH_FLAGS = (
    "--max-txn-ops=1000000000",
    f"--max-request-bytes={2**31 - 2**20}",
    f"--quota-backend-bytes={2**40}",
    "--snapshot-count=10000",
)
_IDLE_NOTE = (
    "If etcd has had no write since the target, the pod first waits up to five minutes. Any write ends that wait."
)
_STAGES = (
    Stage("fetch", "Choosing the base", "Opening"),
    Stage("fetch", "Downloading the base", "Downloading"),
    Stage("fetch", "Downloading the segments", "Collecting"),
    SCRATCH_RESTORE_STAGE,
    Stage(STORE_CONTAINER, "Starting the temporary etcd", "Opening"),
    Stage(STORE_CONTAINER, "Applying the revisions", "Replaying"),
    Stage(STORE_CONTAINER, "Defragmenting the result", "Defragmenting"),
    Stage(STORE_CONTAINER, "Saving the result", "Saving"),
)
#: The errors that no retry and no change of the restore's other fields can correct.
_FINAL_ERRORS = (
    ErrorCode.BACKUP_AMBIGUOUS,
    ErrorCode.BACKUP_DAMAGED,
    ErrorCode.BACKUP_NOT_FOUND,
    ErrorCode.MANIFEST_UNREADABLE,
    ErrorCode.SEGMENT_DAMAGED,
    ErrorCode.TARGET_NOT_RECOVERABLE,
    ErrorCode.VERIFICATION_FAILED,
)


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayPod(StoreTask):
    """A replay. `cluster` provides the etcd image, and `identity` names the Secret with the private keys, if any."""

    replay: ReplayTask
    cluster: EtcdClusterSpec
    identity: str | None
    arguments: tuple[str, ...] = ("replay", SCRATCH_FOLDER)
    deadline_seconds: int = int(MAX_RESTORE_TIMEOUT.total_seconds())
    stages: tuple[Stage, ...] = _STAGES

    @property
    def id(self) -> str:
        store = self.store.model_dump(mode="json", exclude_defaults=True)
        image = self.cluster.image.reference(self.replay.etcd_version)
        return digest(
            {
                "store": store,
                "replay": self._replay_json,
                "identity": self.identity,
                "etcd": [image, self.cluster.resources],
            }
        )

    @property
    def _replay_json(self) -> str:
        return TypeAdapter(ReplayTask).dump_json(self.replay).decode()

    def build_containers(self, access: StoreAccess, image: str) -> tuple[StoreAccess, list[Manifest]]:
        """Build the containers. See `agent.continuous` for those that run the agent."""
        access = with_scratch_folder(with_identity(access, self.identity) if self.identity else access)
        access = replace(access, env=(*access.env, {"name": TASK_VARIABLE, "value": self._replay_json}))
        restore, etcd = scratch_containers(self.cluster, self.replay.etcd_version, *SCRATCH_FLAGS)
        without_store = StoreAccess(env=(), mounts=(SCRATCH_MOUNT,))
        leases = store_container(without_store, image, "leases", "replay-leases", SCRATCH_FOLDER)
        probe = {"tcpSocket": {"port": LEASES_PORT}, "periodSeconds": 1, "failureThreshold": 120}
        return access, [
            store_container(access, image, "fetch", "replay-fetch", SCRATCH_FOLDER),
            restore,
            {**leases, "restartPolicy": "Always", "startupProbe": probe},
            etcd,
            store_container(access, image, STORE_CONTAINER, *self.arguments),
        ]


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplaySource:
    """Where a recovery finds its input. See `ReplayTask` for the other fields."""

    store: Store
    schedule: str = ""
    cluster: str = ""
    base: str = ""
    accepted: tuple[str, ...] = ()


def recovery_run(
    owner: CustomResource,
    source: ReplaySource,
    target: Source,
    decryption: Decryption | None,
    cluster: EtcdClusterSpec,
    version: str,
) -> StoreRun:
    """Describe the replay for a point in time. Its etcd has the version and the settings of the restored cluster."""
    # The user can correct the target of a new cluster. An earlier result must not count then.
    result_id = digest(
        {
            "owner": owner.metadata.uid,
            "from": [source.schedule, source.base],
            **target.model_dump(mode="json", include={"time", "revision"}),
        }
    )
    replay = ReplayTask(
        schedule=source.schedule,
        cluster=source.cluster,
        base=source.base,
        accepted=source.accepted if target.is_latest else (),
        target=Target(time=target.time, revision=target.revision),
        result=f"{owner.metadata.name}-replay-{result_id[:8]}",
        result_id=result_id,
        etcd_version=version,
    )
    task = ReplayPod(
        name=replay_pod_name(owner),
        store=source.store,
        settings=helper_settings(cluster),
        access=cluster.access,
        replay=replay,
        cluster=cluster,
        identity=decryption.identity_ref.name if decryption else None,
    )
    return StoreRun(owner=owner, task=task)


def replay_pod_name(owner: CustomResource) -> str:
    return store_pod_name(owner, "replay")


def recovered_source(run: StoreRun, now: datetime) -> RestoreSource | Problem:
    """Return the backup that the replay has stored, or why there is none."""
    result = run.result
    if isinstance(result, Succeeded) and result.result:
        return restore_source_in(run.task.store, result.result)
    if isinstance(result, Failed) and result.code in _FINAL_ERRORS:
        is_about_base = result.code not in (ErrorCode.SEGMENT_DAMAGED, ErrorCode.TARGET_NOT_RECOVERABLE)
        advice = "To choose the backup to start from, name it in from.name."
        message = sentences("No data was restored.", result.message, advice if is_about_base else "")
        return Problem(reason=RestoreReason.TARGET_NOT_RECOVERABLE, message=message)
    assert isinstance(run.task, ReplayPod)
    cause, time = run.describe_problem(now), run.task.replay.target.time
    verb = "cannot replay" if cause else "is replaying"
    state = f"Pod {run.task.name} {verb} the revisions in {store_url(run.task.store)}"
    is_recent = time is not None and (now - time).total_seconds() < IDLE_SEGMENT_SECONDS
    may_be_waiting = is_recent and (run.progress is None or run.progress.fraction == 0)
    return Problem(
        reason=RestoreReason.WAITING_FOR_BACKUP,
        message=sentences(
            state, cause or run.describe_progress(now), _IDLE_NOTE if may_be_waiting and not cause else ""
        ),
        transient=not cause,
        requeue_after=run.poll_seconds,
    )


def delete_replay_pod(pod: Pod | None) -> tuple[Step, ...]:
    """Delete the pod of a new cluster's replay. An event keeps its result, for which the cluster has no field."""
    steps, status = delete_store_pod(pod), helper_status(pod) if pod else None
    if not (steps and isinstance(status, Succeeded) and (result := status.result)):
        return steps
    message = (
        f"The replay reached revision {result['revision']}, as of {result['started_at']}, in backup {result['name']}."
    )
    return *steps[:-1], replace(steps[-1], event=Event(type="Normal", reason="Replayed", message=message))
