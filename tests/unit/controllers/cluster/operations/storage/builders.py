"""Builders for clusters with full or resized volumes, or with old data."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import (
    EXPANSION_UNSUPPORTED,
    Observation,
    Placement,
    expansion_write,
)
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.model import MemberList
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import Problem
from etcd_operator.core.rejections import Rejection
from support.builders import (
    NOW,
    annotated,
    edited,
    live,
    make_state,
    no_response,
    observation,
    terminated,
    with_answer,
    with_object,
    with_pod,
    with_spec,
    without,
)

LARGER = "9Gi"
RESIZE_UNSUPPORTED = (
    'persistentvolumeclaims "data-a-0" is forbidden: only dynamically provisioned pvc can be resized and the '
    "storageclass that provisions the pvc must support resize"
)
QUOTA = "exceeded quota: small, requested: requests.storage=1Gi, used: requests.storage=24Gi, limited: 24Gi"
FULL = '{"level":"fatal","msg":"failed to create WAL","error":"write /var/lib/etcd: no space left on device"}'
WEEK = timedelta(hours=168)


def larger(members: int = 3, **spec: Any) -> Observation:
    """Build a cluster whose spec requests larger volumes, and whose PersistentVolumes outlive their claims."""
    observed = observation(members=members, **spec)
    placements = {name: Placement(volume=f"pv-{name}", retained=True) for name in observed.objects.pods}
    observed = replace(observed, placements=placements)
    return with_spec(observed, storage={**spec.get("storage", {}), "size": LARGER})


def with_rejected_resize(observed: Observation, message: str = RESIZE_UNSUPPORTED, *members: str) -> Observation:
    """Record that the API server rejected the expansion of these members' claims (default: all)."""
    is_unsupported = Forbidden(status=403, reason="Forbidden", message=message).expansion_unsupported
    problem = Problem(reason=EXPANSION_UNSUPPORTED if is_unsupported else "", message=message)
    answers = {
        expansion_write(claim.uid): Rejection(problem=problem, retry_due=False)
        for name, claim in observed.objects.claims.items()
        if not members or name.removeprefix("data-") in members
    }
    return replace(observed, handled_rejections={**observed.handled_rejections, **answers})


def with_resized_claims(observed: Observation, *members: str, given: bool = True) -> Observation:
    """Set the larger size as the request of these members' claims and, if `given`, as their capacity."""

    def expand(claim: Manifest) -> None:
        claim["spec"]["resources"]["requests"]["storage"] = LARGER
        if given:
            claim["status"]["capacity"]["storage"] = LARGER

    for member in members:
        observed = edited(observed, "claims", f"data-{member}", expand)
    return observed


def with_new_stateful_set(observed: Observation) -> Observation:
    """Recreate the StatefulSet with the larger claim template."""
    manifest = with_hash(stateful_set(make_state(without(observed, "stateful_sets")).applied))
    return with_object(observed, "stateful_sets", live(manifest))


def unexpandable(members: int = 3) -> Observation:
    """Build a cluster whose claims cannot be expanded and whose claim template already has the larger size."""
    return with_new_stateful_set(with_rejected_resize(larger(members)))


def without_member(observed: Observation, name: str) -> Observation:
    """Remove a member from etcd's member list and make it unresponsive."""
    answers = {}
    for member, response in observed.answers.items():
        if response.members is not None:
            remaining = tuple(listed for listed in response.members.members if listed.name != name)
            response = replace(response, members=MemberList(cluster_id=response.members.cluster_id, members=remaining))
        answers[member] = response
    return with_answer(replace(observed, answers=answers), name, no_response())


def with_full_volumes(observed: Observation, *members: str) -> Observation:
    """Make these members crash because their volumes are full."""
    for member in members:
        observed = with_answer(
            with_pod(observed, member, state=terminated(FULL), ready=False), member, no_response(ErrorKind.REFUSED)
        )
    return observed


OLD = f"before={timestamp(NOW - WEEK)}"
YOUNG = f"young={timestamp(NOW - WEEK + timedelta(seconds=1))}"


def with_old_directories(observed: Observation, *entries: str, member: str = "a-1") -> Observation:
    """Record old data on a member's claim and set the image for the cleanup pod."""
    observed = annotated(observed, "claims", f"data-{member}", old_data=",".join(entries))
    return replace(observed, agent_image="operator:1")
