"""What one round saw of an EtcdBackup: everything that its rules may judge by, and nothing else.

Pure. What was not read is `None` or empty.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal

from etcd_operator.api import EtcdBackup, EtcdCluster
from etcd_operator.controllers.backup.resources import CONTAINER
from etcd_operator.core.backup.identity import stored_backup_id
from etcd_operator.core.kube.names import Manifest

ENDED = ("Complete", "Failed")
#: So long after a pod should have been gone its node is taken for lost. Its Job makes no other one before it has ended.
LOST_AFTER = timedelta(minutes=5)


@dataclass(frozen=True, kw_only=True, slots=True)
class HowFar:
    """What the running program says: its phase, bytes of the snapshot that are done in it, and of all."""

    phase: str
    done: int
    total: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Observation:
    """One observation of an EtcdBackup."""

    backup: EtcdBackup
    raw: Manifest
    at: datetime
    #: The EtcdCluster, `None` where there is none of that name, or where it was not needed.
    cluster: EtcdCluster | None = None
    #: What the programs run from; empty where that is not known.
    image: str = ""
    #: The keys of each Secret that the store names; `None` for one that is not there.
    secrets: Mapping[str, frozenset[str] | None] = field(default_factory=dict)
    #: Whether the claim of a store on a volume is there.
    claim: bool = True
    #: The Job, and its pods from the oldest to the newest.
    job: Manifest | None = None
    pods: tuple[Manifest, ...] = ()
    progress: HowFar | None = None

    @property
    def ended(self) -> bool:
        """Whether the backup is what it will ever be."""
        return self.backup.status.state in ENDED

    @property
    def job_state(self) -> Literal["None", "Running", "Complete", "Failed"]:
        """What Kubernetes says of the Job."""
        if self.job is None:
            return "None"
        ended = self._job_ended
        return "Running" if ended is None else "Complete" if ended["type"] == "Complete" else "Failed"

    @property
    def _job_ended(self) -> Manifest | None:
        """The condition that says that the Job has ended."""
        told: list[Manifest] = ((self.job or {}).get("status") or {}).get("conditions") or []
        return next((each for each in told if each["status"] == "True" and each["type"] in ENDED), None)

    @property
    def job_ended_at(self) -> datetime:
        """When Kubernetes called the Job complete or failed; now where it has not said so."""
        told = (self._job_ended or {}).get("lastTransitionTime")
        return datetime.fromisoformat(told) if told else self.at

    @property
    def job_problem(self) -> str:
        """Why Kubernetes gave the Job up, where its pods can tell nothing any more; empty where it did not."""
        told = self._job_ended if self.job_state == "Failed" else None
        return f"{told.get('message') or 'its Job failed'} ({told.get('reason')})" if told else ""

    @property
    def lost_node(self) -> str:
        """The node that has not ended the newest pod, long after it should have; empty where none is lost."""
        pod = self.pods[-1] if self.pods else None
        gone = pod and pod["metadata"].get("deletionTimestamp")
        if not pod or not gone or pod["status"].get("phase") in ("Succeeded", "Failed"):
            return ""
        return str(pod["spec"].get("nodeName", "")) if self.at - datetime.fromisoformat(gone) > LOST_AFTER else ""

    @property
    def last_words(self) -> tuple[dict[str, Any], ...]:
        """What the pods that ended said, from the oldest to the newest; see `agent.outcome`."""
        return tuple(words for pod in self.pods if (words := _words(pod)) is not None)

    @property
    def result(self) -> dict[str, Any] | None:
        """The manifest of the backup, once a program said that it is whole."""
        return next((words["done"] for words in reversed(self.last_words) if words.get("done")), None)

    @property
    def stored(self) -> dict[str, Any] | None:
        """The manifest of a backup that is whole in the store, whatever becomes of its trial restore."""
        return next((told for pod in reversed(self.pods) if (told := _stored(pod))), None)

    @property
    def backup_id(self) -> str:
        """The ID of the stored backup that the Job reported, or else the ID that the object records."""
        manifest = self.result or self.stored or {}
        return str(manifest.get("backup") or stored_backup_id(self.backup))

    @property
    def refused(self) -> bool:
        """Whether the last try ended with what every other would meet: other keys in the restored etcd, above all."""
        last: dict[str, Any] = next((words for words in reversed(self.last_words) if words.get("error")), {})
        return bool(last.get("final")) or (self._job_ended or {}).get("reason") == "PodFailurePolicy"

    @property
    def problem(self) -> str:
        """Why the last try failed; empty where none did."""
        return next((str(words["error"]) for words in reversed(self.last_words) if words.get("error")), "")


def stage(pod: Manifest) -> str:
    """The container that a pod has got to last, whether it runs or has ended; empty before the first one."""
    begun = ("running", "terminated")
    return next(
        (each["name"] for each in containers(pod) if any(key in (each.get("state") or {}) for key in begun)), ""
    )


def saves(pod: Manifest) -> bool:
    """Whether the program that saves the backup runs in it just now."""
    return any(each["name"] == CONTAINER and "running" in (each.get("state") or {}) for each in containers(pod))


def containers(pod: Manifest) -> list[Manifest]:
    """How its containers fare: the one that the pod has got to last comes first."""
    status = pod.get("status") or {}
    return [*(status.get("containerStatuses") or ()), *reversed(status.get("initContainerStatuses") or ())]


def _stored(pod: Manifest) -> dict[str, Any] | None:
    """What the program said that saves the backup, once it has ended well; others may follow it in the same pod."""
    for each in containers(pod):
        ended = (each.get("state") or {}).get("terminated") or {}
        if each["name"] == CONTAINER and ended.get("exitCode") == 0:
            return (_parsed(str(ended.get("message") or "")) or {}).get("done")
    return None


def _parsed(message: str) -> dict[str, Any] | None:
    """Last words as `agent.outcome` writes them; `None` for any other."""
    try:
        told = json.loads(message)
    except ValueError:
        return None
    return told if isinstance(told, dict) else None


def _words(pod: Manifest) -> dict[str, Any] | None:
    """The last words of the pod's program; in place of them, what Kubernetes says of its end. `None` while it runs."""
    status = pod.get("status") or {}
    if status.get("phase") not in ("Succeeded", "Failed"):
        return None
    ended = [told for each in containers(pod) if (told := (each.get("state") or {}).get("terminated"))]
    # Of a pod that failed, the one that did: those after it have never run.
    failed = [each for each in ended if each.get("exitCode")] if status["phase"] == "Failed" else []
    last: Manifest = next(iter(failed or ended), {})
    said = str(last.get("message") or "")
    told = _parsed(said)
    if told is not None and ("error" in told or status["phase"] == "Succeeded"):
        return told
    if status["phase"] == "Succeeded":
        return {}
    why = status.get("message") or said.strip()[-300:] or last.get("reason") or "unknown"
    return {"error": f"its pod ended: {why}"}
