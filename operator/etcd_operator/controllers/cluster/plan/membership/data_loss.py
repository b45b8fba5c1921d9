"""Data that is kept in memory: whose is gone, and what that means.

Pure. A tmpfs lives as long as its pod: containers that are started again find it as it was, another pod of the same
name finds it empty. So the pod that has a member's data is recorded (`Seat.pod`), and once that pod is gone, or goes,
the member can never serve again, whatever runs under its name.

Volume claims that somebody deleted: Kubernetes keeps them, with all data, until the pods that use them end.

Pure. So no such pod is ever ended before others have its data; where they cannot have it, a person is told what to do.
"""

from etcd_operator.api import Quantity
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.members import MemberState, Quorum
from etcd_operator.controllers.cluster.state.records.cluster import annotations, is_terminating
from etcd_operator.core.kube.names import FILES_REFRESHED

#: Phases of a pod that runs nothing any more.
ENDED = {"Failed", "Succeeded"}
#: What etcd's last words prove, of a member that has had its fuse: that its directory is empty, or of no use.
DATA_GONE = {"DataMissing", "DataCorrupt"}


def gone_with_its_pod(state: ClusterState, member: MemberState) -> str:
    """Why the member's data is gone, or goes for sure; empty where it may be there."""
    holder, pod = state.desired.member_record(member.name).pod, member.pod
    if not state.desired.in_memory or not holder:
        return ""
    if pod is None or pod["metadata"]["uid"] != holder:
        return "its data was in the memory of a pod that is gone"
    if is_terminating(pod):
        return "its data is in the memory of a pod that goes"
    return "its data was in the memory of a pod that has ended" if _phase(member) in ENDED else ""


def fuse_tripped(state: ClusterState, member: MemberState) -> str:
    """What etcd said when it refused to start on an empty directory, or on one of no use; empty where it did not.

    It proves so only of a member whose pod has had the fuse since it started, and that does not try once more.
    """
    refreshed = state.desired.refreshed(member.name)
    fused = bool(refreshed) and annotations(member.pod).get(FILES_REFRESHED) == refreshed
    proved = fused and member.cannot_start and not member.healthy
    if proved and member.problem and member.problem.reason in DATA_GONE:
        return member.problem.message.partition(": ")[2]
    return ""


def members_without_data(state: ClusterState) -> tuple[MemberState, ...]:
    """Voters whose data was in memory and is gone."""
    if not state.desired.in_memory:
        return ()
    return tuple(m for m in state.membership.voters if gone_with_its_pod(state, m) or fuse_tripped(state, m))


def data_lost(state: ClusterState) -> str:
    """What is lost when too few members still have their data ever to be a quorum again; empty while enough do."""
    members, gone = state.membership, members_without_data(state)
    left = [member.name for member in members.voters if member not in gone]
    if not gone or members.voter_count - len(gone) >= members.needed:
        return ""
    told = f"the data was in memory, and that of {', '.join(member.name for member in gone)} went with their pods"
    again = "nothing is founded anew by itself: delete the EtcdCluster and apply it again to begin with an empty etcd"
    if left:
        return f"{told}; what is left is in {', '.join(left)} alone: save it before that pod goes; {again}"
    return f"{told}: all of it is lost; {again}"


def memory_limit_problem(state: ClusterState) -> str:
    """That etcd may use less memory than its data may take; empty where it may not."""
    spec = state.desired.spec
    limit = spec.resources.get("limits", {}).get("memory")
    if not state.desired.in_memory or limit is None or Quantity(limit) > spec.storage.size:
        return ""
    return (
        f"resources.limits.memory {limit} leaves no room beside storage.size {spec.storage.size}, which is memory as "
        "well: etcd is killed when both together reach the limit"
    )


def _phase(member: MemberState) -> str:
    return str(((member.pod or {}).get("status") or {}).get("phase", ""))


def deleted_claim(state: ClusterState, member: MemberState) -> str:
    """The name of the claim that goes when the member's pod ends; empty where none does."""
    name = state.desired.names.claim(member.name)
    return name if member.pod is not None and is_terminating(state.observed.objects.claims.get(name)) else ""


def irreplaceable(state: ClusterState) -> tuple[MemberState, ...]:
    """Members whose volumes go with their pods, and that the others cannot do without yet."""
    members = state.membership
    return tuple(
        member for member in members.members if deleted_claim(state, member) and not members.survives_without(member)
    )


def data_at_risk(state: ClusterState) -> str:
    """Whose data goes with the next end of a pod, and how to save it; empty where the others have it."""
    if not state.desired.bootstrapped:
        return ""
    return "; ".join(
        f"PersistentVolumeClaim {deleted_claim(state, member)} was deleted, and goes with all data when pod "
        f"{member.name} ends: {_way_to_save(state, member)}"
        for member in irreplaceable(state)
    )


def _way_to_save(state: ClusterState, member: MemberState) -> str:
    if state.membership.quorum is Quorum.HEALTHY:
        if state.observed.cluster.spec.members == 1:
            return "set spec.members to 3, and back to 1 when a new member has taken its place"
        return "a new member takes its place as soon as the others can do without it"
    if member.answer is not None and member.answer.status is not None:
        return "save it with an EtcdBackup first, then delete the pod and bring it back with an EtcdRestore"
    claim = state.observed.objects.claims[state.desired.names.claim(member.name)]
    volume = claim["spec"].get("volumeName", "")
    return f"set persistentVolumeReclaimPolicy of PersistentVolume {volume} to Retain before that, to keep it"
