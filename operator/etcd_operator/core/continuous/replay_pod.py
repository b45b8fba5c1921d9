"""Builds the pod of a replay, and interprets its result for an EtcdRestore or a new EtcdCluster."""

from dataclasses import dataclass, replace

from pydantic import TypeAdapter

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.resource import CustomResource
from etcd_operator.api.restore import MAX_RESTORE_TIMEOUT
from etcd_operator.core.backup.scratch_etcd import (
    SCRATCH_FOLDER,
    SCRATCH_MOUNT,
    SCRATCH_RESTORE_STAGE,
    scratch_containers,
    with_scratch_folder,
)
from etcd_operator.core.backup.store_access import StoreAccess, with_identity
from etcd_operator.core.backup.store_pod import STORE_CONTAINER, StoreTask, store_container, store_pod_name
from etcd_operator.core.continuous.protocol import ReplayTask
from etcd_operator.core.helper.progress import Stage
from etcd_operator.core.helper.protocol import LEASES_PORT, TASK_VARIABLE
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import Manifest

#: A range deletion is replayed as one transaction with an operation for each key. The source has enforced its quota.
SCRATCH_FLAGS = (
    "--max-txn-ops=1000000000",
    f"--max-request-bytes={2**31 - 2**20}",
    f"--quota-backend-bytes={2**40}",
    "--snapshot-count=10000",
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


def replay_pod_name(owner: CustomResource) -> str:
    return store_pod_name(owner, "replay")
