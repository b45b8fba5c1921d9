"""What an EtcdCluster says, and tells, about a quorum that is lost for good.

Pure. See `etcdcluster` for the kind that this is a part of.
"""

from typing import Annotated, Literal

from pydantic import Field

from etcd_operator.api.base import ATOMIC, ApiModel, Rule, Time


class RecoverySpec(ApiModel):
    """Settings for quorum recovery and for restores."""

    force_from: (
        Annotated[
            str,
            Field(max_length=63),
            Rule(
                "self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?-[0-6]$')",
                "must be the name of a member, such as tenant-a-2",
            ),
        ]
        | None
    ) = None
    """The member from whose data the etcd is rebuilt, once, for the loss that status.quorumLost names.

    Writes that were acknowledged and that no member that is left has got are lost for good; the condition Available
    tells the revision beforehand. All members are stopped, this one becomes the only one, or another one that is left
    and whose log goes further, and the others rejoin with empty directories; what was in their old ones stays
    beside. It counts when it is set after the loss was named: to use it again for another loss, take it out and set it
    again.
    """
    accept_data_loss: bool = False
    """Rebuild from just that member, also where one that cannot be asked may have newer writes, or another has them."""
    revision_bump: Annotated[int, Field(ge=1, le=2**53)] | None = None
    """How far above the highest known revision the data starts after a restore, a rollback or forceFrom.

    If omitted, the starting revision is derived from the time. It is then below 1e14, and above the revisions of
    earlier copies that used the default. A custom value must exceed the number of writes that clients may have seen
    beyond the known revision, including the writes made while a restore is prepared.
    """
    skip_revision_bump: bool = False
    """Finish forceFrom without the revision bump, which needs free space for two copies of the database.

    Revisions can then go backwards. Restart all kube-apiservers and other clients that cache or watch keys.
    """


class QuorumLost(ApiModel):
    """A loss of the quorum that has not ended yet."""

    since: Time
    """When it was seen first; this names the loss."""
    members: Annotated[tuple[str, ...], Field(json_schema_extra=ATOMIC)] = ()
    """The members that were down then."""
    ignored_force_from: str | None = None
    """spec.recovery.forceFrom as it stood already when the loss was named; it does not count for this loss."""


class RecoveryStatus(ApiModel):
    """The last rebuild of this etcd from one member's data."""

    force_from: str
    """The member that it is rebuilt from; of several that are left the one whose log goes furthest."""
    loss: Time
    """The loss that it is for, by its status.quorumLost.since; spec.recovery.forceFrom is used up for it."""
    state: Literal["Stopping", "Forcing", "Bumping", "Switched", "Rebuilt"]
    """Stopping: the old members stop. Forcing: this member becomes the only one. Bumping: its data is copied with a
    higher revision. Switched: the copy is recorded on the volumes. Rebuilt: the member starts and the others join.
    """
    revision: int | None = None
    """The revision that the member had; later writes are lost that never reached it. Absent: it was not known."""
