"""The fields that all kinds have, including the one that records which shard manages an object.

A shard is one Deployment of the operator that manages a subset of the objects. See `core.kube.shards`.
"""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import API_VERSION, BY_TYPE, ApiModel, Condition, KindInfo, ObjectMeta
from etcd_operator.api.limits import Truncated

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


Conditions = Annotated[tuple[Condition, ...], Truncated(16), Field(json_schema_extra=BY_TYPE)]


class ResourceStatus(ApiModel):
    """The base of each kind's status."""

    observed_generation: int | None = None
    """The metadata.generation that this status is based on."""
    shard: ShardStatus | None = None
    """The operator shard that manages this object. Omitted for the default shard."""


class CustomResource(ApiModel):
    """The base of each kind. A subclass narrows `kind`, and adds its `spec` and `status`."""

    info: ClassVar[KindInfo]

    api_version: Literal["externaletcd.io/v1alpha1"] = API_VERSION
    kind: str
    metadata: ObjectMeta = Field(default_factory=ObjectMeta)
