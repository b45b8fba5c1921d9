"""The pod that is made ahead of etcd's list: that of the next member, while the one before it joins.

Pure. Members join one after the other, but a new volume takes half of the time that a member needs, and can be made
meanwhile. Such a pod has no file, as no member of etcd has its name yet, so its etcd exits at once should it start too
early: then the pod goes, and leaves the volume for which it was made. It is never made for a volume that anybody's data
may be on.
"""

from dataclasses import replace

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.state.desired.volume_sizes import is_small
from etcd_operator.controllers.cluster.state.diagnosis import etcd_container
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.etcd.options import MANY_LEARNERS, minor_number
from etcd_operator.core.kube.names import CLUSTER_ID, Manifest


def with_upcoming(observed: Observation, desired: DesiredCluster) -> DesiredCluster:
    """The blueprint with the member whose pod is to be there before etcd knows of it, if there is one."""
    wanted = observed.names.members(observed.cluster.spec.members)
    if (
        not desired.bootstrapped
        or desired.in_memory
        or desired.replicas >= len(wanted)
        or not _is_steady(observed, desired)
    ):
        return desired
    name = wanted[desired.replicas]
    claim, pod = observed.objects.claims.get(observed.names.claim(name)), observed.objects.pods.get(name)
    if claim is not None and not _is_new(observed, claim):
        return desired
    if pod is not None:
        return desired if _has_exited(pod) else replace(desired, upcoming=name)
    joins = any(desired.member_record(member).joining and _is_bound(observed, member) for member in desired.members)
    return replace(desired, upcoming=name) if joins and not _is_bound(observed, name) else desired


def _is_steady(observed: Observation, desired: DesiredCluster) -> bool:
    """Whether nothing else changes, and the next member need not wait for a vote of the one before."""
    wanted = observed.cluster.spec
    restarting = any(desired.revision_of(member) != desired.target_revision for member in desired.members)
    growing = desired.spec.storage.size < wanted.storage.size
    recovering = desired.recovery is not None and desired.recovery.active
    return not (restarting or growing or recovering) and minor_number(desired.oldest_version) >= MANY_LEARNERS


def _is_new(observed: Observation, claim: Manifest) -> bool:
    """Whether nothing is known to be on a volume, and it may stay."""
    return not (is_terminating(claim) or CLUSTER_ID in annotations(claim) or is_small(claim, observed.cluster.spec))


def _is_bound(observed: Observation, member: str) -> bool:
    """Whether its volume is there. That of a member that joins: it starts before the next one's can be there."""
    claim = observed.objects.claims.get(observed.names.claim(member))
    return claim is not None and claim.get("status", {}).get("phase") == "Bound"


def _has_exited(pod: Manifest) -> bool:
    """Whether its etcd has ended once already."""
    container = etcd_container(pod)
    return "terminated" in container.get("state", {}) or "terminated" in container.get("lastState", {})
