"""An EtcdBackup's rules, status and Job: from a picture to what is done and told."""

import json
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.agent.backup.save import Task
from etcd_operator.api import EtcdBackup
from etcd_operator.controllers.backup.plan import obstacle
from etcd_operator.controllers.backup.resources import job_name, removing_job, saving_job
from etcd_operator.controllers.backup.state import HowFar
from etcd_operator.controllers.backup.status import span, status, verdict
from etcd_operator.core.helper.protocol import FINAL, STORE_VARIABLE, TASK_VARIABLE
from support.backups import DONE, MEMBERS, NOW, cluster, job, pod, raw_backup, saving, seen


def test_nothing_is_in_the_way_of_a_backup_of_a_cluster_that_runs() -> None:
    assert obstacle(seen()) is None


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"image": ""}, "ImageUnknown"),
        ({"cluster": None}, "ClusterNotFound"),
        ({"cluster": cluster(bootstrap=None)}, "ClusterNotReady"),
        ({"cluster": cluster(endpoints=None)}, "ClusterNotReady"),
        ({"secrets": {"s3": None}}, "SecretNotFound"),
        ({"secrets": {"s3": frozenset({"AWS_ACCESS_KEY_ID"})}}, "SecretIncomplete"),
        ({"spec": {"store": {"volume": {"claimName": "backups"}}}, "claim": False}, "ClaimNotFound"),
    ],
)
def test_what_is_missing_is_waited_for_and_told(given: dict[str, Any], reason: str) -> None:
    found = obstacle(live := seen(**given))
    assert found is not None
    assert found.reason == reason
    told = status(live, verdict(live, found))
    assert told.state == "Waiting"
    assert (told.summary or "").startswith("Waiting: ")


def test_the_program_understands_what_the_job_tells_it() -> None:
    manifest = saving_job(seen().backup, cluster(), image="operator:1")
    (container,) = manifest["spec"]["template"]["spec"]["containers"]
    told = {each["name"]: each.get("value") for each in container["env"]}
    task = Task.parse(told[TASK_VARIABLE])
    assert task.endpoints["tenant-a-1"] == MEMBERS[1].removeprefix("https://")
    assert (task.name, task.cluster_id, task.verify) == ("nightly", "5b76b8cb1ea6d3b1", "Checksum")
    assert task.certificate in {mount["mountPath"] for mount in container["volumeMounts"]}
    assert json.loads(told[STORE_VARIABLE])["prefix"] == "tenant-a/"


def test_credentials_do_not_pass_through_the_job() -> None:
    (container,) = saving_job(seen().backup, cluster(), image="i")["spec"]["template"]["spec"]["containers"]
    keys = [each for each in container["env"] if each["name"].startswith("AWS_")]
    assert len(keys) == 3
    assert all(each["valueFrom"]["secretKeyRef"]["name"] == "s3" for each in keys)


@pytest.mark.parametrize(
    "store",
    [
        {"s3": {"bucket": "etcd", "serviceAccountName": "backups"}},
        {"gcs": {"bucket": "etcd", "serviceAccountName": "backups"}},
        {"azure": {"account": "etcd", "container": "etcd", "serviceAccountName": "backups"}},
    ],
    ids=lambda store: next(iter(store)),
)
def test_jobs_take_on_the_identity_that_the_store_names(store: dict[str, Any]) -> None:
    backup = seen(spec={"store": store}).backup
    for made in (saving_job(backup, cluster(), image="i"), removing_job(backup, image="i")):
        assert made["spec"]["template"]["spec"]["serviceAccountName"] == "backups"


@pytest.mark.parametrize("asks", [{"serviceAccountName": "backups"}, {"credentialsRef": {"name": "azure"}}])
def test_pods_ask_azure_for_the_identity_of_their_service_account(asks: dict[str, Any]) -> None:
    backup = seen(spec={"store": {"azure": {"account": "etcd", "container": "etcd", **asks}}}).backup
    for made in (saving_job(backup, cluster(), image="i"), removing_job(backup, image="i")):
        label = made["spec"]["template"]["metadata"]["labels"].get("azure.workload.identity/use")
        assert label == ("true" if "serviceAccountName" in asks else None)


