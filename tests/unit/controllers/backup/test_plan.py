"""Tests for the planning, status, and Jobs of an EtcdBackup."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.agent.backup.save import Task
from etcd_operator.api.backup import EtcdBackup
from etcd_operator.controllers.backup.plan.deletion import plan_deletion
from etcd_operator.controllers.backup.plan.jobs import unblock_job
from etcd_operator.controllers.backup.plan.preconditions import find_problem
from etcd_operator.controllers.backup.plan.rules import plan_backup
from etcd_operator.controllers.backup.resources import build_remove_job, build_save_job, job_name
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.controllers.backup.status import build_status, evaluate_backup, format_age
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.helper.progress import ProgressReport
from etcd_operator.core.helper.protocol import EXIT_PERMANENT, STORE_VARIABLE, TASK_VARIABLE
from etcd_operator.core.kube.names import BACKUP_ID, RESTORE_HISTORY, STORED_BACKUP_FINALIZER
from etcd_operator.core.steps import Create, MergePatch, Plan
from support.backups import (
    MEMBERS,
    NOW,
    SAVE_RESULT,
    backup_observation,
    cluster,
    job,
    pod,
    raw_backup,
    save_container_status,
)
from support.helpers import agent_error, agent_result
from support.merge_patch import merged

STARTING = "Waiting for the backup Job to report progress."
SAVED = "Saved revision 118204 from member tenant-a-1. The checksum was verified."
FAILED = "The backup failed and will not be retried: {}. Any data that it wrote remains in the store."


def test_running_cluster_does_not_block_backup() -> None:
    assert find_problem(backup_observation()) is None


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"image": ""}, "ImageUnknown"),
        ({"cluster": None}, "ClusterNotFound"),
        ({"cluster": cluster(bootstrap=None)}, "ClusterNotReady"),
        ({"cluster": cluster(endpoints=None)}, "ClusterNotReady"),
        ({"cluster": cluster(phase="Hibernated")}, "ClusterHibernated"),
        ({"secrets": {"s3": None}}, "StoreNotReady"),
        ({"secrets": {"s3": frozenset({"AWS_ACCESS_KEY_ID"})}}, "StoreNotReady"),
        ({"spec": {"store": {"volume": {"claimName": "backups"}}}, "claim_exists": False}, "StoreNotReady"),
    ],
)
def test_missing_prerequisite_sets_pending_phase(given: dict[str, Any], reason: str) -> None:
    problem = find_problem(observed := backup_observation(**given))
    assert problem is not None
    assert problem.reason == reason
    result = build_status(observed, evaluate_backup(observed, problem))
    assert result.phase == "Pending"
    assert (result.message, result.conditions[2].status) == (problem.message, "False")


def test_agent_can_parse_job_environment() -> None:
    manifest = build_save_job(backup_observation().backup, ProtectedEtcd.of(cluster()), image="operator:1")
    (container,) = manifest["spec"]["template"]["spec"]["containers"]
    env = {item["name"]: item.get("value") for item in container["env"]}
    task = Task.parse(env[TASK_VARIABLE])
    assert task.endpoints["tenant-a-1"] == MEMBERS[1].removeprefix("https://")
    assert (task.name, task.cluster_id, task.verify) == ("nightly", "5b76b8cb1ea6d3b1", "Checksum")
    assert task.certificate in {mount["mountPath"] for mount in container["volumeMounts"]}
    assert json.loads(env[STORE_VARIABLE])["prefix"] == "tenant-a/"


def test_job_references_credentials_by_secret() -> None:
    (container,) = build_save_job(backup_observation().backup, ProtectedEtcd.of(cluster()), image="i")["spec"][
        "template"
    ]["spec"]["containers"]
    keys = [item for item in container["env"] if item["name"].startswith("AWS_")]
    assert len(keys) == 3
    assert all(item["valueFrom"]["secretKeyRef"]["name"] == "s3" for item in keys)


@pytest.mark.parametrize(
    "store",
    [
        {"s3": {"bucket": "etcd", "serviceAccountName": "backups"}},
        {"gcs": {"bucket": "etcd", "serviceAccountName": "backups"}},
        {"azure": {"account": "etcd", "container": "etcd", "serviceAccountName": "backups"}},
    ],
    ids=lambda store: next(iter(store)),
)
def test_jobs_use_store_service_account(store: dict[str, Any]) -> None:
    backup = backup_observation(spec={"store": store}).backup
    for manifest in (
        build_save_job(backup, ProtectedEtcd.of(cluster()), image="i"),
        build_remove_job(backup, None, image="i"),
    ):
        assert manifest["spec"]["template"]["spec"]["serviceAccountName"] == "backups"


@pytest.mark.parametrize("identity", [{"serviceAccountName": "backups"}, {"credentialsRef": {"name": "azure"}}])
def test_azure_service_account_enables_workload_identity(identity: dict[str, Any]) -> None:
    backup = backup_observation(spec={"store": {"azure": {"account": "etcd", "container": "etcd", **identity}}}).backup
    for manifest in (
        build_save_job(backup, ProtectedEtcd.of(cluster()), image="i"),
        build_remove_job(backup, None, image="i"),
    ):
        label = manifest["spec"]["template"]["metadata"]["labels"].get("azure.workload.identity/use")
        assert label == ("true" if "serviceAccountName" in identity else None)


@pytest.mark.parametrize("purpose", ["save", "remove"])
def test_job_is_restricted_and_has_no_token(purpose: str) -> None:
    backup = backup_observation().backup
    manifest = (
        build_save_job(backup, ProtectedEtcd.of(cluster()), image="i")
        if purpose == "save"
        else build_remove_job(backup, None, image="i")
    )
    pod = manifest["spec"]["template"]["spec"]
    assert pod["automountServiceAccountToken"] is False
    assert pod["securityContext"]["runAsNonRoot"]
    assert pod["containers"][0]["securityContext"]["readOnlyRootFilesystem"]
    assert manifest["spec"]["podFailurePolicy"]["rules"][0]["onExitCodes"]["values"] == [EXIT_PERMANENT]


def test_restore_verification_uses_cluster_etcd_version() -> None:
    backup = backup_observation(spec={"verify": "Restore"}).backup
    manifest = build_save_job(backup, ProtectedEtcd.of(cluster(version="3.6.18")), image="i")["spec"]
    pod = manifest["template"]["spec"]
    assert [item["name"] for item in pod["initContainers"]] == ["backup", "fetch", "restore", "etcd"]
    assert [item["name"] for item in pod["containers"]] == ["compare"]
    assert pod["initContainers"][3]["image"].endswith(":v3.6.18")
    assert pod["initContainers"][3]["restartPolicy"] == "Always"
    assert "--client-cert-auth" in pod["initContainers"][3]["command"]
    assert all(item["securityContext"]["readOnlyRootFilesystem"] for item in pod["initContainers"])
    final = [
        rule["onExitCodes"]["containerName"] for rule in manifest["podFailurePolicy"]["rules"] if "onExitCodes" in rule
    ]
    assert final == ["backup", "fetch", "compare"]


def test_failed_verification_reports_container_error() -> None:
    termination = {
        "terminated": {"exitCode": EXIT_PERMANENT, "message": json.dumps(agent_error("other keys", retryable=False))}
    }
    saved = {"terminated": {"exitCode": 0, "message": json.dumps(agent_result(SAVE_RESULT))}}
    etcd = {"name": "etcd", "state": {"terminated": {"exitCode": 0, "message": ""}}}
    failed = {
        "metadata": {"name": "p"},
        "status": {
            "phase": "Failed",
            "initContainerStatuses": [save_container_status(saved), etcd],
            "containerStatuses": [{"name": "compare", "state": termination}],
        },
    }
    result = evaluate_backup(backup_observation(spec={"verify": "Restore"}, job=job("Failed"), pods=(failed,)), None)
    assert (result.phase, result.message) == ("Failed", FAILED.format("other keys"))


def verification_pod(state: dict[str, Any], phase: str = "Failed") -> dict[str, Any]:
    """Build a pod that has saved the backup and whose `restore` container is in the given state."""
    saved = {"terminated": {"exitCode": 0, "message": json.dumps(agent_result(SAVE_RESULT))}}
    statuses = [save_container_status(saved), {"name": "restore", "state": state}]
    return {"metadata": {"name": "p"}, "status": {"phase": phase, "initContainerStatuses": statuses}}


NO_SPACE = {"terminated": {"exitCode": 1, "message": "no space left on device"}}
PULLING = {"waiting": {"reason": "ErrImagePull", "message": "image not found"}}


@pytest.mark.parametrize(
    ("pod", "cause"),
    [
        (verification_pod(NO_SPACE), "no space left on device"),
        (verification_pod(PULLING, "Pending"), "image not found"),
    ],
)
def test_backup_completes_if_restore_verification_cannot_run(pod: dict[str, Any], cause: str) -> None:
    waiting = backup_observation(spec={"verify": "Restore"}, job=job(), pods=(pod,))
    result = build_status(waiting, evaluate_backup(waiting, None))
    assert (result.phase, result.revision, result.verified) == ("Running", 118204, "Checksum")
    assert (result.message or "").startswith("The backup is stored, but its test restore is delayed. ")
    assert cause in (result.message or "")

    existing = result.model_dump(by_alias=True, exclude_none=True, mode="json")
    backup = EtcdBackup.model_validate({**raw_backup(verify="Restore"), "status": existing})
    for pods in ((pod,), ()):  # Kubernetes may delete the pods when the Job fails.
        failed_job = backup_observation(backup=backup, job=job("Failed"), pods=pods)
        result = build_status(failed_job, evaluate_backup(failed_job, None))
        assert (result.phase, result.conditions[0].reason, result.verified) == (
            "Completed",
            "RestoreNotTested",
            "Checksum",
        )
        assert "The checksum was verified. The test restore could not run: " in result.conditions[0].message
        assert result.snapshot_sha256 == SAVE_RESULT["snapshot_sha256"]


@pytest.mark.parametrize(
    ("flag", "reason"), [({"corrupt": True}, "SourceCorrupt"), ({"confirmed": False}, "SavedWithoutQuorum")]
)
def test_backup_warning_survives_pod_deletion(flag: dict[str, bool], reason: str) -> None:
    pulling = verification_pod(PULLING, "Pending")
    pulling["status"]["initContainerStatuses"][0] = save_container_status(
        {"terminated": {"exitCode": 0, "message": json.dumps(agent_result(SAVE_RESULT | flag))}}
    )
    waiting = backup_observation(spec={"verify": "Restore"}, job=job(), pods=(pulling,))
    existing = build_status(waiting, evaluate_backup(waiting, None)).model_dump(
        by_alias=True, exclude_none=True, mode="json"
    )
    backup = EtcdBackup.model_validate({**raw_backup(verify="Restore"), "status": existing})
    result = evaluate_backup(backup_observation(backup=backup, job=job("Failed")), None)
    assert (result.phase, result.reason) == ("Completed", reason)


@pytest.mark.parametrize(
    ("minutes", "expected_message"),
    [(4, STARTING), (6, FAILED.format("The pod is on node worker-2, which is unreachable"))],
)
def test_pod_stuck_terminating_fails_backup(minutes: int, expected_message: str) -> None:
    lost = pod("Running") | {"spec": {"nodeName": "worker-2"}}
    lost["metadata"]["deletionTimestamp"] = f"{NOW - timedelta(minutes=minutes):%Y-%m-%dT%H:%M:%SZ}"
    assert evaluate_backup(backup_observation(job=job(), pods=(lost,)), None).message == expected_message


def test_job_name_is_unique_and_fits_label() -> None:
    raw = raw_backup()
    long = raw | {"metadata": raw["metadata"] | {"name": "a" * 39 + "." + "b" * 200}}
    assert len(job_name(EtcdBackup.model_validate(long), "remove")) <= 63
    later = raw | {"metadata": raw["metadata"] | {"uid": "ffffffff-1"}}
    assert job_name(EtcdBackup.model_validate(raw), "save") != job_name(EtcdBackup.model_validate(later), "save")


def test_progress_is_reported_in_percent_and_bytes() -> None:
    observed = backup_observation(
        job=job(), pods=(pod("Running"),), progress=ProgressReport(phase="Saving", done=10 << 20, total=25 << 20)
    )
    result = build_status(observed, evaluate_backup(observed, None))
    assert (result.phase, result.message, str(result.size)) == ("Running", "Saving the snapshot (40%).", "10Mi")


@pytest.mark.parametrize(("phase", "target"), [("Opening", "store"), ("Connecting", "members")])
def test_starting_message_names_store_or_members(phase: str, target: str) -> None:
    observed = backup_observation(
        job=job(), pods=(pod("Running"),), progress=ProgressReport(phase=phase, done=0, total=0)
    )
    result = build_status(observed, evaluate_backup(observed, None))
    assert (result.message, result.size) == (f"Connecting to the {target}.", None)


def test_full_size_is_reported_during_verification() -> None:
    observed = backup_observation(
        job=job(), pods=(pod("Running"),), progress=ProgressReport(phase="Verifying", done=0, total=25 << 20)
    )
    result = build_status(observed, evaluate_backup(observed, None))
    assert (result.message, str(result.size)) == ("Verifying the snapshot (0%).", "25Mi")


def test_url_names_the_upload_that_completed_the_backup() -> None:
    message = json.dumps(agent_result({**SAVE_RESULT, "upload": 2}))
    observed = backup_observation(job=job(), pods=(pod("Succeeded", message),))
    report = evaluate_backup(observed, None)
    result = build_status(observed, report)
    assert result.url == "s3://etcd/tenant-a/nightly.0a1b2c3d-2.db.zst"
    without_pods = replace(observed, backup=observed.backup.model_copy(update={"status": result}), pods=())
    assert build_status(without_pods, report).url == result.url


def test_backup_completes_when_agent_reports_success() -> None:
    observed = backup_observation(job=job(), pods=(pod("Succeeded", json.dumps(agent_result(SAVE_RESULT))),))
    result = build_status(observed, evaluate_backup(observed, None))
    assert (result.phase, result.message, str(result.size)) == ("Completed", SAVED, "24Mi")
    assert (result.revision, result.verified, result.duration) == (118204, "Checksum", "2s")
    assert result.url == "s3://etcd/tenant-a/nightly.0a1b2c3d.db.zst"
    assert {item.type: item.status for item in result.conditions} == {
        "Complete": "True",
        "Failed": "False",
        "Ready": "True",
    }


def test_backup_without_restore_verification_completes_before_pod_ends() -> None:
    """Otherwise an earlier attempt's error is reported as the failure of a test restore that was not requested."""
    failed = pod("Failed", json.dumps(agent_error("no answer in time")))
    saved = save_container_status({"terminated": {"exitCode": 0, "message": json.dumps(agent_result(SAVE_RESULT))}})
    ending = {"metadata": {"name": "p"}, "status": {"phase": "Running", "containerStatuses": [saved]}}
    observed = backup_observation(job=job(), pods=(failed, ending))
    assert evaluate_backup(observed, None).message == SAVED


