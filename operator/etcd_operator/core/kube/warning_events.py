"""Kubernetes Warning events. Some reasons why a pod is not created or does not start appear nowhere else."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta

#: Warning events are ignored until their object has this age, because normal provisioning and mounting also cause them.
WARNING_GRACE_PERIOD = timedelta(seconds=8)


@dataclass(frozen=True, kw_only=True, slots=True)
class WarningEvent:
    """A Warning event about one object, such as a provisioning failure."""

    kind: str
    name: str
    reason: str
    message: str


def find_pod_warning(events: Iterable[WarningEvent], pod: str) -> WarningEvent | None:
    """Return the first event that can explain why the pod does not start.

    Events about failed probes are skipped, because they are from a container that had already started.
    """
    candidates = (event for event in events if event.kind == "Pod" and event.name == pod)
    return next((event for event in candidates if event.reason != "Unhealthy"), None)
