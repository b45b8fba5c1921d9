"""Typed, read-only views of Kubernetes objects.

A view wraps the JSON from the API server without copying it. An optional field that is absent or null reads as its zero
value, as in the Go types. Rarely used fields have no property; read them from `spec`, `status` or `raw`.
"""

import base64
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from typing import Self

from etcd_operator.core.kube.names import Manifest

#: The kubelet's limit for a termination message. Other writers of a status, such as a target cluster, can exceed it.
MAX_STATUS_MESSAGE_CHARS = 4096
#: A reported time can be this far ahead, because the API server's time is known only to the second.
_CLOCK_TOLERANCE = timedelta(seconds=5)


@dataclass(frozen=True, slots=True)
class ObjectCondition:
    """An entry of `status.conditions`. `status` is "True", "False" or "Unknown", or "" if there is no such entry."""

    type: str
    status: str = ""
    reason: str = ""
    message: str = ""
    changed_at: datetime | None = None


@dataclass(frozen=True)
class KubeObject:
    """An object of any kind. The `repr` omits the content, which can be secret."""

    raw: Manifest = field(repr=False)

    @classmethod
    def optional(cls, raw: Manifest | None) -> Self | None:
        """Wrap an object that may not exist."""
        return None if raw is None else cls(raw)

    @classmethod
    def by_name(cls, manifests: Iterable[Manifest]) -> dict[str, Self]:
        """Wrap the items of a list and index them by name."""
        return {raw["metadata"]["name"]: cls(raw) for raw in manifests}

    @property
    def kind(self) -> str:
        return str(self.raw["kind"])

    @property
    def metadata(self) -> Manifest:
        return self.raw.get("metadata") or {}

    @property
    def spec(self) -> Manifest:
        return self.raw.get("spec") or {}

    @property
    def status(self) -> Manifest:
        return self.raw.get("status") or {}

    @property
    def name(self) -> str:
        return str(self.metadata["name"])

    @property
    def namespace(self) -> str:
        return str(self.metadata["namespace"])

    @property
    def uid(self) -> str:
        return str(self.metadata["uid"])

    @property
    def labels(self) -> Mapping[str, str]:
        return self.metadata.get("labels") or {}

    @property
    def annotations(self) -> Mapping[str, str]:
        return self.metadata.get("annotations") or {}

    @property
    def owners(self) -> list[Manifest]:
        return self.metadata.get("ownerReferences") or []

    @property
    def created_at(self) -> datetime:
        return datetime.fromisoformat(self.metadata["creationTimestamp"])

    def age(self, now: datetime) -> timedelta:
        return now - self.created_at

    def plausible_time(self, reported: datetime | None, now: datetime) -> datetime:
        """Return a time in this object's life, as a kubelet, a controller or an agent reported it from its own clock.

        A time that is missing, before the object's creation or in the future is replaced with the creation time. A wait
        that starts at the result is then neither skipped for a new object nor extended by a clock that is ahead.
        """
        if reported is not None and self.created_at <= reported <= now + _CLOCK_TOLERANCE:
            return reported
        return self.created_at

    @property
    def deleted_at(self) -> datetime | None:
        """The `deletionTimestamp`. For a pod, this is the end of its grace period."""
        return _parse_time(self.metadata.get("deletionTimestamp"))

    @property
    def is_terminating(self) -> bool:
        return bool(self.metadata.get("deletionTimestamp"))

    @property
    def phase(self) -> str:
        return self.status.get("phase") or ""

    @property
    def conditions(self) -> list[ObjectCondition]:
        return [_parse_condition(entry) for entry in self.status.get("conditions") or ()]

    def condition(self, type_: str) -> ObjectCondition:
        """Return the condition of this type, which is empty if the object does not report it."""
        entries = (entry for entry in self.status.get("conditions") or () if entry["type"] == type_)
        return _parse_condition(next(entries, {"type": type_}))

    @property
    def is_ready(self) -> bool:
        return self.condition("Ready").status == "True"


@dataclass(frozen=True, slots=True)
class ContainerState:
    """The details of a waiting, running or terminated container."""

    reason: str
    message: str
    exit_code: int | None
    started_at: datetime | None
    finished_at: datetime | None