@pytest.mark.parametrize("purpose", ["save", "remove"])
def test_a_job_runs_as_restricted_as_can_be_and_without_a_token(purpose: str) -> None:
    backup = seen().backup
    made = saving_job(backup, cluster(), image="i") if purpose == "save" else removing_job(backup, image="i")
    pod = made["spec"]["template"]["spec"]
    assert pod["automountServiceAccountToken"] is False
    assert pod["securityContext"]["runAsNonRoot"]
    assert pod["containers"][0]["securityContext"]["readOnlyRootFilesystem"]
    assert made["spec"]["podFailurePolicy"]["rules"][0]["onExitCodes"]["values"] == [FINAL]


def test_a_backup_that_is_to_be_restored_for_a_trial_brings_an_etcd_of_the_version_that_was_saved() -> None:
    backup = seen(spec={"verify": "Restore"}).backup
    made = saving_job(backup, cluster(version="3.6.16"), image="i")["spec"]
    pod = made["template"]["spec"]
    assert [each["name"] for each in pod["initContainers"]] == ["backup", "fetch", "restore", "etcd"]
    assert [each["name"] for each in pod["containers"]] == ["compare"]
    assert pod["initContainers"][3]["image"].endswith(":v3.6.16")
    assert pod["initContainers"][3]["restartPolicy"] == "Always"
    assert "--client-cert-auth" in pod["initContainers"][3]["command"]
    assert all(each["securityContext"]["readOnlyRootFilesystem"] for each in pod["initContainers"])
    final = [
        rule["onExitCodes"]["containerName"] for rule in made["podFailurePolicy"]["rules"] if "onExitCodes" in rule
    ]
    assert final == ["backup", "fetch", "compare"]


def test_a_trial_that_failed_is_told_in_the_words_of_the_container_that_did() -> None:
    said = {"terminated": {"exitCode": FINAL, "message": json.dumps({"error": "other keys", "final": True})}}
    saved = {"terminated": {"exitCode": 0, "message": json.dumps({"done": DONE})}}
    etcd = {"name": "etcd", "state": {"terminated": {"exitCode": 0, "message": ""}}}
    failed = {
        "metadata": {"name": "p"},
        "status": {
            "phase": "Failed",
            "initContainerStatuses": [saving(saved), etcd],
            "containerStatuses": [{"name": "compare", "state": said}],
        },
    }
    told = verdict(seen(spec={"verify": "Restore"}, job=job("Failed"), pods=(failed,)), None)
    assert (told.state, told.summary) == ("Failed", "Failed: other keys")


def trial(state: dict[str, Any], phase: str = "Failed") -> dict[str, Any]:
    """A pod that has saved the backup, and how the etcd fares that is made of it."""
    saved = {"terminated": {"exitCode": 0, "message": json.dumps({"done": DONE})}}
    began = [saving(saved), {"name": "restore", "state": state}]
    return {"metadata": {"name": "p"}, "status": {"phase": phase, "initContainerStatuses": began}}


NO_ROOM = {"terminated": {"exitCode": 1, "message": "no space left on device"}}
PULLING = {"waiting": {"reason": "ErrImagePull", "message": "no etcd here"}}


@pytest.mark.parametrize(
    ("pod", "trouble"), [(trial(NO_ROOM), "no space left on device"), (trial(PULLING, "Pending"), "no etcd here")]
)
def test_where_only_the_trial_restore_cannot_be_done_the_backup_is_told_as_stored(
    pod: dict[str, Any], trouble: str
) -> None:
    waits = seen(spec={"verify": "Restore"}, job=job(), pods=(pod,))
    told = status(waits, verdict(waits, None))
    assert (told.state, told.revision, told.verified) == ("Running", 118204, "Checksum")
    assert (told.summary or "").startswith("Stored; its trial restore waits: ")
    assert trouble in (told.summary or "")

    standing = told.model_dump(by_alias=True, exclude_none=True, mode="json")
    backup = EtcdBackup.model_validate({**raw_backup(verify="Restore"), "status": standing})
    for pods in ((pod,), ()):  # Kubernetes may have taken them away when it gave the Job up
        given_up = seen(backup=backup, job=job("Failed"), pods=pods)
        told = status(given_up, verdict(given_up, None))
        assert (told.state, told.summary, told.verified) == (
            "Complete",
            "Complete, without a trial restore",
            "Checksum",
        )
        assert "all of it was read back and is what etcd sent; only its trial restore" in told.conditions[0].message
        assert told.snapshot_sha256 == DONE["snapshot_sha256"]