def test_backup_of_corrupt_data_is_flagged() -> None:
    result = evaluate_backup(
        backup_observation(
            job=job(), pods=(pod("Succeeded", json.dumps(agent_result(SAVE_RESULT | {"corrupt": True}))),)
        ),
        None,
    )
    assert (result.phase, result.reason) == ("Completed", "SourceCorrupt")
    assert "CORRUPT alarm" in result.message
    conditions = build_status(backup_observation(), result).conditions
    assert {item.type: item.status for item in conditions} == {"Complete": "True", "Failed": "False", "Ready": "False"}


def test_failed_job_without_pods_reports_job_condition() -> None:
    cause = {"reason": "DeadlineExceeded", "message": "Job was active longer than specified deadline"}
    failed_job = job() | {"status": {"conditions": [{"type": "Failed", "status": "True", **cause}]}}
    result = evaluate_backup(backup_observation(job=failed_job), None)
    assert result.message == FAILED.format("Job was active longer than specified deadline (DeadlineExceeded)")


def test_failed_attempt_is_reported_during_retry() -> None:
    termination = json.dumps(agent_error("etcd/x: the bucket does not exist"))
    observed = backup_observation(job=job(), pods=(pod("Failed", termination),))
    result = build_status(observed, evaluate_backup(observed, None))
    assert (result.phase, result.message) == (
        "Running",
        "The Job is retrying. The last attempt failed: etcd/x: the bucket does not exist.",
    )
    again = backup_observation(job=job(), pods=(pod("Failed", termination), pod("Pending")))
    assert "the bucket does not exist" in evaluate_backup(again, None).message


