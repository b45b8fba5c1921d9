"""Runs the pod that verifies that the target equals the source, and the pod that keeps the leases alive.

The operator opens the target only with a recent proof. Until then, both clusters stay fenced.
"""

from dataclasses import dataclass
from datetime import timedelta

from etcd_operator.api.migration import Verification
from etcd_operator.controllers.migration.plan.helpers import (
    active_pods,
    cancellation_reason,
    delete_pods,
    failure_of,
    find_start_problem,
    start_pod,
)
from etcd_operator.controllers.migration.resources import source_connection, target_connection
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.helper.status import has_finished, helper_status
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.migration.protocol import LeasesTask, VerifyResult, VerifyTask, decode_result
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import Step

#: An older proof is not used, because the user may have disarmed the source's fence while the operator was down.
MAX_PROOF_AGE = timedelta(seconds=30)
#: After this many retryable failures, a cutover is canceled. In the phase Switching, the retries slow down instead.
MAX_VERIFY_FAILURES = 3
_SLOW_RETRY_DELAY = timedelta(seconds=15)


@dataclass(frozen=True, kw_only=True, slots=True)
class Comparison:
    """The state of the verification.

    Attributes:
        proof: A successful result that is at most `MAX_PROOF_AGE` old. `proof_pod` is the UID of its pod.
        failure: An error that a retry cannot fix. The cutover must be canceled.
        repeated_error: Set if the last `MAX_VERIFY_FAILURES` pods failed, although a retry could succeed.
        running_pod: The name of the pod that has not finished, or "".
        problem: Why that pod does not start.
    """

    steps: tuple[Step, ...] = ()
    proof: Verification | None = None
    proof_pod: str = ""
    failure: Problem | None = None
    repeated_error: Problem | None = None
    running_pod: str = ""
    problem: Problem | None = None


def compare(observed: Observation, *, needs_proof: bool) -> Comparison:
    """Keep the verification running, and delete the pods of earlier phases.

    Args:
        needs_proof: Whether to verify again if the last proof is too old. That is useless until the restore completes.
    """
    pods = active_pods(observed, Purpose.MIGRATION_VERIFY, observed.attempt.id)
    kept = pods[-MAX_VERIFY_FAILURES:]
    steps = (*_renew_leases(observed), *delete_pods(observed, keep=(*kept, *lease_pods(observed))))
    if failure := next(filter(None, map(_find_mismatch, pods)), None):
        return Comparison(failure=failure)
    if running := [pod for pod in kept if not has_finished(pod)]:
        return Comparison(steps=steps, running_pod=running[-1].name, problem=find_start_problem(observed, running[-1]))
    for pod in kept:
        if proof := _recent_proof(observed, pod):
            return Comparison(steps=steps, proof=proof, proof_pod=pod.uid)
    errors = list(filter(None, map(failure_of, kept)))
    problem = None
    if len(errors) == MAX_VERIFY_FAILURES:
        message = sentences(f"The verification failed {MAX_VERIFY_FAILURES} times", errors[-1].message)
        problem = Problem(reason=MigrationReason.VERIFICATION_FAILED, message=message)
    is_too_early = problem is not None and kept[-1].age(observed.at) < _SLOW_RETRY_DELAY
    has_old_proof = len(errors) < len(kept)
    if observed.member_urls and not is_too_early and (needs_proof or not has_old_proof):
        steps = (*start_pod(observed, _verify_task(observed), observed.attempt.id), *steps)
    return Comparison(steps=steps, repeated_error=problem)


def _result_of(pod: Pod) -> VerifyResult | None:
    status = helper_status(pod)
    return decode_result(VerifyResult, status.result) if isinstance(status, Succeeded) else None


def _find_mismatch(pod: Pod) -> Problem | None:
    """Return a failure that a retry cannot fix."""
    failure = failure_of(pod)
    if failure is None and has_finished(pod) and _result_of(pod) is None:
        return Problem(reason=MigrationReason.VERIFICATION_FAILED, message=f"Pod {pod.name} reported no result.")
    if failure is None or failure.retryable:
        return None
    return Problem(reason=cancellation_reason(failure, MigrationReason.VERIFICATION_FAILED), message=failure.message)


def _recent_proof(observed: Observation, pod: Pod) -> Verification | None:
    result = _result_of(pod)
    # The pod ended after this time. Its own timestamps are not used, because the node's clock may be wrong.
    ended_after = observed.unfinished_at.get(pod.uid, pod.created_at)
    if result is None or observed.at - ended_after > MAX_PROOF_AGE:
        return None
    return Verification(
        cluster_id=result.target_cluster_id,
        revision=result.revision,
        keys=result.keys,
        leases=result.leases,
        digest=result.digest,
        verified_at=ended_after,
    )


def _verify_task(observed: Observation) -> VerifyTask:
    attempt = observed.attempt
    assert attempt.target_cluster_id is not None
    assert attempt.fenced_revision is not None
    return VerifyTask(
        source=source_connection(observed.migration, observed.source.endpoints),
        source_cluster_id=observed.source.cluster_id,
        target=target_connection(observed.member_urls),
        empty_target_cluster_id=attempt.target_cluster_id,
        fence_id=observed.fence.member_id,
        revision=attempt.fenced_revision,
    )


def lease_pods(observed: Observation) -> list[Pod]:
    return active_pods(observed, Purpose.MIGRATION_LEASES, observed.attempt.id)


def _renew_leases(observed: Observation) -> tuple[Step, ...]:
    """Start the lease pod. An API server does not renew its leases, so a control plane needs none."""
    is_needed = observed.source.leases > 0 and observed.migration.spec.kubeadm is None
    if not is_needed or not observed.member_urls or lease_pods(observed):
        return ()
    verify = _verify_task(observed)
    task = LeasesTask(
        source=verify.source,
        source_cluster_id=verify.source_cluster_id,
        target=verify.target,
        empty_target_cluster_id=verify.empty_target_cluster_id,
        fence_id=verify.fence_id,
    )
    return start_pod(observed, task, observed.attempt.id)
