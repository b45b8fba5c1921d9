"""Summarizes what is wrong with several members. `status.members` has the details of each."""

from collections.abc import Container, Sequence

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.controllers.cluster.state.members import Membership, MemberState
from etcd_operator.core.problem import sentences

#: Each phrase follows "has" or "have". A member with any other reason has crashed.
_PHRASES: dict[str, str] = {
    Reason.DATA_MISSING: "no data",
    Reason.DATA_CORRUPT: "corrupt data",
    Reason.CORRUPTION_ALARM: "corrupt data",
    Reason.FOREIGN_DATA: "the data of another etcd cluster",
    Reason.DISK_FULL: "a full volume",
    Reason.VOLUME_FAILED: "an inaccessible volume",
    Reason.VOLUME_UNAVAILABLE: "no volume",
    Reason.OUT_OF_MEMORY: "run out of memory",
    Reason.POD_MISSING: "no pod",
    Reason.POD_CREATION_FAILED: "no pod",
    Reason.POD_TERMINATING: "a terminating pod",
    Reason.POD_STARTING: "not started yet",
    Reason.POD_START_FAILED: "failed to start",
    Reason.UNSCHEDULABLE: "no node to run on",
    Reason.IMAGE_UNAVAILABLE: "failed to pull an image",
    Reason.VERSION_MISMATCH: "the wrong etcd version",
    Reason.INCOMPATIBLE_VERSION: "the wrong etcd version",
    Reason.INVALID_OPTION: "an invalid option",
    Reason.INVALID_CERTIFICATE: "an invalid certificate",
    Reason.CONFIGURATION_OUTDATED: "an outdated configuration",
    Reason.DEFRAGMENTING: "stopped responding for a defragmentation",
    Reason.PEERS_UNREACHABLE: "no connection to the other members",
    Reason.HEALTH_CHECK_FAILED: "stopped responding",
    Reason.NO_LEADER: "no leader",
}


def summarize_failures(members: Sequence[MemberState], without_volume: Container[str] = ()) -> str:
    """Group unhealthy members by cause, as part of a sentence: "a-0 and a-2 have no data; a-1 has crashed"."""
    names_by_phrase: dict[str, list[str]] = {}
    for member in members:
        phrase = "no volume" if member.name in without_volume else _phrase(member)
        names_by_phrase.setdefault(phrase, []).append(member.name)
    return "; ".join(f"{_subject(names)} {phrase}" for phrase, names in names_by_phrase.items())


def describe_failures(members: Sequence[MemberState], details: str = "") -> str:
    """Summarize the members if there are several, and add the `details` of one. The default is the first problem."""
    if not members:
        return ""
    summary = f"Several members are unhealthy: {summarize_failures(members)}." if len(members) > 1 else None
    return sentences(summary, details or describe_first_problem(members) or members[0].unhealthy_message)


def describe_first_problem(members: Sequence[MemberState]) -> str | None:
    """Return the message of the first member whose problem does not resolve by itself. It names the remedy."""
    return next((member.unhealthy_message for member in members if member.lasting_problem), None)


def voters_that_broke_quorum(membership: Membership) -> list[MemberState]:
    """Return the unhealthy voters, without those that fail only because there is no quorum.

    Such a member has no leader. If it has restarted since, it does not respond at all.
    """
    unhealthy = [voter for voter in membership.voters if not voter.healthy]
    for symptoms in ((Reason.NO_LEADER, Reason.HEALTH_CHECK_FAILED), (Reason.NO_LEADER,)):
        failed = [voter for voter in unhealthy if voter.unhealthy_reason not in symptoms]
        if membership.voter_count - len(failed) < membership.quorum_size:
            return failed
    return unhealthy


def _phrase(member: MemberState) -> str:
    if member.placement.is_unavailable:
        return "an unavailable node"
    return _PHRASES.get(member.unhealthy_reason, "crashed")


def _subject(names: Sequence[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last} have" if others else f"{last} has"
