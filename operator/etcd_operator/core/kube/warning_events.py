"""Kubernetes Warning events. Some reasons why a pod is not created or does not start appear nowhere else."""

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
