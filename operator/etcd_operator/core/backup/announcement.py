"""The empty file that tells a store about a restore or rollback before it can change any data.

Until the next backup, the store may have no other trace of it, and a rebuild would return the replaced data.
The name has all facts, so a file that a lifecycle rule has archived remains usable.
A restore from `spec.bootstrap.from` is announced afterward, by each schedule of the cluster.
"""

import hashlib
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Self

#: The `cluster_id` of a bootstrap, which cannot know the data of an earlier EtcdCluster with its name.
UNKNOWN_CLUSTER_ID = "0"
#: A switch that begins just before the expiry takes some time, and clocks differ.
_SWITCH_TOLERANCE = timedelta(minutes=5)
#: A file name on a volume has at most 255 bytes. The backups that the operator takes have shorter names than this.
_SOURCE = r"[a-z0-9.-]{0,80}"
_NAME = re.compile(
    r"(?P<operation>restore|rollback)_(?P<request>[a-z0-9.-]{1,63})_(?P<cluster>[0-9a-f]{16})"
    r"_(?P<cluster_id>[0-9a-f]{1,16})_(?P<requested>\d{1,11})_(?P<expires>\d{1,11})"
    rf"_(?P<source>{_SOURCE})_(?P<revision>\d{{1,19}})\.announcement",
    re.ASCII,
)


def cluster_digest(cluster_key: str) -> str:
    """Shorten the "NAMESPACE/NAME" of an EtcdCluster for a file name."""
    return hashlib.sha256(cluster_key.encode()).hexdigest()[:16]


@dataclass(frozen=True, kw_only=True, slots=True)
class Announcement:
    """A restore or rollback that was about to replace the data of an EtcdCluster.

    Attributes:
        request: See `EtcdRestore.request_id`.
        cluster: See `cluster_digest`.
        cluster_id: The etcd cluster ID of the data that it replaces, or `UNKNOWN_CLUSTER_ID`.
        expires_at: No switch of the members begins after this time.
        source: For a restore, the backup that it starts from, or "" if that is not in this store. For a rollback, the
            etcd cluster ID of the data that it returns to.
        revision: The revision that it restores, or 0 for that of the source.
    """

    request: str
    cluster: str
    cluster_id: str
    requested_at: datetime
    expires_at: datetime
    is_rollback: bool = False
    source: str = ""
    revision: int = 0

    @property
    def operation(self) -> str:
        return "rollback" if self.is_rollback else "restore"

    def may_switch_after(self, time: datetime) -> bool:
        return time <= self.expires_at + _SWITCH_TOLERANCE

    @property
    def name(self) -> str:
        source = self.source if re.fullmatch(_SOURCE, self.source) else ""
        times = f"{int(self.requested_at.timestamp())}_{int(self.expires_at.timestamp())}"
        subject = f"{self.operation}_{self.request}_{self.cluster}_{self.cluster_id}"
        return f"{subject}_{times}_{source}_{self.revision}.announcement"

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return None if the file is not an announcement."""
        if (match := _NAME.fullmatch(name)) is None:
            return None
        return cls(
            request=match["request"],
            cluster=match["cluster"],
            cluster_id=match["cluster_id"],
            requested_at=datetime.fromtimestamp(int(match["requested"]), UTC),
            expires_at=datetime.fromtimestamp(int(match["expires"]), UTC),
            is_rollback=match["operation"] == "rollback",
            source=match["source"],
            revision=int(match["revision"]),
        )
