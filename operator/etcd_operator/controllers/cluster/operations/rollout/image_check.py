"""Pulls and runs a new etcd image before the only member stops for it. With more members, the first one is the test.

The check is a pod on the member's node, so it also shortens the outage.
"""

from dataclasses import replace

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.operations.common.steps import Apply, Delete, Plan, Step
from etcd_operator.controllers.cluster.operations.common.volume_pod import (
    SMALL_LIMITS,
    helper_metadata,
    volume_etcd_container,
    volume_pod_spec,
    with_volume_settings,
)
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.diagnosis import diagnose_image
from etcd_operator.core.etcd.config import etcd_command
from etcd_operator.core.helper.pod import Purpose, helper_pod, task_of
from etcd_operator.core.helper.protocol import Failed, Succeeded
from etcd_operator.core.helper.settings import volume_resources
from etcd_operator.core.helper.status import describe_start_problem, has_failed, helper_status, is_retry_due
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import ALLOW_UNCHECKED_REPLACEMENT, Manifest
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import Problem, sentences

#: The exit codes for a flag of the version guard that etcd rejects, and for an image without the program.
_WRONG_IMAGE_EXIT_CODES = (2, 128)
SKIP_ADVICE = f"To skip the check, set the annotation {ALLOW_UNCHECKED_REPLACEMENT} to true."


def check_new_image(state: ClusterState) -> Plan | None:
    """Run the pod that checks the new image. It stays as the proof until the member has the new spec."""
    wanted, pod = _wanted_pod(state), _awaited_pod(state)
    name = wanted["metadata"]["name"] if wanted else None
    pods = state.observed.objects.other_pods
    steps: list[Step] = [
        Delete.of(other, "The check of the image is no longer needed.", is_silent=True)
        for other in pods.values()
        if task_of(other, Purpose.IMAGE_CHECK) and other.name != name and not other.is_terminating
    ]
    if wanted and name not in pods:
        steps.append(Apply.of(wanted, "Checking the new image before the only member stops."))
    if pod and _was_interrupted(pod) and is_retry_due(pod, state.observed.at):
        steps.append(Delete.of(pod, "The check of the image was interrupted, and will be repeated."))
    return Plan.if_any(steps)


def _wanted_pod(state: ClusterState) -> Manifest | None:
    """Return the pod if the only member has yet to get another image or version, or to pull its image differently."""
    applied, members = state.applied, state.membership.members
    is_skipped = state.observed.cluster.metadata.annotations.get(ALLOW_UNCHECKED_REPLACEMENT) == "true"
    if len(members) != 1 or not applied.is_rolling_out or is_skipped:
        return None
    node = members[0].node or ""
    current, target = (_running(applied, key) for key in (applied.hash_of(members[0].name), applied.target_hash))
    return None if _image_settings(current) == _image_settings(target) else build_image_check_pod(target, node)


def _running(applied: AppliedCluster, template_hash: str) -> AppliedCluster:
    return replace(applied.with_spec_of(template_hash), stateful_set_hash=template_hash)


def _image_settings(applied: AppliedCluster) -> tuple[object, ...]:
    pull_secrets = volume_pod_spec(applied, "").get("imagePullSecrets")
    return applied.spec.version, applied.spec.image, pull_secrets


def build_image_check_pod(applied: AppliedCluster, node: str) -> Manifest:
    """Build a pod that succeeds if the node can pull the image, and the image has the minor version of the spec."""
    metadata = helper_metadata(applied, "", Purpose.IMAGE_CHECK)
    # Other inputs give another name, so that an old pod on a lost node delays nothing. The digest of the settings would
    # make the pod look outdated, because it has those of the new spec.
    suffix = digest({"template": applied.stateful_set_hash, "node": node, **metadata.pop("annotations")})[:8]
    container = volume_etcd_container(applied, "etcd", etcd_command(applied.spec.version, "--version"))
    pod = helper_pod(
        Purpose.IMAGE_CHECK,
        applied.spec.version,
        metadata={**metadata, "name": f"{applied.names.name}-image-check-{suffix}"},
        spec={**volume_pod_spec(applied, "", node), "volumes": []},
        # The member's own limits might exceed a quota.
        containers=[{**container, "volumeMounts": [], "resources": volume_resources(SMALL_LIMITS)}],
    )
    return with_volume_settings(applied, pod)


def awaited_image_check(state: ClusterState) -> str | None:
    """Return the name of the pod for which the only member must wait, even if it could not be created."""
    wanted = _wanted_pod(state)
    if wanted is None:
        return None
    name: str = wanted["metadata"]["name"]
    pod = state.observed.objects.other_pods.get(name)
    return None if pod and isinstance(helper_status(pod), Succeeded) else name


def _awaited_pod(state: ClusterState) -> Pod | None:
    return state.observed.objects.other_pods.get(awaited_image_check(state) or "")


def _has_wrong_image(pod: Pod) -> bool:
    terminated = pod.container("etcd").terminated
    return terminated is not None and terminated.exit_code in _WRONG_IMAGE_EXIT_CODES


def _was_interrupted(pod: Pod) -> bool:
    return has_failed(pod) and not _has_wrong_image(pod) and not pod.is_terminating


def image_check_problem(state: ClusterState) -> Problem | None:
    """Return why the check does not pass, or `None` if there is none or it is running."""
    pod, observed = _awaited_pod(state), state.observed
    if pod is None:
        return None
    effect = "The member is not restarted."
    advice = "Correct spec.version or spec.image, or revert the change."
    if problem := diagnose_image(pod.name, pod):
        return replace(problem, message=sentences(problem.message, effect, advice))
    if _has_wrong_image(pod):
        cause = f"The image of pod {pod.name} does not contain etcd {task_of(pod, Purpose.IMAGE_CHECK)}."
        return Problem(reason=Reason.VERSION_MISMATCH, message=sentences(cause, effect, advice))
    status = helper_status(pod)
    failure = status.message if isinstance(status, Failed) else ""
    if cause := failure or describe_start_problem(pod, observed.warning_events, observed.at):
        message = sentences(f"Pod {pod.name} has not checked the new image.", cause, effect, SKIP_ADVICE)
        return Problem(reason=Reason.POD_START_FAILED, message=message)
    return None
