"""Derives the `ClusterState` from an `Observation`, once per observation, for use by both `operations` and `status`."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Self

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.secrets import tls_sides
from etcd_operator.controllers.cluster.resources.stateful_set import startup_timeout
from etcd_operator.controllers.cluster.state.applied.access import compaction_problems
from etcd_operator.controllers.cluster.state.applied.cluster import compute_applied_cluster
from etcd_operator.controllers.cluster.state.applied.downgrade import downgrade_problem
from etcd_operator.controllers.cluster.state.applied.quota import quota_problems
from etcd_operator.controllers.cluster.state.applied.rendering import (
    find_spec_problems,
    pending_spec_paths,
    target_spec,
)
from etcd_operator.controllers.cluster.state.applied.upgrade import (
    adoption_problem,
    must_finish_upgrade,
    newest_assigned_spec,
    upgrade_problem,
    version_mismatch,
)
from etcd_operator.controllers.cluster.state.ca import Phase, StoredCA
from etcd_operator.controllers.cluster.state.members import Membership, MemberState, evaluate_membership
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.preflight import (
    PreflightProblem,
    Scope,
    find_preflight_problem,
    limit_scale_up,
)
from etcd_operator.controllers.cluster.state.provided_ca import provided_ca_problems
from etcd_operator.controllers.cluster.state.records.cluster import (
    BootstrapProof,
    find_bootstrap_proof,
    find_cluster_record,
)
from etcd_operator.controllers.cluster.state.trust import signing_ca
from etcd_operator.core.kube.pod_setup import setup_time
from etcd_operator.core.problem import Problem


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterState:
    """An observation and the state that is derived from it.

    Attributes:
        problems: Messages that explain why the user's spec is invalid.
        version_problem: Why `spec.version` cannot follow the running version, or `None`.
        version_mismatch: Describes a member whose image has another version than `spec.version`, or is `None`.
        pending: The fields in which the user's spec differs from the applied spec, which is the one that the members
            run.
        initialized: The ConfigMap or the StatefulSet has a `ClusterRecord`. Bootstrap may still be in progress.
        rotating_ca: The CA that is being rotated, if any.
        preflight_problem: The most severe problem that `preflight` found, if any.
        activity: By the name of each operation, the function that returns whether it is in progress.
    """

    observed: Observation
    proof: BootstrapProof
    applied: AppliedCluster
    membership: Membership
    problems: tuple[str, ...]
    version_problem: Problem | None
    version_mismatch: str | None
    pending: tuple[str, ...]
    initialized: bool
    rotating_ca: StoredCA | None
    preflight_problem: PreflightProblem | None
    activity: Mapping[str, Callable[["ClusterState"], bool]]

    def is_active(self, operation: str) -> bool:
        """Whether the operation with this name is in progress. See `operations.gates`."""
        return self.activity[operation](self)

    def is_blocked(self, scope: Scope) -> bool:
        """Whether a preflight problem has this scope or a more severe one."""
        return self.preflight_problem is not None and self.preflight_problem.scope >= scope

    def extra_start_time(self, *members: MemberState) -> timedelta:
        """Return the time to add to a limit for the start of these members, for their pods' setup and for loading."""
        is_loading = any(member.is_loading or self.membership.is_catching_up(member) for member in members)
        loading = startup_timeout(self.applied.spec) if is_loading else timedelta()
        setups = (setup_time(member.active_pod, self.observed.at) for member in members if member.active_pod)
        return loading + max(setups, default=timedelta())

    @classmethod
    def of(cls, observed: Observation, activity: Mapping[str, Callable[["ClusterState"], bool]]) -> Self:
        evidence = find_bootstrap_proof(observed)
        applied = compute_applied_cluster(observed, evidence)
        preflight_problem = find_preflight_problem(observed, applied)
        observed = limit_scale_up(observed, applied)
        spec = observed.cluster.spec
        initialized = find_cluster_record(observed) is not None
        adoption = None if initialized else adoption_problem(spec, applied.spec)
        return cls(
            observed=observed,
            proof=evidence,
            applied=applied,
            membership=evaluate_membership(observed, applied),
            problems=(
                *find_spec_problems(spec),
                *compaction_problems(observed),
                *quota_problems(observed, applied.spec),
                *([adoption] if adoption else []),
                *(_template_problems(observed) if evidence.cluster_id else provided_ca_problems(observed)),
            ),
            version_problem=_version_problem(observed, applied),
            version_mismatch=version_mismatch(observed, applied),
            pending=pending_spec_paths(_requested_spec(observed, applied), applied.spec),
            initialized=initialized,
            rotating_ca=_find_rotating_ca(observed, applied),
            preflight_problem=preflight_problem,
            activity=activity,
        )


def _version_problem(observed: Observation, applied: AppliedCluster) -> Problem | None:
    requested = observed.cluster.spec
    if not applied.bootstrapped:
        return None  # The bootstrap starts over with the new version.
    running = newest_assigned_spec(applied) if must_finish_upgrade(observed, applied, requested) else applied.spec
    if message := downgrade_problem(running.version, requested):
        return Problem(reason=Reason.DOWNGRADE_REJECTED, message=message)
    if not applied.target_hash and (message := upgrade_problem(observed, running, requested)):
        return Problem(reason=Reason.UPGRADE_REJECTED, message=message)
    return None


def _template_problems(observed: Observation) -> list[str]:
    return [f"The API server rejects the member pods: {refusal}" for refusal in observed.template_rejections.values()]


def _requested_spec(observed: Observation, applied: AppliedCluster) -> EtcdClusterSpec:
    """Return the user's spec. After bootstrap, ignore the volume size and class, which change without a restart."""
    return target_spec(observed.cluster.spec, applied.spec) if applied.bootstrapped else observed.cluster.spec


def _find_rotating_ca(observed: Observation, applied: AppliedCluster) -> StoredCA | None:
    cas = (signing_ca(observed, applied, side) for side in tls_sides(applied))
    return next((ca for ca in cas if ca and ca.phase is not Phase.IDLE), None)
