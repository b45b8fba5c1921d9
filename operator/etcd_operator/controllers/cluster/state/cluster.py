"""The observation with everything that follows from it, worked out once for `plan` and `status` alike.

Pure.
"""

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

#: Reasons of the condition Available that are told before clients were ever let in.
BEFORE_ACCESS = {"Bootstrapping", "Publishing", "Starting", "InvalidSpec", COPIED_DATA, NAME_TAKEN, RECORD_UNREADABLE}


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterState:
    """One observation and what it amounts to.

    `problems` and `pending` speak of the user's spec: sentences that say what is wrong with it, and the fields in
    which it differs from what the members run. `refused` says why its version cannot follow the one that runs.
    `founded` tells whether objects record what that is, `published` whether the status that stands says that clients
    were let in. `rotating` is the authority that is being replaced.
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
        proven = proof(observed)
        desired = blueprint(observed, proven)
        blocker = find_blocker(observed, desired)
        observed = limit_scale_up(observed, desired)
        plan, spec = with_upcoming(observed, desired), observed.cluster.spec
        return cls(
            observed=observed,
            proof=proven,
            desired=plan,
            membership=membership(observed, plan),
            problems=(
                *problems(spec),
                *(_refused_pods(observed) if proven.cluster_id else provided_problems(observed)),
            ),
            refused=no_way_back(observed, plan, spec)
            if plan.target_revision
            else upgrade_problem(observed, plan.spec, spec),
            pending=pending(_awaited(observed, plan), plan.spec),
            initialized=foundation(observed) is not None,
            published=_was_published(observed),
            rotating=_rotating(observed, plan),
            blocker=blocker,
        )


def _refused_pods(observed: Observation) -> list[str]:
    return [f"the API server refuses such pods: {refusal}" for refusal in observed.refused_pods.values()]


def _awaited(observed: Observation, desired: DesiredCluster) -> EtcdClusterSpec:
    """The user's spec, of a founded cluster as far as members restart for it: volumes grow without that."""
    return target_spec(observed.cluster.spec, desired.spec) if desired.bootstrapped else observed.cluster.spec


def _was_published(observed: Observation) -> bool:
    standing = observed.cluster.status.conditions if observed.cluster.status else ()
    return any(each.type == "Available" and each.reason not in BEFORE_ACCESS for each in standing)


def _rotating(observed: Observation, desired: DesiredCluster) -> HeldAuthority | None:
    found = (authority(observed, desired, side) for side in wanted_authorities(desired))
    return next((each for each in found if each and each.phase is not Phase.REST), None)
