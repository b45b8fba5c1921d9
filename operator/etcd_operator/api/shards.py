"""The shards of the operator, and the record of which shard manages an object."""

from typing import Annotated, Literal

from pydantic import Field

from etcd_operator.api.base import ApiModel

#: The shard that manages everything that no selector matches. An operator without shards is this shard.
DEFAULT_SHARD = "default"

#: The limit keeps the names of a shard's Deployment and pods within 63 characters.
ShardName = Annotated[str, Field(pattern="^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", max_length=20)]


class ShardStatus(ApiModel):
    """The assignment of an object to an operator shard."""

    name: ShardName
    """Name of the shard."""
    state: Literal["Active", "Released", "Revoked"]
    """Active: the shard manages the object. Released: the shard has stopped, and the next one has not started yet.
    Revoked: the shard has no leader, and another one is about to take over.
    """