def test_permanent_error_is_reported_before_job_fails() -> None:
    observed = backup_observation(
        job=job(), pods=(pod("Failed", json.dumps(agent_error("the keys differ", retryable=False))),)
    )
    result = evaluate_backup(observed, None)
    assert (result.phase, result.reason, result.message) == (
        "Running",
        "Failing",
        "The backup cannot be retried. The last attempt failed: the keys differ.",
    )


def test_failed_job_reports_last_error() -> None:
    termination = [json.dumps(agent_error(item)) for item in ("first", "last")]
    observed = backup_observation(job=job("Failed"), pods=tuple(pod("Failed", item) for item in termination))
    result = build_status(observed, evaluate_backup(observed, None))
    assert (result.phase, result.message) == ("Failed", FAILED.format("last"))
    assert next(item for item in result.conditions if item.type == "Failed").status == "True"


def test_eviction_message_is_reported() -> None:
    observed = backup_observation(job=job(), pods=(pod("Failed", message="The node was low on resource: memory."),))
    assert "low on resource" in evaluate_backup(observed, None).message


def test_container_waiting_reason_is_reported() -> None:
    waiting = [save_container_status({"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}})]
    observed = backup_observation(job=job(), pods=(pod("Pending", containerStatuses=waiting),))
    assert evaluate_backup(observed, None).message == "Container backup cannot start: ImagePullBackOff: no such image."


def test_slow_container_creation_suggests_kubectl_describe() -> None:
    """Kubernetes reports causes such as a volume attached to another node only in events."""
    waiting = pod("Pending", containerStatuses=[save_container_status({"waiting": {"reason": "ContainerCreating"}})])
    for created, expected_message in (
        ("11:59:40", STARTING),
        ("11:58:00", "Run `kubectl describe pod p` to find the cause."),
    ):
        waiting["metadata"]["creationTimestamp"] = f"2026-12-01T{created}Z"
        assert evaluate_backup(backup_observation(job=job(), pods=(waiting,)), None).message.endswith(expected_message)


def test_restore_container_waiting_reason_is_reported() -> None:
    statuses = [save_container_status({"terminated": {"exitCode": 0}}), {"name": "restore", "state": {}}]
    observed = backup_observation(
        spec={"verify": "Restore"}, job=job(), pods=(pod("Pending", initContainerStatuses=statuses),)
    )
    assert evaluate_backup(observed, None).message == "Running a test restore."
    statuses[1]["state"] = {"waiting": {"reason": "ErrImagePull", "message": "image not found"}}
    assert evaluate_backup(observed, None).message == "Container restore cannot start: ErrImagePull: image not found."


def test_backup_without_quorum_is_flagged() -> None:
    observed = backup_observation(
        job=job(), pods=(pod("Succeeded", json.dumps(agent_result(SAVE_RESULT | {"confirmed": False}))),)
    )
    result = evaluate_backup(observed, None)
    assert (result.phase, result.message) == (
        "Completed",
        f"{SAVED} The cluster had no quorum, so recent writes may be missing.",
    )


@pytest.mark.parametrize(("seconds", "text"), [(0, "0s"), (59, "59s"), (60, "1m"), (200, "3m20s"), (7500, "2h5m")])
def test_durations_use_kubectl_format(seconds: int, text: str) -> None:
    assert format_age(seconds) == text


def patched_backup(**patch: Any) -> EtcdBackup:
    return EtcdBackup.model_validate(merged(raw_backup(), patch))


def starts_job(plan: Plan) -> bool:
    return any(isinstance(step, Create) for step in plan.steps)


def written_annotations(observed: Observation) -> set[str]:
    patches = (step.body for step in plan_backup(observed).steps if isinstance(step, MergePatch))
    return {key for patch in patches for key in patch["metadata"]["annotations"]}


@pytest.mark.parametrize(
    "given",
    [
        {"backup": patched_backup(status={"phase": "Completed"})},
        {"backup": patched_backup(status={"phase": "Failed"})},
        {"cluster": cluster(clusterID=None)},
        {"spec": {"encryption": {"recipients": ["age1" + "q" * 58]}}},
    ],
)
def test_backup_is_not_saved_twice_or_with_unusable_inputs(given: dict[str, Any]) -> None:
    assert starts_job(plan_backup(backup_observation()))
    assert not plan_backup(backup_observation(**given)).steps


@pytest.mark.parametrize(
    ("finalizers", "is_deleted"), [([STORED_BACKUP_FINALIZER], True), (["example.com/other"], False)]
)
def test_stored_backup_is_kept_after_its_finalizer_was_removed(finalizers: list[str], is_deleted: bool) -> None:
    backup = patched_backup(metadata={"finalizers": finalizers}, spec={"deletionPolicy": "Delete"})
    assert starts_job(plan_deletion(backup_observation(backup=backup))) == is_deleted


def test_recreated_backup_does_not_get_the_history_of_the_present_cluster() -> None:
    observed = backup_observation(cluster=cluster(restoreHistory=["e1/replaced"]))
    recreated = patched_backup(metadata={"annotations": {BACKUP_ID: "home/nightly/earlier"}})
    assert RESTORE_HISTORY in written_annotations(observed)
    assert RESTORE_HISTORY not in written_annotations(replace(observed, backup=recreated))


def test_unreadable_backup_id_is_neither_used_nor_overwritten() -> None:
    observed = backup_observation(job=job("Failed"))
    unreadable = replace(observed, backup=patched_backup(metadata={"annotations": {BACKUP_ID: "home/nightly/.."}}))
    assert BACKUP_ID in written_annotations(observed)
    assert BACKUP_ID not in written_annotations(unreadable)
    assert unreadable.backup_id == observed.backup_id


def test_only_a_stalled_pod_is_stopped() -> None:
    observed = backup_observation(job=job(), pods=[merged(pod("Running"), {"metadata": {"uid": "u"}})])
    assert unblock_job(observed) == ()
    assert [step.action() for step in unblock_job(replace(observed, new_stall="No progress."))] == ["patch Pod p"]


@pytest.mark.parametrize(("status", "has_succeeded"), [("True", True), ("False", False)])
def test_job_is_complete_only_if_its_condition_is_true(status: str, has_succeeded: bool) -> None:
    raw = job() | {"status": {"conditions": [{"type": "Complete", "status": status}]}}
    assert backup_observation(job=raw).has_succeeded == has_succeeded
