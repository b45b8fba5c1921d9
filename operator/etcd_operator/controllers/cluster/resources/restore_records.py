"""What the objects record of restores: the one that is prepared, and the last one that the members were switched to.

Pure. Both stand on ConfigMap and StatefulSet, so that the operator may die between any two writes.
"""

from dataclasses import dataclass
from typing import Literal

from etcd_operator.core.backup.restore_history import request_key
from etcd_operator.core.backup.revision_bump import MIN_GAP_REVISIONS

#: The name of the request that `spec.bootstrap.from` is.
BOOTSTRAP = "bootstrap"


@dataclass(frozen=True, kw_only=True, slots=True)
class Restore:
    """A restore that can still be withdrawn: nobody serves anything of it yet.

    Filling: on the volume of each of `members` a pod makes the directory `incarnation`, with the data of the restored
    etcd that they will be. Stopping: all are filled, and every pod that could run an old member has to go; `filled` has
    the claims, by UID, in the order of `members`. Failed: it cannot be done, for the reason `problem`.

    `wish` is a digest of the request. `raised` is by how much the revision is raised, `highest` the highest that the
    etcd of now is known to have had. A rollback takes its data from the directory `source` of its only member, and has
    none while the logs of all `members` are compared; directories that it could not read are `spoiled`, and `problem`
    says what may be missing for want of them. `kept` is told by `Restored`, and `spoiled` is written alike.

    `revision`, `latest` and `keys` are the backup's, as its manifest has them; 0 and `None` for a rollback. `misfit`:
    it failed as that backup is not the one that is meant, or not for this version, and would fail again.
    """

    id: str
    wish: str
    state: Literal["Filling", "Stopping", "Failed"]
    since: str
    rollback: bool = False
    incarnation: str = ""
    members: tuple[str, ...] = ()
    raised: int = 0
    #: The revision of the source data from which `raised` was computed. 0 if it was unknown.
    assumed_revision: int = 0
    source: str = ""
    spoiled: tuple[str, ...] = ()
    filled: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()
    highest: int = 0
    revision: int = 0
    latest: int = 0
    keys: int | None = None
    problem: str = ""
    misfit: bool = False

    @property
    def max_source_revision(self) -> int:
        """The highest backup revision that `raised` suits. Without a limit, each restore would double the revision."""
        return self.assumed_revision + MIN_GAP_REVISIONS

    @property
    def key(self) -> str:
        return request_key(self.id, rollback=self.rollback)


@dataclass(frozen=True, kw_only=True, slots=True)
class Restored:
    """The last restore that the members were switched to.

    Switched: the files are those of the restored etcd, and nobody runs before volumes and status say the same.
    Starting: the members run; Done once they proved to have what they should. Failed: they have not (`problem`). Of a
    rollback that is not Failed, `problem` tells whose data could not be read.

    `former` is the cluster ID of before, empty for an etcd that began so, `version` what it ran, and `revision_before`
    one that it had reached. `kept` tells where its data is, as `member/directory`, the most advanced first once a
    rollback has compared them.

    The restored etcd begins at a revision from `revision` to `latest`, and has `keys` keys but for changes between.
    """

    id: str
    state: Literal["Switched", "Starting", "Done", "Failed"]
    since: str
    rollback: bool = False
    former: str = ""
    version: str = ""
    revision_before: int = 0
    kept: tuple[str, ...] = ()
    revision: int = 0
    latest: int = 0
    keys: int | None = None
    problem: str = ""
