"""Builders for clusters with corrupt or unhealthy members."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.steps import Apply
from etcd_operator.controllers.cluster.state.observation import NodeAvailability, Observation, Placement
from etcd_operator.core.etcd.model import KeyHash, Member, MemberList, hex_id
from support.builders import (
    NOW,
    annotated,
    answer,
    live,
    make_applied,
    no_response,
    observation,
    with_answer,
    with_object,
    with_pod,
)
from support.plans import plan_for

RIGHT, WRONG = KeyHash(revision=9, hash=1, compact_revision=3), KeyHash(revision=9, hash=2, compact_revision=3)
DESIRED = make_applied()
LONG_AGO = NOW - timedelta(hours=1)
ABANDONED_MARK = "11/uid-Pod-a-1"
NODE_NOT_READY = Placement(
    volume="pv-a-1",
    uid="uid-pv",
    volume_node_state=NodeAvailability.NOT_READY,
    volume_nodes="n2",
    pod_node_state=NodeAvailability.NOT_READY,
)
ALL_MEMBERS = next(each.members for each in observation(members=7).answers.values() if each.members).members


def with_alarms(
    hashes: Mapping[str, KeyHash], *errors: str, listed: MemberList | None = None, **spec: str
) -> Observation:
    """Build a cluster in which every member reports these alarms."""
    applied = make_applied(**spec)
    answers = {name: answer(applied, name, listed=listed, errors=errors) for name in applied.members}
    return replace(observation(**spec), answers=answers, hashes=hashes)  # type: ignore[arg-type]


def alarm_for(member: int, kind: str = "CORRUPT") -> str:
    return f"memberID:{0x10 + member} alarm:{kind} "


ONE_DIFFERS = {"a-0": RIGHT, "a-1": WRONG, "a-2": RIGHT}
NODE_GONE = replace(NODE_NOT_READY, volume_node_state=NodeAvailability.GONE, pod_node_state=NodeAvailability.GONE)
NODE_READY = replace(NODE_NOT_READY, volume_node_state=NodeAvailability.READY, pod_node_state=NodeAvailability.READY)


def with_unhealthy_member(
    observed: Observation, member: str = "a-1", *, place: Placement | None = NODE_READY, **pod: Any
) -> Observation:
    """Make a member unresponsive and its pod unready."""
    observed = with_pod(with_answer(observed, member, no_response()), member, **{"ready": False, **pod})
    return observed if place is None else replace(observed, placements={**observed.placements, member: place})


def with_unhealthy_interval(
    observed: Observation, member: str = "a-1", *, since: datetime = LONG_AGO, until: datetime = NOW, of: str = ""
) -> Observation:
    """Record in the status that the member has been unhealthy for this interval."""
    listed = next(item for answer in observed.answers.values() if answer.members for item in answer.members.members)
    assert listed
    own = next(hex_id(item.id) for item in ALL_MEMBERS if item.name == member)
    entry = {"name": member, "id": of or own, "unhealthySince": since, "lastUnhealthyTime": until}
    others = [item for item in observed.cluster.status.members if item.name != member]
    status = EtcdClusterStatus.model_validate(
        {**observed.cluster.status.model_dump(by_alias=True), "members": [*others, entry]}
    )
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))


def hung_in_second_pod(observed: Observation, member: str = "a-1", **pod: Any) -> Observation:
    """Make a member unhealthy in a pod that was created after its timer had begun, as after a restart."""
    created = (NOW - timedelta(seconds=150)).isoformat()
    return with_unhealthy_member(observed, member, created=created, **pod)


def with_abandoned_member(
    placement: Placement = NODE_NOT_READY, *, mark: str = ABANDONED_MARK, **pod: Any
) -> Observation:
    """Build a cluster in which a-1 was re-added and has a new config file, but its old pod and claim still exist."""
    observed = with_unhealthy_member(observation(), place=placement, **pod)
    joiner = Member(id=0xABC1, name="", peer_urls=(DESIRED.peer_url("a-1"),), is_learner=True)
    others = tuple(item for item in ALL_MEMBERS[:3] if item.name != "a-1")
    listed = MemberList(cluster_id=int(DESIRED.cluster_id, 16), members=(*others, joiner))
    answers = {name: replace(item, members=listed) if item.members else item for name, item in observed.answers.items()}
    observed = replace(observed, answers=answers)
    observed = annotated(observed, "claims", "data-a-1", abandoned_member=mark)
    for _ in range(3):
        steps = plan_for(observed).steps
        kinds = {
            "ConfigMap": "config_maps",
            "StatefulSet": "stateful_sets",
            "PodDisruptionBudget": "disruption_budgets",
        }
        for step in steps:
            if isinstance(step, Apply):
                observed = with_object(observed, kinds[step.manifest["kind"]], live(step.manifest))
    return observed