@pytest.mark.parametrize(
    ("flag", "reason"), [({"corrupt": True}, "SavedCorrupt"), ({"confirmed": False}, "SavedWithoutQuorum")]
)
def test_what_speaks_against_a_backup_is_still_told_when_its_pods_are_gone(flag: dict[str, bool], reason: str) -> None:
    pulling = trial(PULLING, "Pending")
    pulling["status"]["initContainerStatuses"][0] = saving(
        {"terminated": {"exitCode": 0, "message": json.dumps({"done": DONE | flag})}}
    )
    waits = seen(spec={"verify": "Restore"}, job=job(), pods=(pulling,))
    standing = status(waits, verdict(waits, None)).model_dump(by_alias=True, exclude_none=True, mode="json")
    backup = EtcdBackup.model_validate({**raw_backup(verify="Restore"), "status": standing})
    told = verdict(seen(backup=backup, job=job("Failed")), None)
    assert (told.state, told.reason) == ("Complete", reason)


@pytest.mark.parametrize(
    ("minutes", "summary"), [(4, "Starting"), (6, "Failed: its pod is on node worker-2, which does not answer")]
)
def test_a_pod_that_its_node_never_ends_is_given_up(minutes: int, summary: str) -> None:
    lost = pod("Running") | {"spec": {"nodeName": "worker-2"}}
    lost["metadata"]["deletionTimestamp"] = f"{NOW - timedelta(minutes=minutes):%Y-%m-%dT%H:%M:%SZ}"
    assert verdict(seen(job=job(), pods=(lost,)), None).summary == summary


def test_a_job_has_a_name_that_fits_a_label_and_is_this_backups_alone() -> None:
    raw = raw_backup()
    long = raw | {"metadata": raw["metadata"] | {"name": "a" * 39 + "." + "b" * 200}}
    assert len(job_name(EtcdBackup.model_validate(long), "remove")) <= 63
    later = raw | {"metadata": raw["metadata"] | {"uid": "ffffffff-1"}}
    assert job_name(EtcdBackup.model_validate(raw), "save") != job_name(EtcdBackup.model_validate(later), "save")


def test_progress_is_told_in_percent_and_bytes() -> None:
    live = seen(job=job(), pods=(pod("Running"),), progress=HowFar(phase="Saving", done=10 << 20, total=25 << 20))
    told = status(live, verdict(live, None))
    assert (told.state, told.summary, str(told.size)) == ("Running", "Saving 40%", "10Mi")


@pytest.mark.parametrize(("phase", "whom"), [("Opening", "store"), ("Connecting", "members")])
def test_who_is_waited_for_before_the_first_byte_is_named(phase: str, whom: str) -> None:
    live = seen(job=job(), pods=(pod("Running"),), progress=HowFar(phase=phase, done=0, total=0))
    told = status(live, verdict(live, None))
    assert (told.summary, told.size) == (f"Starting: asking the {whom}", None)


def test_while_it_is_read_back_the_size_stays_the_whole() -> None:
    live = seen(job=job(), pods=(pod("Running"),), progress=HowFar(phase="Verifying", done=0, total=25 << 20))
    told = status(live, verdict(live, None))
    assert (told.summary, str(told.size)) == ("Verifying 0%", "25Mi")


def test_a_backup_is_complete_once_its_program_said_so() -> None:
    live = seen(job=job(), pods=(pod("Succeeded", json.dumps({"done": DONE})),))
    told = status(live, verdict(live, None))
    assert (told.state, told.summary, str(told.size)) == ("Complete", "Complete", "24Mi")
    assert (told.revision, told.verified, told.took) == (118204, "Checksum", "2s")
    assert told.url == "s3://etcd/tenant-a/nightly.0a1b2c3d.db.zst"
    assert {each.type: each.status for each in told.conditions} == {"Complete": "True", "Failed": "False"}


def test_a_backup_whose_pod_has_yet_to_end_is_complete_where_no_trial_restore_follows() -> None:
    """Else an earlier try's trouble is told as that of a trial restore which nobody asked for."""
    failed = pod("Failed", json.dumps({"error": "no answer in time", "final": False}))
    saved = saving({"terminated": {"exitCode": 0, "message": json.dumps({"done": DONE})}})
    ending = {"metadata": {"name": "p"}, "status": {"phase": "Running", "containerStatuses": [saved]}}
    live = seen(job=job(), pods=(failed, ending))
    assert verdict(live, None).summary == "Complete"


