"""Tests for diagnosing why a member's pod is not running."""

from typing import Any

import pytest

from etcd_operator.controllers.cluster.state.diagnosis import diagnose_claim, diagnose_pod, diagnose_pod_creation
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.kube.warning_events import WarningEvent
from support.builders import NOW, claim, make_applied, pod, terminated


def log(error: str, message: str = "discovery failed") -> str:
    return f'{{"level":"fatal","msg":"{message}","error":"{error}"}}'


@pytest.mark.parametrize(
    ("state", "reason", "expected_text"),
    [
        ({"waiting": {"reason": "ImagePullBackOff", "message": "not found"}}, "ImageUnavailable", "image etcd:v3"),
        ({"waiting": {"reason": "ErrImagePull"}}, "ImageUnavailable", "ErrImagePull"),
        (
            {"waiting": {"reason": "CreateContainerConfigError", "message": "no key"}},
            "PodStartFailed",
            "no key",
        ),
        (terminated(log("cannot fetch cluster info from peer urls: x")), "DataMissing", "directory is empty"),
        (terminated(log("member 1 has already been bootstrapped")), "DataMissing", "already"),
        (terminated(log("expected --x", "failed to verify flags")), "InvalidOption", "rejected its configuration"),
        (terminated(log("write x: no space left on device")), "DiskFull", "a-1 is full. Raise spec.storage.size"),
        (terminated("", reason="OOMKilled", code=137), "OutOfMemory", "memory limit"),
        (terminated("gibberish", code=2), "EtcdExited", "exit code 2"),
    ],
)
def test_container_failure_is_diagnosed(state: dict[str, Any], reason: str, expected_text: str) -> None:
    problem = diagnose_pod(Pod(pod("a-1", state=state, ready=False)), (), NOW)
    assert problem is not None
    assert problem.reason == reason
    assert expected_text in problem.message
    assert " a-1 " in problem.message


@pytest.mark.parametrize(
    "state", [{"running": {"startedAt": "2026-11-21T09:00:00Z"}}, {"waiting": {}}, terminated(code=0)]
)
def test_normal_container_state_is_not_a_problem(state: dict[str, Any]) -> None:
    assert diagnose_pod(Pod(pod("a-1", state=state)), (), NOW) is None


@pytest.mark.parametrize(
    ("program", "expected_text"),
    [
        ({"state": {"waiting": {"reason": "ErrImagePull"}}}, "Pod a-1 cannot pull image operator:1: ErrImagePull."),
        ({"state": {"waiting": {"reason": "CreateContainerError", "message": "no"}}}, "Pod a-1 cannot start: no."),
        (
            {"state": terminated(Failed("DataInUse", "it is in use").to_json())},
            "Init container commit of pod a-1 failed: it is in use.",
        ),
        (
            {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": terminated("Traceback\nOSError: x")},
            "Init container commit of pod a-1 failed: The container exited with code 1: OSError: x.",
        ),
        ({"state": {"running": {}}, "lastState": terminated("OSError: x")}, ""),
        ({"state": terminated(code=0)}, ""),
    ],
)
def test_init_container_failure_is_diagnosed(program: dict[str, Any], expected_text: str) -> None:
    blocked_pod = pod("a-1", state={"waiting": {"reason": "PodInitializing"}}, ready=False)
    blocked_pod["spec"]["initContainers"] = [{"name": "commit", "image": "operator:1"}]
    blocked_pod["status"]["initContainerStatuses"] = [{"name": "commit", **program}]
    problem = diagnose_pod(Pod(blocked_pod), (), NOW)
    assert (problem.message if problem else "") == expected_text


@pytest.mark.parametrize("started", [False, True])
def test_crash_is_reported_until_etcd_has_started(started: bool) -> None:
    """A crash-looping container runs briefly on every restart, which does not mean that it has recovered."""
    again = pod("a-1", ready=started)
    last = terminated(log("expected --x", "failed to verify flags"))
    again["status"]["containerStatuses"][0] |= {"lastState": last, "started": started}
    assert (diagnose_pod(Pod(again), (), NOW) is None) is started


def test_unschedulable_pod_is_reported_after_delay() -> None:
    """The scheduler may see a new pod before it sees the pod's claim."""
    condition = {"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available"}
    new = pod("a-1", state={"waiting": {}}, conditions=[condition], created="2026-11-21T11:59:58Z")
    assert diagnose_pod(Pod(new), (), NOW) is None
    problem = diagnose_pod(Pod(pod("a-1", state={"waiting": {}}, conditions=[condition])), (), NOW)
    assert problem is not None
    assert (problem.reason, problem.message) == (
        "Unschedulable",
        "Pod a-1 cannot be scheduled: 0/3 nodes are available.",
    )


def test_pod_with_nominated_node_is_not_unschedulable() -> None:
    """The scheduler clears the condition only when it binds the pod, and provisioning a cloud disk takes time."""
    condition = {"type": "PodScheduled", "status": "False", "message": 'persistentvolumeclaim "data-a-1" not found'}
    warning = WarningEvent(kind="Pod", name="a-1", reason="FailedScheduling", message=condition["message"])
    waits = pod("a-1", state={"waiting": {}}, conditions=[condition])
    assert diagnose_pod(Pod(waits), (warning,), NOW) is not None
    waits["status"]["nominatedNodeName"] = "n1"
    assert diagnose_pod(Pod(waits), (warning,), NOW) is None
    refused = WarningEvent(kind="Pod", name="a-1", reason="FailedMount", message="no such secret")
    assert diagnose_pod(Pod(waits), (warning, refused), NOW) is not None


WARNING_EVENTS = (
    WarningEvent(kind="Pod", name="a-1", reason="FailedMount", message="no such secret"),
    WarningEvent(kind="PersistentVolumeClaim", name="data-a-1", reason="ProvisioningFailed", message="no class"),
    WarningEvent(kind="StatefulSet", name="a", reason="FailedCreate", message="exceeded quota"),
)


def test_warning_events_are_reported_after_delay() -> None:
    waiting: dict[str, Any] = {"state": {"waiting": {}}}
    old, new = pod("a-1", **waiting), pod("a-1", created="2026-11-21T11:59:58Z", **waiting)
    problem = diagnose_pod(Pod(old), WARNING_EVENTS, NOW)
    assert problem is not None
    assert problem.message == "Pod a-1 cannot start (FailedMount): no such secret."
    assert diagnose_pod(Pod(new), WARNING_EVENTS, NOW) is None
    assert diagnose_pod(Pod(pod("a-2", **waiting)), WARNING_EVENTS, NOW) is None


def test_provisioning_failure_is_diagnosed() -> None:
    problem = diagnose_claim(Claim(claim(make_applied(), "a-1", phase="Pending")), WARNING_EVENTS, NOW)
    assert problem is not None
    assert (problem.reason, problem.message) == (
        "VolumeUnavailable",
        "PersistentVolumeClaim data-a-1 is not bound: no class.",
    )
    assert diagnose_claim(Claim(claim(make_applied(), "a-1")), WARNING_EVENTS, NOW) is None
    without_warning = claim(make_applied(), "a-2", phase="Pending")
    without_warning["spec"]["storageClassName"] = "standard"
    assert diagnose_claim(Claim(without_warning), WARNING_EVENTS, NOW) is None


def test_rejected_pods_are_diagnosed() -> None:
    problem = diagnose_pod_creation(WARNING_EVENTS)
    assert problem is not None
    assert problem.message == "StatefulSet a cannot create a pod: exceeded quota."
    assert diagnose_pod_creation(WARNING_EVENTS[:2]) is None
