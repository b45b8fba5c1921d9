"""The fields that all kinds have."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from etcd_operator.api.base import API_VERSION, BY_TYPE, ApiModel, Condition, KindInfo, ObjectMeta
from etcd_operator.api.limits import Truncated

Conditions = Annotated[tuple[Condition, ...], Truncated(16), Field(json_schema_extra=BY_TYPE)]


class ResourceStatus(ApiModel):
    """The base of each kind's status."""

    observed_generation: int | None = None
    """The metadata.generation that this status is based on. It is -1 until the operator has processed the object."""


class CustomResource(ApiModel):
    """The base of each kind. A subclass narrows `kind`, and adds its `spec` and `status`."""

    info: ClassVar[KindInfo]

    api_version: Literal["externaletcd.io/v1alpha1"] = API_VERSION
    kind: str
    metadata: ObjectMeta = Field(default_factory=ObjectMeta)
