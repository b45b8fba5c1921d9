"""Decides whether to create the next member's pod while the previous member is still joining.

Members join one at a time, but provisioning a volume takes half of that time and can overlap. The early pod has no
configuration file, so etcd exits if it starts too soon. The pod is then deleted and its claim remains. No early pod is
created for a volume that may have data.
"""

from dataclasses import replace

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.state.desired.volume_sizes import is_undersized
from etcd_operator.controllers.cluster.state.diagnosis import etcd_container_status
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.etcd.options import MULTIPLE_LEARNERS_VERSION, minor_number
from etcd_operator.core.kube.names import CLUSTER_ID, Manifest


def with_next_member(observed: Observation, desired: DesiredCluster) -> DesiredCluster:
    """Set `next_member` if a pod should exist before its member is added to etcd."""
    member_names = observed.names.members(observed.cluster.spec.members)
    if (
        not desired.bootstrapped
        or desired.in_memory
        or desired.replicas >= len(member_names)
        or not _is_steady(observed, desired)
    ):
        return desired
    name = member_names[desired.replicas]
    claim, pod = observed.objects.claims.get(observed.names.claim(name)), observed.objects.pods.get(name)
    if claim is not None and not _is_new(observed, claim):
        return desired
    if pod is not None:
        return desired if _has_exited(pod) else replace(desired, next_member=name)
    has_joiner = any(
        desired.member_record(member).joining and _is_bound(observed, member) for member in desired.members
    )
    return replace(desired, next_member=name) if has_joiner and not _is_bound(observed, name) else desired


def _is_steady(observed: Observation, desired: DesiredCluster) -> bool:
    """Whether no other change is in progress, and the etcd version allows more than one learner."""
    user_spec = observed.cluster.spec
    is_restarting = any(desired.revision_of(member) != desired.target_revision for member in desired.members)
    is_expanding = desired.spec.storage.size < user_spec.storage.size
    is_recovering = desired.recovery is not None and desired.recovery.active
    return (
        not (is_restarting or is_expanding or is_recovering)
        and minor_number(desired.oldest_version) >= MULTIPLE_LEARNERS_VERSION
    )


def _is_new(observed: Observation, claim: Manifest) -> bool:
    """Whether the claim records no data, is large enough and is not terminating."""
    return not (
        is_terminating(claim) or CLUSTER_ID in annotations(claim) or is_undersized(claim, observed.cluster.spec)
    )


def _is_bound(observed: Observation, member: str) -> bool:
    """Whether the member's claim is bound. If so, a joining member starts before the next volume is ready."""
    claim = observed.objects.claims.get(observed.names.claim(member))
    return claim is not None and claim.get("status", {}).get("phase") == "Bound"


def _has_exited(pod: Manifest) -> bool:
    """Whether the etcd container has exited at least once."""
    container = etcd_container_status(pod)
    return "terminated" in container.get("state", {}) or "terminated" in container.get("lastState", {})
