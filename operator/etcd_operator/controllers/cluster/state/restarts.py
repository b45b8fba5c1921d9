"""Finds the members that have yet to restart."""

from datetime import timedelta

from etcd_operator.controllers.cluster.state.applied.cluster import is_outdated
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState

#: After this time, a pod is certain to have the current files. Mounted Secrets lag by up to 90 s.
SECRET_MOUNT_TIMEOUT = timedelta(minutes=2)


def members_to_restart(state: ClusterState) -> tuple[MemberState, ...]:
    """Return the members whose configuration file or pod is outdated.

    Without a target hash, no configuration file counts as outdated, but outdated pods are still replaced.
    """
    applied = state.applied
    if not applied.bootstrapped:
        return ()
    return tuple(
        member
        for member in state.membership.members
        if (applied.target_hash and applied.hash_of(member.name) != applied.target_hash)
        or (member.active_pod and is_outdated(applied, member.name, member.active_pod))
        or _missed_new_ca(state, member)
    )


def _missed_new_ca(state: ClusterState, member: MemberState) -> bool:
    """Whether the member rejects the new CA, which means that its pod started with an outdated CA bundle."""
    rotating_ca, pod = state.rotating_ca, member.pod
    if rotating_ca is None or pod is None or pod.is_terminating:
        return False
    handshake = state.observed.handshakes.get((rotating_ca.side, member.name))
    age = pod.age(state.observed.at)
    return handshake is not None and not handshake.accepted and age > SECRET_MOUNT_TIMEOUT
