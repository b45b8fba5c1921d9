"""Gives the StatefulSet a claim template that matches the spec, after a check that such a volume can be provisioned.

The check is a pod with an ephemeral volume. Kubernetes creates and deletes its claim, so the operator needs no
permission to create claims or to read StorageClasses.
"""

from dataclasses import replace

from etcd_operator.api.cluster.spec import StorageSpec
from etcd_operator.controllers.cluster.operations.common.admission import with_checks
from etcd_operator.controllers.cluster.operations.common.steps import Apply, CheckReplacement, Delete, Plan
from etcd_operator.controllers.cluster.operations.common.volume_pod import (
    helper_metadata,
    volume_etcd_container,
    volume_pod_spec,
    with_volume_settings,
)
from etcd_operator.controllers.cluster.operations.storage.replacement import (
    find_preceding_operation,
    unprovisioned_claims,
)
from etcd_operator.controllers.cluster.operations.storage.volume_change import (
    describe_volume,
    find_refusal,
    is_change_approved,
    is_permanent,
    is_template_outdated,
    needs_volume_check,
    recent_rejection,
    small_claims,
    volume_check_pod,
    waits_for_spec,
)
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster, with_extra_metadata
from etcd_operator.controllers.cluster.resources.stateful_set import (
    claim_spec,
    claim_template_metadata,
    stateful_set,
    storage_request,
)
from etcd_operator.controllers.cluster.state.applied.volume_sizes import wanted_storage
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.helper.pod import Purpose, helper_pod
from etcd_operator.core.helper.status import has_failed, is_retry_due
from etcd_operator.core.kube.names import SETTINGS_DIGEST, Manifest


def check_new_volumes(state: ClusterState) -> Plan | None:
    """Run the pod that checks the requested volume. It stays as the proof until a member has such a volume."""
    pod = state.observed.objects.other_pods.get(state.applied.names.volume_check)
    is_needed = needs_volume_check(state) and find_refusal(state) is None
    if pod is None:
        storage = wanted_storage(state.observed)
        reason = f"Checking that a volume of {describe_volume(storage)} can be provisioned."
        is_due = is_needed and not waits_for_spec(state)
        return Plan.of(Apply.of(build_volume_check_pod(state.applied, storage), reason)) if is_due else None
    if pod.is_terminating:
        return None
    if not is_needed or pod is not volume_check_pod(state):
        return Plan.of(Delete.of(pod, "The check of the volume is no longer needed.", is_silent=True))
    if has_failed(pod) and is_retry_due(pod, state.observed.at):
        return Plan.of(Delete.of(pod, "The check of the volume failed, and will be repeated."))
    return None


def build_volume_check_pod(applied: AppliedCluster, storage: StorageSpec) -> Manifest:
    """Build a pod that succeeds as soon as it has mounted a new volume on a node that members can use."""
    claim = {"metadata": with_extra_metadata(applied, "PersistentVolumeClaim", {}), "spec": claim_spec(storage)}
    volumes = [{"name": "data", "ephemeral": {"volumeClaimTemplate": claim}}]
    pod = helper_pod(
        Purpose.VOLUME_CHECK,
        storage_request(storage),
        metadata=helper_metadata(applied, applied.names.volume_check, Purpose.VOLUME_CHECK),
        spec={**volume_pod_spec(applied, applied.names.member(0)), "volumes": volumes},
        containers=[volume_etcd_container(applied, "check", ["etcd", "--version"])],
    )
    return with_volume_settings(applied, pod)


def recreate_stateful_set(state: ClusterState) -> Plan | None:
    """Delete the StatefulSet and orphan its pods if its immutable claim template is outdated.

    The next reconcile recreates the StatefulSet. The ConfigMap and the claims have copies of the state that is stored
    in its annotations.
    """
    live, storage = state.observed.stateful_set, wanted_storage(state.observed)
    is_outdated = is_template_outdated(state) or _has_outdated_claim_metadata(state)
    if live is None or not is_outdated or waits_for_spec(state) or not is_change_approved(state):
        return None
    # A member whose claim cannot be provisioned joins only after the template has been corrected.
    if find_preceding_operation(state) and not unprovisioned_claims(state):
        return None
    rejections = (recent_rejection(state, claim) for claim in small_claims(state).values())
    if any(rejection and not is_permanent(rejection) for rejection in rejections):
        return None  # If a quota rejects the size, a larger template would also block new claims.
    change = (
        f"of {describe_volume(storage)}" if is_template_outdated(state) else "that has the current spec.objectMetadata"
    )
    reason = f"It will be recreated with a volume claim template {change}. Its pods keep running."
    plan = Plan.of(Delete.of(live, reason, propagation="Orphan"))
    spec = state.applied.spec.model_copy(update={"storage": storage})
    replacement = stateful_set(replace(state.applied, spec=spec, live_claim_metadata=None))
    return with_checks(state, plan, [CheckReplacement(old=live.raw, new=replacement)])


def _has_outdated_claim_metadata(state: ClusterState) -> bool:
    """Whether the StatefulSet's claim template has outdated labels or annotations.

    Admission policies and provisioners read the metadata when a claim is created, so patching it later is not enough.
    """
    live = state.applied.live_claim_metadata
    if live is None:
        return False
    wanted = claim_template_metadata(state.applied)
    return bool((live.get("annotations") or {}).get(SETTINGS_DIGEST) != wanted["annotations"].get(SETTINGS_DIGEST))
