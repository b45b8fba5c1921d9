"""Steps that several phases of a migration share: managing the helper pods and the ApiServerBinding.

A migration of a kubeadm cluster creates a binding and controls it through an annotation, the instructions. The binding
runs an agent on each control plane node, which points the API server to the target after the data was copied.
"""

from collections.abc import Iterable
from dataclasses import replace

from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS, ApiServerBinding, ApiServerBindingSpec, BindingMigration
from etcd_operator.controllers.migration.plan.steps import delete_object, delete_resource, patch_resource
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import ErrorCode, Failed
from etcd_operator.core.helper.status import describe_start_problem, has_finished, helper_status
from etcd_operator.core.kube.compare import digest, with_hash
from etcd_operator.core.kube.names import DIGEST
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.migration.protocol import CheckReason, MigrationTask
from etcd_operator.core.migration.reasons import MigrationReason
from etcd_operator.core.problem import Problem, sentences
from etcd_operator.core.steps import ApplyPolicy, Create, Step


def pod_name(observed: Observation, purpose: Purpose) -> str:
    """Return the name for a new pod.

    The suffix is random, so that a pod that is stuck on a failed node does not block the name of its replacement.
    """
    # The copy pod has a fixed name instead. A repeated request must not start a second one, because both would write
    # the same file.
    suffix = observed.attempt.id if purpose is Purpose.MIGRATION_COPY else observed.fresh_id
    return f"{observed.migration.metadata.name}-{purpose.removeprefix('migration-')}-{suffix}"


def start_pod(
    observed: Observation, task: MigrationTask, task_id: str, *, credentials_secret: str = "", node: str = ""
) -> tuple[Step, ...]:
    """Create the pod for a task, after the NetworkPolicy that it may need.

    See `Builder` for `credentials_secret`. If `node` is "", the scheduler chooses.
    """
    builder = replace(observed.builder, credentials_secret=credentials_secret)
    create = Create(manifest=builder.pod(pod_name(observed, Purpose(task.subcommand)), task, task_id, node))
    # The unreadable object may be the target, whose spec defines the policy. The existing policy is then kept.
    policy = None if observed.unreadable else builder.policy(observed.operator_namespace)
    if policy is None or (observed.policy and observed.policy.annotations.get(DIGEST) == digest(policy)):
        return (create,)
    return (ApplyPolicy(manifest=with_hash(policy)), create)


def active_pods(observed: Observation, purpose: Purpose, task_id: str) -> list[Pod]:
    """Return the pods of one task that are not terminating, from the oldest to the newest."""
    return [pod for pod in observed.pods_for(purpose, task_id) if not pod.is_terminating]


def delete_pods(observed: Observation, *, keep: Iterable[Pod] = ()) -> tuple[Step, ...]:
    """Delete all helper pods except those to keep."""
    kept_uids = {pod.uid for pod in keep}
    return tuple(step for pod in observed.pods if pod.uid not in kept_uids for step in delete_object("Pod", pod))


def failure_of(pod: Pod) -> Failed | None:
    """Return the error of a pod that has ended without completing its task."""
    status = helper_status(pod)
    return status if isinstance(status, Failed) and has_finished(pod) else None


def cancellation_reason(failure: Failed, default: str) -> str:
    """Return the reason for the cancellation that a pod's error causes."""
    if failure.code == ErrorCode.FENCE_LIFTED:
        return MigrationReason.FENCE_LIFTED
    return CheckReason.SOURCE_ALARM if failure.code == ErrorCode.SOURCE_ALARM else default


def find_start_problem(observed: Observation, pod: Pod) -> Problem | None:
    """Return why an unfinished pod does not start."""
    if has_finished(pod):
        return None
    cause = describe_start_problem(pod, observed.pod_warnings, observed.at)
    if not cause:
        return None
    hint = f"To change the pod, set spec.helpers in EtcdCluster {observed.cluster_name}."
    return Problem(reason=MigrationReason.POD_PENDING, message=sentences(f"Pod {pod.name} is waiting", cause, hint))


def standby_instructions(observed: Observation, source_cluster_id: str) -> BindingMigration:
    """Return the instructions that make the binding start the node agents and keep them waiting for the cutover.

    `probe` keeps its current value, because a change would ask every agent to confirm again that it is ready.
    """
    current = observed.binding.migration if observed.binding else None
    return BindingMigration(
        name=observed.migration.metadata.name,
        stage="Standby",
        fence_id=observed.attempt.fence_id,
        source_cluster_id=source_cluster_id,
        probe=current.probe if current else 0,
    )


def instruct_binding(observed: Observation, instructions: BindingMigration) -> tuple[Step, ...]:
    """Return the steps that create or patch the binding so that it has these instructions.

    If any step is returned, the binding's status does not reflect the instructions yet.
    """
    binding = observed.binding
    if binding is None:
        return (Create(manifest=observed.builder.binding(instructions)),)
    if binding.migration == instructions or binding.metadata.deletion_timestamp:
        return ()
    return (patch_instructions(binding, instructions),)


def patch_instructions(binding: ApiServerBinding, instructions: BindingMigration | None) -> Step:
    """Return the step that sets the binding's instructions, or removes them."""
    annotations = {MIGRATION_INSTRUCTIONS: instructions.to_annotation() if instructions else None}
    return patch_resource(binding, {"metadata": {"annotations": annotations}})


def is_binding_outdated(observed: Observation) -> bool:
    """Whether `spec.kubeadm` has changed since the binding was created. Most of a binding's fields are immutable."""
    binding = observed.binding
    if binding is None or binding.migration is None:
        return False
    if observed.migration.spec.kubeadm is None:
        return True
    desired = observed.builder.binding(binding.migration)
    return ApiServerBindingSpec.model_validate(desired["spec"]) != binding.spec


def delete_binding(observed: Observation) -> tuple[Step, ...]:
    """Delete the binding, unless its instructions were removed. Running API servers then depend on it."""
    binding = observed.binding
    return delete_resource(binding.kind, binding.metadata) if binding and binding.migration else ()
