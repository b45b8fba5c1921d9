"""A step that Kubernetes retries is progress at first and a problem later, for each kind of pod."""

from datetime import timedelta

import pytest

from etcd_operator.controllers.cluster.state.diagnosis import diagnose_claim, diagnose_pod
from etcd_operator.core.helper.status import describe_start_problem
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.pod_setup import describe_setup
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Claim, Pod
from etcd_operator.core.kube.warning_events import WarningEvent
from support.builders import NOW

SLOW, OVERDUE = NOW + timedelta(seconds=90), NOW + timedelta(seconds=150)
METADATA = {"name": "a-0", "creationTimestamp": timestamp(NOW)}


def pending_pod(*conditions: Manifest, waiting: str = "ContainerCreating") -> Pod:
    containers = [{"name": "etcd", "state": {"waiting": {"reason": waiting}}}]
    status = {"phase": "Pending", "conditions": list(conditions), "containerStatuses": containers}
    return Pod({"metadata": METADATA, "spec": {"nodeName": "n", "containers": []}, "status": status})


def unscheduled_pod(message: str) -> Pod:
    condition = {"type": "PodScheduled", "status": "False", "message": message}
    return Pod({"metadata": METADATA, "status": {"phase": "Pending", "conditions": [condition]}})


def warning(reason: str, message: str = "the cause", kind: str = "Pod") -> tuple[WarningEvent]:
    return (WarningEvent(kind=kind, name="a-0", reason=reason, message=message),)


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        ("FailedMount", "failed to sync secret cache"),
        ("FailedAttachVolume", "Multi-Attach error"),
        ("FailedCreatePodSandBox", "failed to assign an IP address"),
        ("NetworkNotReady", "cni plugin not initialized"),
        ("FailedScheduling", "pod has unbound immediate PersistentVolumeClaims"),
        ("FailedScheduling", 'persistentvolumeclaim "data-a-0" not found'),
        ("FailedScheduling", 'persistentvolumeclaim "data-a-0" is being deleted'),
        ("FailedScheduling", "waiting for ephemeral volume controller"),
        ("FailedScheduling", 'running PreBind plugin "VolumeBinding": the object has been modified'),
    ],
)
def test_retried_step_is_progress_until_it_is_overdue(reason: str, cause: str) -> None:
    pod = unscheduled_pod(cause) if reason == "FailedScheduling" else pending_pod()
    events = warning(reason, cause)
    for now in (SLOW, OVERDUE):
        problem = diagnose_pod(pod, events, now)
        assert problem is not None
        assert cause in problem.message
        assert problem.transient == (now == SLOW)
    assert describe_start_problem(pod, events, SLOW) == ""
    assert cause in describe_start_problem(pod, events, OVERDUE)


@pytest.mark.parametrize("pod", [unscheduled_pod("Insufficient cpu"), pending_pod(waiting="ErrImagePull")])
def test_retried_mount_hides_no_other_problem(pod: Pod) -> None:
    problem = diagnose_pod(pod, warning("FailedMount"), SLOW)
    assert problem is not None
    assert not problem.transient
    assert describe_start_problem(pod, warning("FailedMount"), SLOW)


def test_time_without_a_node_does_not_count() -> None:
    pod = pending_pod({"type": "PodScheduled", "status": "True", "lastTransitionTime": timestamp(SLOW)})
    assert "the cause" in describe_setup(pod, warning("FailedMount"), OVERDUE)


@pytest.mark.parametrize("reason", ["FailedMount", "FailedScheduling"])
def test_warning_about_a_completed_step_is_ignored(reason: str) -> None:
    pod = pending_pod({"type": "PodReadyToStartContainers", "status": "True"})
    assert diagnose_pod(pod, warning(reason), OVERDUE) is None


@pytest.mark.parametrize(
    ("cause", "first_reason"),
    [("DeadlineExceeded", "PodStarting"), ('storageclass.storage.k8s.io "typo" not found', "VolumeUnavailable")],
)
def test_provisioning_is_progress_unless_the_class_is_missing(cause: str, first_reason: str) -> None:
    claim = Claim({"metadata": METADATA, "status": {"phase": "Pending"}})
    events = warning("ProvisioningFailed", cause, "PersistentVolumeClaim")
    problems = (diagnose_claim(claim, events, now) for now in (SLOW, OVERDUE))
    assert [problem.reason for problem in problems if problem] == [first_reason, "VolumeUnavailable"]


@pytest.mark.parametrize(("spec", "is_reported"), [({}, True), ({"storageClassName": "slow"}, False)])
def test_missing_default_storage_class_is_named(spec: Manifest, is_reported: bool) -> None:
    claim = Claim({"metadata": METADATA, "spec": spec, "status": {"phase": "Pending"}})
    assert diagnose_claim(claim, (), NOW + timedelta(seconds=20)) is None
    problem = diagnose_claim(claim, (), SLOW)
    assert (problem is not None and "has no StorageClass" in problem.message) == is_reported


def test_helper_pod_names_the_claim_that_is_not_bound() -> None:
    raw = unscheduled_pod("pod has unbound immediate PersistentVolumeClaims").raw
    pod = Pod({**raw, "spec": {"volumes": [{"name": "store", "persistentVolumeClaim": {"claimName": "backups"}}]}})
    assert "`kubectl describe pvc backups`" in describe_setup(pod, (), SLOW)
    assert "`kubectl describe pvc backups`" in describe_start_problem(pod, (), OVERDUE)
