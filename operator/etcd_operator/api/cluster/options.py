"""EtcdCluster `spec.options`: etcd configuration."""

from typing import Annotated, Any, ClassVar, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema

from etcd_operator.api.base import ApiModel, Rule
from etcd_operator.api.cel import at_least, is_duration, when_durations
from etcd_operator.api.cluster.owned_options import extra_schema
from etcd_operator.api.units import QUANTITY_SCHEMA, Duration, Quantity


class AutoCompaction(ApiModel):
    """Automatic compaction of the key history by etcd."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            f"self.mode != 'Periodic' || ({is_duration('string(self.retention)')}"
            " && duration(string(self.retention)) > duration('0s'))",
            "retention must be a duration such as 1h where mode is Periodic; to switch compaction off, leave"
            " autoCompaction out",
        ),
        Rule(
            "self.mode != 'Revision' || string(self.retention).matches('^[1-9][0-9]{0,17}$')",
            "retention must be a number of revisions such as 1000 where mode is Revision; to switch compaction off,"
            " leave autoCompaction out",
        ),
    )

    mode: Literal["Periodic", "Revision"] = "Periodic"
    """Compaction mode. Periodic retains history for a period of time. Revision retains a number of revisions."""
    retention: Annotated[str, BeforeValidator(str), WithJsonSchema(QUANTITY_SCHEMA)]
    """How much history to keep: a duration such as 1h with Periodic, a number such as 1000 with Revision."""


class EtcdOptions(ApiModel):
    """etcd configuration. The defaults suit a kube-apiserver, with all members in one region."""

    rules: ClassVar[tuple[Rule, ...]] = (
        when_durations(
            "self.heartbeatInterval",
            "self.electionTimeout",
            rule="duration(self.electionTimeout) >= " + " + ".join(["duration(self.heartbeatInterval)"] * 5),
            message="electionTimeout must be at least five times heartbeatInterval: etcd does not start otherwise,"
            " as one late heartbeat would cost the leader its place",
        ),
    )

    quota_backend_bytes: Annotated[
        Quantity,
        Rule(at_least("1Mi"), "must be a quantity of at least 1Mi, such as 2Gi"),
    ] = Quantity("2Gi")
    """Database size at which etcd rejects writes until space is freed.

    Keep it well below spec.storage.size, and below 8Gi, the maximum that etcd recommends.
    """
    heartbeat_interval: Annotated[
        Duration,
        Rule(
            f"{is_duration('self')} && duration(self) >= duration('10ms')",
            "must be a duration of at least 10ms in whole numbers, such as 100ms",
        ),
    ] = Duration("100ms")
    """Interval between leader heartbeats. Set it to about the longest round-trip time between members."""
    election_timeout: Annotated[
        Duration,
        Rule(
            f"{is_duration('self')} && duration(self) <= duration('50s')",
            "must be a duration in whole numbers of at most 50s, which is etcd's own limit, such as 1s or 1500ms",
        ),
    ] = Duration("1s")
    """How long a follower waits for a heartbeat before starting an election. At least five times heartbeatInterval.

    A shorter timeout replaces a failed leader sooner, but a slow disk or network can then cause needless elections.
    """
    snapshot_count: Annotated[int, Field(ge=1, le=10_000_000)] = 10000
    """Number of writes after which etcd takes a snapshot and truncates its log. Higher values use more memory."""
    auto_compaction: AutoCompaction | None = None
    """Automatic compaction of the key history. Omit it for kube-apiserver, which performs its own compaction."""
    extra: Annotated[dict[str, Any], WithJsonSchema(extra_schema())] = Field(default_factory=dict)
    """Additional settings, using the keys of the etcd configuration file for spec.version.

        extra:
          max-request-bytes: 3145728
          log-level: debug

    Keys that the operator manages are rejected, and the error explains what to use instead. Keys unknown to the etcd
    version are not applied, and the Progressing condition reports them. A value can have at most 2048 characters.
    """
