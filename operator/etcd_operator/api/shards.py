"""The status field that records which shard manages an object.

A shard is one Deployment of the operator that manages a subset of the objects. See `core.kube.shards`.
"""

from typing import Annotated, Literal

from pydantic import Field

from etcd_operator.api.base import ApiModel

#: The shard that manages everything that no selector matches. Without sharding, it is the only shard.
DEFAULT_SHARD = "default"

#: The limit keeps the names of a shard's Deployment and pods within 63 characters.
ShardName = Annotated[str, Field(pattern="^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", max_length=20)]


class ShardStatus(ApiModel):
    """The assignment of an object to an operator shard."""

    name: ShardName
    """Name of the shard."""
    state: Literal["Active", "Released", "Revoked"]
    """Active: the shard manages the object. Released: the shard has stopped managing the object, and the next shard
    has not taken over yet. Revoked: the shard has no leader, and another shard is about to take over.
    """
