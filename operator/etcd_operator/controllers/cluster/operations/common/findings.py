"""The results of the planning rules that the EtcdCluster's status reports. `operations.findings` computes them."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from etcd_operator.api.cluster.defragmentation import DefragmentationStatus
from etcd_operator.api.cluster.recovery import QuorumLost
from etcd_operator.api.cluster.restore import RestoreProgress
from etcd_operator.api.cluster.status import ClientCARotation
from etcd_operator.core.problem import Problem


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberFindings:
    """What the status reports about one member's restart, defragmentation and time spent unhealthy.

    `healing` describes what the operator will do about an unhealthy member, and when.
    """

    is_restarting: bool
    slow_defragmentation: str | None
    unhealthy_since: datetime | None
    unhealthy_until: datetime | None
    healing: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Findings:
    """What the rule modules conclude from one `ClusterState`. A message is `None` if it does not apply."""

    members: Mapping[str, MemberFindings]

    # Operations in progress.
    membership_change: str | None
    rolling_restart: str | None
    restart_cause: str | None
    downgrade_preparation: str | None
    ca_rotation: str | None
    client_ca_rotation: ClientCARotation | None
    expansion: str | None
    defragmentation: DefragmentationStatus

    # Problems and warnings.
    expansion_problem: str | None
    cleanup_problem: str | None
    reverted_rollout: Problem | None
    corruption_alarm: str | None
    nospace_alarm: str | None
    quota_warning: str | None
    stalled_rotation: str | None
    expiry_warning: str | None
    certificate_request_problem: str | None
    members_await_issuer: bool
    lost_ca_secrets: tuple[str, ...]
    data_at_risk: str | None
    memory_data_loss: str | None
    is_all_data_lost: bool

    # Hibernation. `hibernation` has the reason and message that describe the current hibernation state.
    hibernation: Problem | None
    hibernation_blocker: Problem | None
    hibernation_problem: Problem | None

    # Quorum loss and recovery. `new_quorum_loss` replaces `quorum_loss` if the Available condition reports a loss.
    quorum_loss: QuorumLost | None
    new_quorum_loss: QuorumLost | None
    quorum_loss_advice: str | None
    active_recovery: str | None
    recovery_rejection: str | None
    ignored_force_from: str | None

    # Restore.
    restore: RestoreProgress | None
    restore_history: tuple[str, ...] | None
    restore_rejection: str | None
    unexpected_data: str | None
    is_in_cutover: bool
    cutover_delay: str | None
    claims_lack_new_cluster_id: bool
