"""The fields that the operator reads from the objects of a kubeadm cluster, with their types and limits.

The user's kubeconfig can point to any server, so the responses are untrusted. Fields that are not listed are dropped.
"""

from typing import Annotated, Any, Required, TypeVar

from pydantic import AfterValidator, Field, TypeAdapter, ValidationError
from typing_extensions import TypedDict

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import parse_timestamp

T = TypeVar("T")


def _validate_time(text: str) -> str:
    parse_timestamp(text)
    return text


_Name = Annotated[str, Field(max_length=253)]
_Time = Annotated[_Name, AfterValidator(_validate_time)]
_Map = Annotated[dict[str, str], Field(max_length=256, fail_fast=True)]
_List = Annotated[list[T], Field(max_length=32, fail_fast=True)]
_Words = Annotated[list[str], Field(fail_fast=True)]


class _Metadata(TypedDict, total=False):
    name: Required[_Name]
    namespace: _Name | None
    uid: Required[_Name]
    resourceVersion: Required[_Name]
    annotations: _Map | None


class _PodMetadata(_Metadata, total=False):
    creationTimestamp: Required[_Time]
    deletionTimestamp: _Time | None
    labels: _Map | None


class _Condition(TypedDict, total=False):
    type: Required[_Name]
    status: _Name
    reason: str | None
    message: str | None
    lastTransitionTime: _Time | None


class _StateDetails(TypedDict, total=False):
    reason: str
    message: str
    exitCode: int
    startedAt: _Time | None
    finishedAt: _Time | None


class _State(TypedDict, total=False):
    waiting: _StateDetails | None
    running: _StateDetails | None
    terminated: _StateDetails | None


class _ContainerStatus(TypedDict, total=False):
    name: _Name
    started: bool | None
    ready: bool
    restartCount: int
    state: _State
    lastState: _State


class _Address(TypedDict):
    ip: _Name


class _PodStatus(TypedDict, total=False):
    phase: _Name
    reason: str
    message: str
    startTime: _Time | None
    podIP: _Name
    podIPs: _List[_Address]
    conditions: _List[_Condition]
    initContainerStatuses: _List[_ContainerStatus]
    containerStatuses: _List[_ContainerStatus]


class _Container(TypedDict, total=False):
    name: Required[_Name]
    command: _Words
    args: _Words


class _PodSpec(TypedDict, total=False):
    nodeName: _Name
    hostNetwork: bool
    restartPolicy: _Name
    containers: Required[_List[_Container]]


class _Pod(TypedDict, total=False):
    metadata: Required[_PodMetadata]
    spec: Required[_PodSpec]
    status: _PodStatus


class _Identity(TypedDict):
    name: _Name
    uid: _Name


class _NodeStatus(TypedDict, total=False):
    conditions: Annotated[list[_Condition], Field(max_length=128, fail_fast=True)]


class _Node(TypedDict, total=False):
    metadata: Required[_Identity]
    status: _NodeStatus


class _NamedObject(TypedDict):
    metadata: _Identity


class _KubeadmData(TypedDict, total=False):
    ClusterConfiguration: str


class _KubeadmConfig(TypedDict, total=False):
    metadata: Required[_Metadata]
    data: _KubeadmData | None


_SCHEMAS: dict[str, TypeAdapter[Any]] = {
    "Pod": TypeAdapter(_Pod),
    "Node": TypeAdapter(_Node),
    "Namespace": TypeAdapter(_NamedObject),
    "Secret": TypeAdapter(_NamedObject),
    "ConfigMap": TypeAdapter(_KubeadmConfig),
}


class InvalidObjectError(Exception):
    """An object of the kubeadm cluster is malformed or too large. The message quotes none of its values."""


def known_fields(kind: str, raw: Manifest) -> Manifest:
    """Return the fields of the object that the operator reads. Raises `InvalidObjectError`."""
    try:
        return {"kind": kind, **_SCHEMAS[kind].validate_python(raw, strict=True)}
    except ValidationError as error:
        path = ".".join(str(part) for part in error.errors(include_input=False)[0]["loc"])
        raise InvalidObjectError(f"the field {path[:200]} of a {kind} is missing, invalid or too large") from None
