"""Evaluates an observation once, for use by both `plan` and `status`."""

from dataclasses import dataclass
from typing import Self

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.secrets import wanted_authorities
from etcd_operator.controllers.cluster.state.ca import HeldAuthority, Phase
from etcd_operator.controllers.cluster.state.desired.cluster import blueprint
from etcd_operator.controllers.cluster.state.desired.next_member import with_upcoming
from etcd_operator.controllers.cluster.state.desired.revision import pending, problems, target_spec
from etcd_operator.controllers.cluster.state.desired.upgrade import no_way_back, upgrade_problem
from etcd_operator.controllers.cluster.state.members import Membership, membership
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.preflight import Blocker, Scope, find_blocker, limit_scale_up
from etcd_operator.controllers.cluster.state.provided_ca import provided_problems
from etcd_operator.controllers.cluster.state.records.cluster import Proof, foundation, proof
from etcd_operator.controllers.cluster.state.trust import authority
from etcd_operator.core.kube.names import COPIED_DATA, NAME_TAKEN, RECORD_UNREADABLE

#: Reasons of the Available condition that mean that clients have never had access.
BEFORE_ACCESS = {"Bootstrapping", "Publishing", "Starting", "InvalidSpec", COPIED_DATA, NAME_TAKEN, RECORD_UNREADABLE}


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterState:
    """An observation and the state that is derived from it.

    Attributes:
        problems: Messages that explain why the user's spec is invalid.
        version_problem: Why `spec.version` cannot follow the running version, or "".
        pending: The fields in which the user's spec differs from the applied spec.
        initialized: The ConfigMap or the StatefulSet has a `ClusterRecord`. Bootstrap may still be in progress.
        published: The current status shows that clients were given access.
        rotating_ca: The CA that is being rotated, if any.
    """

    observed: Observation
    proof: Proof
    desired: DesiredCluster
    membership: Membership
    problems: tuple[str, ...]
    refused: str
    pending: tuple[str, ...]
    initialized: bool
    published: bool
    rotating: HeldAuthority | None
    blocker: Blocker | None

    def is_blocked(self, scope: Scope) -> bool:
        """Whether a preflight problem has this scope or a more severe one."""
        return self.blocker is not None and self.blocker.scope >= scope

    @classmethod
    def of(cls, observed: Observation) -> Self:
        evidence = proof(observed)
        desired = blueprint(observed, evidence)
        blocker = find_blocker(observed, desired)
        observed = limit_scale_up(observed, desired)
        desired_with_next, spec = with_upcoming(observed, desired), observed.cluster.spec
        return cls(
            observed=observed,
            proof=evidence,
            desired=desired_with_next,
            membership=membership(observed, desired_with_next),
            problems=(
                *problems(spec),
                *(_refused_pods(observed) if evidence.cluster_id else provided_problems(observed)),
            ),
            refused=no_way_back(observed, desired_with_next, spec)
            if desired_with_next.target_revision
            else upgrade_problem(observed, desired_with_next.spec, spec),
            pending=pending(_awaited(observed, desired_with_next), desired_with_next.spec),
            initialized=foundation(observed) is not None,
            published=_was_published(observed),
            rotating=_rotating(observed, desired_with_next),
            blocker=blocker,
        )


def _refused_pods(observed: Observation) -> list[str]:
    return [f"the API server refuses such pods: {refusal}" for refusal in observed.refused_pods.values()]


def _awaited(observed: Observation, desired: DesiredCluster) -> EtcdClusterSpec:
    """Return the user's spec. After bootstrap, ignore the volume size, which changes without a restart."""
    return target_spec(observed.cluster.spec, desired.spec) if desired.bootstrapped else observed.cluster.spec


def _was_published(observed: Observation) -> bool:
    conditions = observed.cluster.status.conditions if observed.cluster.status else ()
    return any(condition.type == "Available" and condition.reason not in BEFORE_ACCESS for condition in conditions)


def _rotating(observed: Observation, desired: DesiredCluster) -> HeldAuthority | None:
    cas = (authority(observed, desired, side) for side in wanted_authorities(desired))
    return next((ca for ca in cas if ca and ca.phase is not Phase.REST), None)
