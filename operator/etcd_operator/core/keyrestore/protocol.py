"""The task that the operator gives to the pod of an EtcdKeyRestore.

The pod's result has one or two of these fields: `preview` and `result` as in the status, and `refusal`, which is a
message. A refusal is not an error, because the kubelet would restart the container, which could then write after all.
"""

from dataclasses import dataclass
from datetime import datetime

from etcd_operator.core.keyrestore.transactions import TransactionLimits
from etcd_operator.core.keyspace.selection import Selection


@dataclass(frozen=True, kw_only=True, slots=True)
class ConfirmedPreview:
    """The preview that the user has confirmed, and the time after which the writing must not start.

    `needs_lease` means that the preview found an active Lease, so nobody was asked to stop the controller manager.
    """

    id: str
    revision: int
    expires_at: datetime
    needs_lease: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyRestoreTask:
    """What to restore. The pod's environment names the backup.

    Attributes:
        uid: The EtcdKeyRestore's UID. The ID of the preview depends on it.
        address: `host:port` of the cluster's client Service.
        certificate, password: See `agent.common.credentials.read_endpoint`.
        lineage: The etcd cluster IDs that the cluster's data descends from.
        sha256: The expected digest of the snapshot, or "" if it is unknown.
        is_before_deletion: The recovery point is the revision just before the named objects' deletion began.
        known_prefixes: The key prefixes that the cluster has recorded for API servers.
        confirmed: None for a preview.
    """

    uid: str
    address: str
    certificate: str = ""
    password: str = ""
    cluster_id: str
    lineage: tuple[str, ...]
    sha256: str = ""
    selection: Selection
    is_before_deletion: bool = False
    replaces: bool = False
    known_prefixes: tuple[str, ...] = ()
    quota_bytes: int
    limits: TransactionLimits
    confirmed: ConfirmedPreview | None = None
