"""The tasks that the operator gives to the recorder and to a replay test, and the report that the recorder serves."""

from dataclasses import dataclass
from typing import Any, Final

from etcd_operator.core.store.segments import Recording, Span

#: How often the recorder stores a segment while etcd is idle.
IDLE_SEGMENT_SECONDS: Final = 300
#: A report omits the oldest spans beyond this number.
MAX_REPORTED_SPANS: Final = 100
#: The recorder's emptyDir, and how much of it the recorder uses. That lasts five hours at 100 KiB per second.
BUFFER_PATH: Final = "/buffer"
MAX_BUFFER_BYTES: Final = 2 * 2**30
#: The container's limit on ephemeral storage in bytes. Without a limit, it is the node's capacity or 0.
STORAGE_LIMIT_VARIABLE: Final = "EPHEMERAL_STORAGE_LIMIT"


@dataclass(frozen=True, kw_only=True, slots=True)
class RecorderTask:
    """The recorder's configuration.

    Attributes:
        tag_key: The HMAC key for the tags in segment names. It is tied to the volumes, and never in the store.
        cluster: The name of the EtcdCluster.
        address: `host:port` of the cluster's client Service.
        other_addresses: Those to try in turn after a failure, for a cluster without such a Service.
        cluster_id: The only etcd cluster ID to record, or "" to follow the cluster through its restores.
        is_managed: The etcd belongs to an EtcdCluster.
        certificate, password: See `agent.common.credentials.read_endpoint`.
        recipients: The age public keys to encrypt for. Empty for no encryption.
        history: The entries of the cluster's restore history that relate its etcd cluster IDs.
    """

    namespace: str
    schedule: str
    tag_key: str = ""
    cluster: str = ""
    address: str
    other_addresses: tuple[str, ...] = ()
    cluster_id: str = ""
    is_managed: bool = False
    certificate: str = ""
    password: str = ""
    recipients: tuple[str, ...] = ()
    interval_seconds: float
    history: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class Listing:
    """The backups that a recorder has found in the store. A field is None if the store has too many files.

    Attributes:
        age_seconds: The time since the listing began. Unlike a timestamp, it does not depend on the node's clock.
        present: See `core.store.presence`.
        catalog: See `core.store.summary`.
    """

    age_seconds: float = 0.0
    present: tuple[str, ...] | None = None
    catalog: dict[str, Any] | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class RecorderReport:
    """The state of a recorder.

    Attributes:
        recording: The revision ranges in the store, or None until the store has been listed.
        listing: None until the backups have been listed too.
        idle: The period without writes since the last stored segment, on the timeline that is being recorded. None
            until the recorder has caught up with that timeline.
        lag_seconds: The age of the oldest write that may be missing from the store.
        problem: The error that prevents the recorder from reaching etcd or the store, or "".
        diverged_timeline: The timeline whose last recorded revision etcd no longer has, or "".
        auth_version: See `clients.etcd.auth.AuthVersionReader`. None if it is unknown.
        has_packs: The recorder has stored a pack, so the store has loose segments that can be deleted.
    """

    recording: Recording | None = None
    listing: Listing | None = None
    idle: Span | None = None
    lag_seconds: float = 0.0
    problem: str = ""
    diverged_timeline: str = ""
    auth_version: str | None = None
    has_packs: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayTestTask:
    """A test that replays the segments between two base backups.

    Attributes:
        base: The backup to start from. Its name identifies the schedule.
        expected: The later backup, which the result must equal.
        etcd_version: The version of the temporary etcd that serves the result.
    """

    base: str
    expected: str
    etcd_version: str


@dataclass(frozen=True, kw_only=True, slots=True)
class PruneTask:
    """The segments to delete along with a base backup: all segments of `timeline` that end before `revision`."""

    schedule: str
    timeline: str
    revision: int