def test_a_backup_of_corrupt_data_says_so() -> None:
    told = verdict(seen(job=job(), pods=(pod("Succeeded", json.dumps({"done": DONE | {"corrupt": True}})),)), None)
    assert (told.state, told.reason, told.summary) == ("Complete", "SavedCorrupt", "Complete, of corrupt data")


def test_a_job_whose_pods_are_gone_tells_why_it_was_given_up() -> None:
    why = {"reason": "DeadlineExceeded", "message": "Job was active longer than specified deadline"}
    given_up = job() | {"status": {"conditions": [{"type": "Failed", "status": "True", **why}]}}
    told = verdict(seen(job=given_up), None)
    assert told.summary == "Failed: Job was active longer than specified deadline (DeadlineExceeded)"


def test_a_try_that_failed_is_told_while_kubernetes_tries_again() -> None:
    said = json.dumps({"error": "etcd/x: the bucket does not exist", "final": False})
    live = seen(job=job(), pods=(pod("Failed", said),))
    told = status(live, verdict(live, None))
    assert (told.state, told.summary) == ("Running", "Trying again: etcd/x: the bucket does not exist")
    again = seen(job=job(), pods=(pod("Failed", said), pod("Pending")))
    assert "the bucket does not exist" in verdict(again, None).message


def test_what_no_other_try_can_mend_is_told_as_such_before_kubernetes_gives_the_job_up() -> None:
    live = seen(job=job(), pods=(pod("Failed", json.dumps({"error": "the keys differ", "final": True})),))
    told = verdict(live, None)
    assert (told.state, told.reason, told.summary) == ("Running", "GivingUp", "Failing: the keys differ")


def test_a_job_that_failed_is_a_backup_that_failed_with_the_last_reason() -> None:
    said = [json.dumps({"error": each, "final": False}) for each in ("first", "last")]
    live = seen(job=job("Failed"), pods=tuple(pod("Failed", each) for each in said))
    told = status(live, verdict(live, None))
    assert (told.state, told.summary) == ("Failed", "Failed: last")
    assert next(each for each in told.conditions if each.type == "Failed").status == "True"


def test_an_evicted_pod_is_told_in_the_words_of_kubernetes() -> None:
    live = seen(job=job(), pods=(pod("Failed", message="The node was low on resource: memory."),))
    assert "low on resource" in verdict(live, None).summary


def test_a_pod_that_cannot_start_tells_why() -> None:
    waiting = [saving({"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}})]
    live = seen(job=job(), pods=(pod("Pending", containerStatuses=waiting),))
    assert verdict(live, None).summary == "Starting: ImagePullBackOff no such image"


def test_a_pod_that_waits_for_a_volume_is_told_with_where_to_look() -> None:
    """Kubernetes tells that in events alone, such as of a volume that only one node can have at a time."""
    waits = pod("Pending", containerStatuses=[saving({"waiting": {"reason": "ContainerCreating"}})])
    for created, summary in (("11:59:40", "Starting"), ("11:58:00", "Starting: `kubectl describe pod p` tells why")):
        waits["metadata"]["creationTimestamp"] = f"2026-12-01T{created}Z"
        assert verdict(seen(job=job(), pods=(waits,)), None).summary.startswith(summary)


def test_an_etcd_of_its_own_that_cannot_start_tells_why() -> None:
    begun = [saving({"terminated": {"exitCode": 0}}), {"name": "restore", "state": {}}]
    live = seen(spec={"verify": "Restore"}, job=job(), pods=(pod("Pending", initContainerStatuses=begun),))
    assert verdict(live, None).summary == "Restoring a copy"
    begun[1]["state"] = {"waiting": {"reason": "ErrImagePull", "message": "no etcd here"}}
    assert verdict(live, None).summary == "Starting: ErrImagePull no etcd here"


def test_a_backup_without_a_quorum_says_so() -> None:
    live = seen(job=job(), pods=(pod("Succeeded", json.dumps({"done": DONE | {"confirmed": False}})),))
    told = verdict(live, None)
    assert (told.state, told.summary) == ("Complete", "Complete, without a quorum")


@pytest.mark.parametrize(("seconds", "text"), [(0, "0s"), (59, "59s"), (60, "1m"), (200, "3m20s"), (7500, "2h5m")])
def test_spans_are_written_as_kubectl_writes_them(seconds: int, text: str) -> None:
    assert span(seconds) == text
