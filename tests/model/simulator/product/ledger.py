"""What clients were told and what the user asked for. The promises compare the world with this record.

Nothing here comes from the operator, so a wrong status cannot hide a fault.
"""

from collections import defaultdict
from collections.abc import Set
from dataclasses import dataclass, field
from datetime import datetime


@dataclass(kw_only=True)
class RestoreIntent:
    """The situation in which the user last requested a restore.

    Attributes:
        cluster_uid: The EtcdCluster at that time, or "" if there was none.
        keys: The acknowledged keys of the cluster at that time.
        needs_safety_snapshot: The user wanted a safety snapshot, and the cluster still accepted writes when the
            operator first saw the request. None until then.
        has_run: The members have switched to the requested data.
    """

    requested_at: datetime
    cluster_uid: str
    keys: frozenset[str]
    needs_safety_snapshot: bool | None = None
    has_run: bool = False


@dataclass
class Ledger:
    """The acknowledged keys that must stay reachable, and the losses that the user has consented to."""

    #: When each key was acknowledged. Every write has a new key.
    acknowledged_at: dict[str, datetime] = field(default_factory=dict)
    #: All keys that an EtcdCluster with this name ever acknowledged.
    written_to: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    #: The keys that a client has deleted.
    wiped_keys: set[str] = field(default_factory=set)
    #: When a rollback of the volumes has lost a key.
    rolled_back_at: dict[str, datetime] = field(default_factory=dict)
    #: By the serial of a backup, those keys that it or a replay from it returns, if the product could see their loss.
    rolled_back_in: defaultdict[int, set[str]] = field(default_factory=lambda: defaultdict(set))
    #: The keys that were acknowledged, by etcd cluster ID.
    written_in: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    #: The keys that an EtcdCluster with this name must serve, and those that a tenant's API server must see.
    of_cluster: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    of_tenant: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    #: By request ID.
    restores: dict[str, RestoreIntent] = field(default_factory=dict)
    #: By the UID of an EtcdKeyRestore, when the user confirmed its preview, and the cluster's keys at that time.
    key_restores: dict[str, tuple[datetime, frozenset[str]]] = field(default_factory=dict)
    #: The clusters whose `spec.bootstrap.from` the user has chosen since a cluster of that name last had a leader.
    chosen_backups: set[str] = field(default_factory=set)
    #: The clusters whose recovery the user requested during the present loss of quorum.
    recoveries: set[str] = field(default_factory=set)
    #: The clusters whose volumes may be deleted, because the user deleted them and their last policy is Delete.
    deletable_volumes: set[str] = field(default_factory=set)
    #: The backups whose stored data the user asked to delete.
    deletable_backups: set[str] = field(default_factory=set)
    #: The keys that a backup must contain, by the UID of an EtcdBackup that asks for a new snapshot.
    backup_requests: dict[str, frozenset[str]] = field(default_factory=dict)
    #: The backups whose successors the user accepted, although they have fewer or unrelated keys.
    released_backups: set[int] = field(default_factory=set)
    #: By cluster, the lowest `keepLast` that its schedule ever had.
    fewest_backups: dict[str, int] = field(default_factory=dict)
    #: The tenants whose API server has used an EtcdCluster.
    bound_tenants: set[str] = field(default_factory=set)
    #: Those of `bound_tenants` whose last pod on the old etcd has stopped, which completes the first switch.
    switched_tenants: set[str] = field(default_factory=set)
    #: The tenants who give up what their API server wrote to its old etcd. The consent ends with a Git sync after the
    #: first switch.
    leaving_old_etcd: set[str] = field(default_factory=set)
    #: The UnmanagedEtcds for which the user has ever set `allowUndelete`.
    undelete_allowed: set[str] = field(default_factory=set)
    #: Whether the source's client has moved to a copy that accepts writes.
    has_migrated: bool = False

    def give_up(self, keys: Set[str]) -> None:
        """Record the user's consent to lose these keys."""
        lost = frozenset(keys)
        for acknowledged in (*self.of_cluster.values(), *self.of_tenant.values()):
            acknowledged -= lost
