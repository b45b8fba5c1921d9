"""Tells a slow setup of a pod from a failed one. The setup provides the pod's volumes and its network.

Kubernetes retries each step, and warns in the same words whether or not a later attempt succeeds. Only time tells them
apart.
"""

import re
from collections.abc import Iterable
from datetime import datetime, timedelta

from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.kube.warning_events import WARNING_GRACE_PERIOD, WarningEvent
from etcd_operator.core.problem import sentences

#: How long provisioning counts as progress, and then the setup on the node. The kubelet waits as long for a mount.
SETUP_TIMEOUT = timedelta(minutes=2)

_SETUP_REASONS = {"FailedAttachVolume", "FailedMount", "FailedCreatePodSandBox", "NetworkNotReady"}
#: True after the setup. Some kubelets update it only when they have also pulled the images.
_SETUP_CONDITION = "PodReadyToStartContainers"
#: The scheduler's messages for a pod that waits for a new volume.
_AWAITS_VOLUME = re.compile(
    r'unbound immediate PersistentVolumeClaims|waiting for ephemeral volume controller|PreBind plugin "VolumeBinding"'
)
_MISSING_CLASS = re.compile(r'storageclass\.storage\.k8s\.io "[^"]*" not found')


def find_pod_warning(events: Iterable[WarningEvent], pod: Pod) -> WarningEvent | None:
    """Return the first event that can explain why the pod does not start.

    A failed probe is from a container that had started, and a current scheduling problem is in the pod's conditions.
    """
    obsolete = {"Unhealthy", "FailedScheduling"}
    if pod.condition(_SETUP_CONDITION).status == "True":
        obsolete |= _SETUP_REASONS
    candidates = (event for event in events if event.kind == "Pod" and event.name == pod.name)
    return next((event for event in candidates if event.reason not in obsolete), None)


def describe_setup(pod: Pod | None, events: Iterable[WarningEvent], now: datetime) -> str:
    """Return what a slow setup waits for. Return "" if the pod waits for something else, or after `SETUP_TIMEOUT`."""
    if pod is None or pod.phase != "Pending":
        return ""
    if any(status.running or status.last_exit or status.is_stuck for status in pod.containers):
        return ""
    if is_setup_overdue(pod, now):
        return ""
    scheduled = pod.condition("PodScheduled")
    if scheduled.status == "False":
        # A StatefulSet creates or recreates the claim just before the pod. The scheduler may see the pod first.
        is_claim_unseen = re.search(rf'-{re.escape(pod.name)}" (not found|is being deleted)', scheduled.message)
        if not (is_claim_unseen or _AWAITS_VOLUME.search(scheduled.message)):
            return ""
        return sentences(f"Pod {pod.name} is waiting for its volume: {scheduled.message}", unbound_claim_hint(pod))
    if pod.age(now) <= WARNING_GRACE_PERIOD:
        return ""
    event = find_pod_warning(events, pod)
    if event and event.reason in _SETUP_REASONS:
        return sentences(f"Pod {pod.name} is starting, and Kubernetes is retrying ({event.reason}): {event.message}")
    if event is None and pod.condition(_SETUP_CONDITION).status == "False":
        return f"Pod {pod.name} is waiting for its volumes, network or images."
    return ""


def unbound_claim_hint(pod: Pod) -> str:
    """Return the command that shows why the pod's claims are not bound, or "". The scheduler names no claim."""
    sources = (volume.get("persistentVolumeClaim") for volume in pod.spec.get("volumes") or ())
    claims = " ".join(source["claimName"] for source in sources if source)
    if not claims or "unbound immediate" not in pod.condition("PodScheduled").message:
        return ""
    return f"If this lasts, run `kubectl describe pvc {claims}`, and check the StorageClass."


def is_setup_overdue(pod: Pod, now: datetime) -> bool:
    """Whether the pod is still pending `SETUP_TIMEOUT` after it was scheduled, or created if it has no node."""
    scheduled_at = pod.condition("PodScheduled").changed_at if pod.node else None
    return pod.phase == "Pending" and now - pod.plausible_time(scheduled_at, now) > SETUP_TIMEOUT


def setup_time(pod: Pod, now: datetime) -> timedelta:
    """Return how long the setup took or has taken so far, up to `SETUP_TIMEOUT`."""
    condition = pod.condition(_SETUP_CONDITION)
    ended_at = now if condition.status == "False" else pod.plausible_time(condition.changed_at, now)
    return min(ended_at - pod.created_at, SETUP_TIMEOUT)


def is_provisioning(claim: Claim, event: WarningEvent, now: datetime) -> bool:
    """Whether another attempt of the provisioner may still bind the claim that has this warning."""
    is_retried = event.reason == "ProvisioningFailed" and not _MISSING_CLASS.search(event.message)
    return is_retried and claim.age(now) <= SETUP_TIMEOUT
