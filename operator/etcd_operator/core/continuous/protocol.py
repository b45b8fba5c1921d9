"""The tasks that the operator gives to the recorder and to a replay, and the report that the recorder serves."""

from dataclasses import dataclass, field
from typing import Final

from etcd_operator.core.continuous.segments import Recording, Span
from etcd_operator.core.continuous.windows import Target

#: How often the recorder stores a segment while etcd is idle.
IDLE_SEGMENT_SECONDS: Final = 300
#: A report omits the oldest spans beyond this number.
MAX_REPORTED_SPANS: Final = 100


@dataclass(frozen=True, kw_only=True, slots=True)
class RecorderTask:
    """What to record.

    Attributes:
        address: `host:port` of the cluster's client Service.
        certificate: Directory with the client certificate, or "" without TLS.
        recipients: The age public keys to encrypt for. Empty for no encryption.
    """

    namespace: str
    schedule: str
    address: str
    certificate: str = ""
    recipients: tuple[str, ...] = ()
    interval_seconds: float


@dataclass(frozen=True, kw_only=True, slots=True)
class RecorderReport:
    """The state of a recorder.

    Attributes:
        recording: What is in the store, or None until the store has been listed.
        idle: The time since the last stored segment in which etcd had no writes. Its timeline is being recorded. None
            until the recorder has caught up with that timeline.
        lag_seconds: The age of the oldest write that may be missing from the store.
        problem: The error that keeps the recorder from etcd or from the store, or "".
    """

    recording: Recording | None = None
    idle: Span | None = None
    lag_seconds: float = 0.0
    problem: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayTask:
    """What to replay.

    Attributes:
        schedule: The schedule that recorded the segments, or "" for the only one in the store.
        cluster: "NAMESPACE/NAME" of the schedule's EtcdCluster, or "" for any. Schedules can share a name and a store.
        base: The backup to start from, or "" to choose it. Its name identifies the schedule.
        accepted: The schedule's backups that the user has accepted in place of all earlier ones.
        result: The name of the backup that the replay stores.
        result_id: The ID of that backup. A repeated replay finds its earlier result by this.
        etcd_version: That of the scratch etcd.
        expected: For a test, instead of `target` and `result`: the later base that the replay of `base` must equal.
    """

    schedule: str = ""
    cluster: str = ""
    base: str = ""
    accepted: tuple[str, ...] = ()
    target: Target = field(default_factory=Target)
    result: str = ""
    result_id: str = ""
    expected: str = ""
    etcd_version: str


@dataclass(frozen=True, kw_only=True, slots=True)
class PruneTask:
    """The segments to delete with a base: those of its timeline that end before `revision`."""

    schedule: str
    timeline: str
    revision: int