@dataclass(frozen=True, slots=True)
class ContainerStatus:
    """The kubelet's report about one container. At most one of `waiting`, `running` and `terminated` is set."""

    name: str
    #: Whether the startup probe has passed.
    started: bool
    ready: bool
    restart_count: int
    waiting: ContainerState | None
    running: ContainerState | None
    terminated: ContainerState | None
    #: The exit before the last restart.
    previous_exit: ContainerState | None

    @property
    def last_exit(self) -> ContainerState | None:
        return self.terminated or self.previous_exit

    @property
    def is_stuck(self) -> bool:
        """Whether the container waits because of a problem, such as a missing image or a crash loop."""
        if self.waiting is None or self.waiting.reason in ("ContainerCreating", "PodInitializing"):
            return False
        return bool(self.waiting.reason or self.waiting.message)


class Pod(KubeObject):
    """A pod or a pod template."""

    @property
    def node(self) -> str:
        return self.spec.get("nodeName") or ""

    @property
    def ip(self) -> str:
        return self.status.get("podIP") or ""

    @property
    def ips(self) -> frozenset[str]:
        """All addresses of the pod. A dual-stack pod has two."""
        addresses = (self.ip, *(entry["ip"] for entry in self.status.get("podIPs") or ()))
        return frozenset(filter(None, addresses))

    @property
    def is_finished(self) -> bool:
        return self.phase in ("Succeeded", "Failed")

    @property
    def init_containers(self) -> list[ContainerStatus]:
        return [_parse_container(entry) for entry in self.status.get("initContainerStatuses") or ()]

    @property
    def containers(self) -> list[ContainerStatus]:
        """The statuses of all containers in the order in which they start, including the init containers."""
        return self.init_containers + [_parse_container(entry) for entry in self.status.get("containerStatuses") or ()]

    def container(self, name: str) -> ContainerStatus:
        """Return the status of a container or init container, which is empty until the kubelet reports it."""
        return next((status for status in self.containers if status.name == name), None) or _parse_container({})


class Claim(KubeObject):
    """A PersistentVolumeClaim or a claim template."""

    @property
    def is_bound(self) -> bool:
        return self.phase == "Bound"

    @property
    def volume_name(self) -> str:
        return self.spec.get("volumeName") or ""


class Secret(KubeObject):
    """A Secret."""

    @cached_property
    def data(self) -> dict[str, bytes]:
        """The decoded data, which must not be modified. A value that is not valid base64 counts as missing."""
        data = {}
        for key, value in (self.raw.get("data") or {}).items():
            with suppress(ValueError):
                data[key] = base64.b64decode(value, validate=True)
        return data


class Workload(KubeObject):
    """A StatefulSet or a Deployment."""

    @property
    def replicas(self) -> int:
        return int(self.spec.get("replicas", 1))

    @property
    def template(self) -> Pod:
        return Pod(self.spec["template"])


def annotations_of(live: KubeObject | None) -> Mapping[str, str]:
    """Return the annotations of an object that may not exist."""
    return live.annotations if live else {}


def _parse_time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def _parse_condition(raw: Manifest) -> ObjectCondition:
    return ObjectCondition(
        type=raw["type"],
        status=raw.get("status") or "",
        reason=raw.get("reason") or "",
        message=(raw.get("message") or "")[:MAX_STATUS_MESSAGE_CHARS],
        changed_at=_parse_time(raw.get("lastTransitionTime")),
    )


def _parse_container(raw: Manifest) -> ContainerStatus:
    state = raw.get("state") or {}
    return ContainerStatus(
        name=raw.get("name") or "",
        started=bool(raw.get("started")),
        ready=bool(raw.get("ready")),
        restart_count=raw.get("restartCount") or 0,
        waiting=_parse_state(state.get("waiting")),
        running=_parse_state(state.get("running")),
        terminated=_parse_state(state.get("terminated")),
        previous_exit=_parse_state((raw.get("lastState") or {}).get("terminated")),
    )


def _parse_state(raw: Manifest | None) -> ContainerState | None:
    if raw is None:
        return None
    return ContainerState(
        reason=raw.get("reason") or "",
        message=(raw.get("message") or "")[:MAX_STATUS_MESSAGE_CHARS],
        exit_code=raw.get("exitCode"),
        started_at=_parse_time(raw.get("startedAt")),
        finished_at=_parse_time(raw.get("finishedAt")),
    )
