"""Builds the pod whose dry run shows whether a restore would be admitted, and interprets its rejection.

A policy can admit a backup's Job and still reject a restore, whose pods have no Job, name their node and run etcdutl.
"""

from datetime import timedelta

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.store_access import AGENT_USER
from etcd_operator.core.backup.store_pod import owned_metadata
from etcd_operator.core.helper.pod import Purpose, agent_container, helper_container, helper_pod
from etcd_operator.core.helper.settings import (
    MEMBER_POD_FIELDS,
    apply_settings,
    helper_settings,
    rejection_advice,
    volume_resources,
    without_member_fields,
)
from etcd_operator.core.kube.merge import merge
from etcd_operator.core.kube.names import Manifest, Names, helper_labels
from etcd_operator.core.kube.pod_security import restricted_container, restricted_pod
from etcd_operator.core.kube.pod_template import container_patch, overlay_of
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS, Problem, sentences
from etcd_operator.core.rejections import DRY_RUN_UNSUPPORTED

RETRY_INTERVAL = timedelta(minutes=1)


def sample_staging_pod(cluster: EtcdCluster, member: Pod, image: str) -> Manifest:
    """Build a pod that differs from a member's staging pod only in its arguments and in its access to the store."""
    spec, names = cluster.spec, Names(name=cluster.metadata.name, namespace=cluster.metadata.namespace, domain="")
    security = merge(restricted_container(), container_patch(spec.pod_template, "etcd").get("securityContext") or {})
    fields = {"securityContext": security, "resources": volume_resources()}
    etcd_fields = {**fields, "resources": volume_resources(spec.resources.get("limits", {}))}
    etcd_image, pull_policy = spec.image.reference(spec.version), spec.image.pull_policy
    containers = [
        agent_container("fetch", image, (), **fields),
        helper_container("restore", etcd_image, ["etcdutl"], imagePullPolicy=pull_policy, **etcd_fields),
        agent_container("finish", image, (), **fields),
    ]
    member_spec = merge({"securityContext": restricted_pod(AGENT_USER)}, overlay_of(spec.pod_template)["spec"])
    pod_spec = {field: member_spec[field] for field in MEMBER_POD_FIELDS if field in member_spec}
    pod_spec["nodeName"] = member.node
    pod_spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": names.claim(member.name)}}]
    labels = helper_labels(names.name, Purpose.RESTORE)
    metadata = {**owned_metadata(cluster), "name": names.staging_pod(member.name), "labels": labels}
    pod = helper_pod(Purpose.RESTORE, "", metadata=metadata, spec=pod_spec, containers=containers)
    return apply_settings(pod, without_member_fields(helper_settings(spec)))


def rejected_restore(cause: str) -> Problem | None:
    """Return the problem for a rejected dry run, or None if the rejection says nothing about a later restore.

    A quota can be full only for the moment, for example because of a backup's pod.
    """
    if "exceeded quota" in cause or DRY_RUN_UNSUPPORTED in cause:
        return None
    state = f"A restore could not create its pods: {cause[:MAX_CAUSE_CHARACTERS]}"
    message = sentences(state, rejection_advice("the EtcdCluster"))
    return Problem(reason=ScheduleReason.POD_REJECTED, message=message, requeue_after=RETRY_INTERVAL.total_seconds())
