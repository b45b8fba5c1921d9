"""What one round saw of a restore: everything that its rules may judge by, and nothing else.

Pure.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from etcd_operator.api import (
    RESTORE_OVER,
    EtcdBackup,
    EtcdCluster,
    EtcdRestore,
    RestoreProgress,
    RestoreRequest,
    RestoreSource,
)
from etcd_operator.core.backup.restorable import Obstacle, failure_of
from etcd_operator.core.helper.protocol import damaged
from etcd_operator.core.kube.names import FINISHED_REQUEST, MADE_BY, Manifest

#: Condition reason of an EtcdRestore that was recreated after its request had finished.
ALREADY_FINISHED = "AlreadyFinished"
#: The same, if it was recreated with `spec.rollback: true`.
ROLLBACK_SKIPPED = "RollbackSkipped"
#: The reason of a restore whose rollback its EtcdCluster refused.
CANNOT_ROLL_BACK = "CannotRollBack"
#: The reason of a restore whose new EtcdCluster is not founded before a person corrects it.
CANNOT_BEGIN = "CannotBegin"
#: The reason of one whose new EtcdCluster was restored once more before it was done.
OVERTAKEN = "AnotherRestore"


@dataclass(frozen=True, kw_only=True, slots=True)
class Snapshot:
    """The EtcdBackup of what the etcd has before it is restored; message: how far it is, or why it failed."""

    name: str
    state: Literal["Running", "Good", "Failed"]
    message: str
    #: While it saves nothing: since when it has been asked for, and all that it says of the cause.
    idle: tuple[datetime, str] | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """One observation of a restore."""

    restore: EtcdRestore
    raw: Manifest
    at: datetime
    #: The EtcdCluster that is named, by clusterRef or newCluster; `None` where there is none.
    cluster: EtcdCluster | None
    #: The backup, or why there is none to be had.
    source: RestoreSource | Obstacle
    snapshot: Snapshot | None = None
    #: The backup's EtcdBackup, where that still passes for good although this restore found damaged what is stored.
    condemned: Manifest | None = None
    #: Whose request the EtcdCluster carries out now, where it is not this one's; empty: nobody's.
    holder: str = ""

    @property
    def id(self) -> str:
        """What the EtcdCluster knows this restore by."""
        return "bootstrap" if self.restore.spec.new_cluster else self.restore.request_id

    @property
    def cluster_name(self) -> str:
        """The name of the EtcdCluster, be it there or not."""
        spec = self.restore.spec
        return spec.new_cluster.name if spec.new_cluster else spec.cluster_ref.name if spec.cluster_ref else ""

    @property
    def made_cluster(self) -> bool:
        """Whether the EtcdCluster is there, and was made by this very restore."""
        return self.cluster is not None and self.cluster.metadata.annotations.get(MADE_BY) == self.restore.request_id

    @property
    def request(self) -> RestoreRequest | None:
        """What the EtcdCluster is asked for, by this restore."""
        found = request_on(self.cluster)
        return found if found and found.id == self.id else None

    @property
    def progress(self) -> RestoreProgress | None:
        """How far the EtcdCluster is with this restore; `None` while it has not begun."""
        found = self.cluster.status.restore if self.cluster else None
        return found if found and found.id == self.id else None

    @property
    def damage(self) -> str:
        """What is wrong with the backup as it is stored, where the restore failed for that; else empty.

        A store that is away or slow is waited for, and never ends a restore.
        """
        told = self.progress
        if told is None or told.state != "Failed" or not isinstance(self.source, RestoreSource):
            return ""
        return told.message.partition(";")[0] if told.message.startswith(damaged(self.source.location.name)) else ""

    @property
    def snapshot_name(self) -> str:
        """The safety snapshot's name: another one for each restore and each etcd, as another restore may come first."""
        etcd = self.cluster.status.cluster_id if self.cluster else ""
        digest = hashlib.sha256(f"{self.restore.metadata.uid}/{etcd}".encode()).hexdigest()[:5]
        return f"{self.restore.metadata.name}-before-{digest}"


def snapshot_of(backup: EtcdBackup) -> Snapshot:
    """How far an EtcdBackup is that is made before a restore."""
    name = backup.metadata.name
    match backup.status.state:
        case "Complete":
            return Snapshot(name=name, state="Good", message="")
        case "Failed":
            return Snapshot(name=name, state="Failed", message=failure_of(backup))
        case _:
            return Snapshot(name=name, state="Running", message=backup.status.summary or "begins", idle=_idle(backup))


def _idle(backup: EtcdBackup) -> tuple[datetime, str] | None:
    told = next((each for each in backup.status.conditions if each.type == "Complete"), None)
    if told is None or not (backup.status.state == "Waiting" or told.reason in ("Starting", "TryingAgain")):
        return None
    if backup.status.summary == told.reason:
        return None  # it names no cause: its pod may be saving, and only cannot be asked how far it is
    return told.last_transition_time, told.message


def nothing_good_yet(schedule: str) -> Obstacle:
    """A schedule has made no good backup."""
    message = f"EtcdBackupSchedule {schedule} has no good backup yet; the restore begins with the first"
    return Obstacle(reason="NoBackupYet", summary=f"Waiting for a backup of {schedule}", message=message, waits=True)


def is_over(restore: EtcdRestore) -> bool:
    """Whether its status tells the last that will ever come of it, whatever happens to its EtcdCluster later."""
    if restore.status.state not in RESTORE_OVER:
        return False
    if any(condition.reason == ROLLBACK_SKIPPED for condition in restore.status.conditions):
        return True
    generation = restore.metadata.generation
    refused = any(
        each.reason == CANNOT_ROLL_BACK and each.observed_generation == generation for each in restore.status.conditions
    )
    return not restore.spec.rollback or restore.status.state == "RolledBack" or refused


def is_marked_finished(restore: EtcdRestore) -> bool:
    """Return whether the object's annotation records its own request as finished. A renamed copy is a new request."""
    return restore.metadata.annotations.get(FINISHED_REQUEST) == restore.request_id


def request_on(cluster: EtcdCluster | None) -> RestoreRequest | None:
    """What an EtcdCluster is asked for; `None` as well for what nobody can read."""
    return RestoreRequest.on(cluster.metadata.annotations) if cluster else None


def others_of(cluster: EtcdCluster, mine: str) -> tuple[str, ...]:
    """The IDs of other restores that an EtcdCluster is asked for, or at work on."""
    asked, told = request_on(cluster), cluster.status.restore
    # Members that were switched already are nobody's to wait for once nobody asks: without a quorum they never end.
    at_work = told is not None and told.state in ("Stopping", "RollingBack") and told.cluster_id is None
    found = (asked.id if asked else "", told.id if told and at_work else "")
    return tuple(each for each in dict.fromkeys(found) if each and each != mine)


def holder(cluster: EtcdCluster, others: tuple[str, ...], names: Mapping[str, str]) -> str:
    """Whose turn it is, in words; names: of the EtcdRestores that there are, by request ID. Empty where it is nobody's.

    An EtcdRestore takes its request away once it has told what became of it: before that, a later one would make it
    forget. What nobody will take away counts until it is carried out.
    """
    asked, told = request_on(cluster), cluster.status.restore
    for other in others:
        if other in names:
            return f"EtcdRestore {names[other]}"
        over = ("RolledBack", "Failed") if asked and asked.rollback else RESTORE_OVER
        if not (told and told.id == other and told.state in over):
            return f"request {other}"
    return ""
