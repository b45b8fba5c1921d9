"""Helpers that change etcd's member list in an observation."""

from dataclasses import replace

from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import Member, MemberList
from support.builders import NAMES, make_applied

#: An added member's ID is this value plus its ordinal.
ADDED_MEMBER_ID_BASE = 0xABC0


def with_member_list(observed: Observation, members: MemberList) -> Observation:
    """Make every voter report this member list."""
    answers = {
        name: replace(response, members=members) if response.members else response
        for name, response in observed.answers.items()
    }
    return replace(observed, answers=answers)


def reported_member_list(observed: Observation) -> MemberList:
    result = next(response.members for response in observed.answers.values() if response.members)
    assert result is not None
    return result


def with_learners(observed: Observation, *names: str, started: bool = False) -> Observation:
    """Add learners to the member list. Only a started learner has a name and client URLs."""
    before, applied = reported_member_list(observed), make_applied()
    learners = tuple(
        Member(
            id=ADDED_MEMBER_ID_BASE + NAMES.members(7).index(name),
            name=name if started else "",
            peer_urls=(applied.peer_url(name),),
            client_urls=(applied.client_url(name),) if started else (),
            is_learner=True,
        )
        for name in names
    )
    remaining = tuple(
        member for member in before.members if applied.peer_url(member.name or "?") not in _urls(learners)
    )
    return with_member_list(observed, MemberList(cluster_id=before.cluster_id, members=(*remaining, *learners)))


def _urls(members: tuple[Member, ...]) -> set[str]:
    return {url for member in members for url in member.peer_urls}


def without_member(observed: Observation, name: str) -> Observation:
    before = reported_member_list(observed)
    remaining = tuple(member for member in before.members if member.name != name)
    return with_member_list(observed, MemberList(cluster_id=before.cluster_id, members=remaining))
