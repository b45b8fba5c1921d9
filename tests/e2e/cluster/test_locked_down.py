"""The whole life cycle in a namespace with every built-in policy, assigned user IDs, sidecars and tainted nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from devtools.s3_server import S3Server
from e2e.framework.backups import (
    apply_backup,
    pass_a_moment,
    recover_to,
    restore,
    roll_back,
    start_recording,
    wait_backup_state,
    wait_restore_state,
)
from e2e.framework.cluster import Etcd, Manifest, is_true
from e2e.framework.locked_down import ALLOWED_RESOURCES, LABEL_ERROR, REQUIRED_LABELS, TOLERATION, UID_ERROR, lock_down
from etcd_operator.api.schedule import SCHEDULE_LABEL
from etcd_operator.core.kube.names import OLD_DATA
from etcd_operator.core.kube.pod_security import restricted_container

pytestmark = pytest.mark.slow

#: The status must give the reason why a pod does not run within this time.
REPORT_SECONDS = 15.0
OPERATION_SECONDS = 120.0
STORE = {"volume": {"claimName": "backups"}}
LABELS = {"labels": REQUIRED_LABELS}


@pytest.fixture(autouse=True)
def locked_down(etcd: Etcd, tmp_path: Path) -> Iterator[None]:
    with lock_down(etcd.cluster, etcd.namespace, tmp_path):
        yield


def test_life_cycle(etcd: Etcd, s3: S3Server) -> None:
    create(etcd)
    etcdctl(etcd, "put", "greeting", "old")
    back_up(etcd)
    etcdctl(etcd, "put", "greeting", "new")
    restore_and_roll_back(etcd)
    recover_quorum(etcd)
    recover_point_in_time(etcd, s3)

    etcd.patch({"spec": {"healing": {"oldDataRetention": "0s"}}})
    etcd.cluster.wait_for(
        lambda claims: not any(claim["metadata"]["annotations"].get(OLD_DATA) for claim in claims.values()),
        "persistentvolumeclaims",
        etcd.namespace,
        labels=etcd.labels,
        what="old data deleted",
    )

    etcd.delete()
    etcd.cluster.delete("etcdbackups", etcd.namespace, "old")
    etcd.cluster.wait_until_gone("etcdbackups", etcd.namespace, name="old")
    etcd.cluster.wait_until_gone("pods", etcd.namespace)


def create(etcd: Etcd) -> None:
    """Correct the spec step by step, as a user would who follows the status."""
    metadata = {"services": LABELS, "secrets": LABELS}
    etcd.apply(resources=ALLOWED_RESOURCES, proxy={"replicas": 1}, objectMetadata=metadata)
    etcd.wait_condition("PodCreationFailed", "data-a-", LABEL_ERROR, timeout=REPORT_SECONDS)
    etcd.patch({"spec": {"objectMetadata": {"common": LABELS}, "podTemplate": {"metadata": LABELS}}})
    etcd.wait_condition("PodCreationFailed", UID_ERROR, timeout=REPORT_SECONDS)
    etcd.patch({"spec": {"podTemplate": {"userIDs": "Platform"}}})
    etcd.wait_condition("Unschedulable", "untolerated taint", timeout=REPORT_SECONDS)
    etcd.patch({"spec": {"podTemplate": {"spec": {"tolerations": [TOLERATION]}}}})
    etcd.wait_available()
    etcd.wait_condition("ProxiesUnhealthy", "limit", timeout=REPORT_SECONDS)
    etcd.patch({"spec": {"proxy": {"resources": ALLOWED_RESOURCES}}})
    wait_ready(etcd)


def back_up(etcd: Etcd) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups", **LABELS}}
    etcd.cluster.apply({**claim, "spec": spec}, namespace=etcd.namespace)
    etcd.patch({"spec": {"helpers": {"resources": {**ALLOWED_RESOURCES, "requests": {"cpu": "1m"}}}}})
    nowhere = {"spec": {"nodeSelector": {"no": "where"}}}
    apply_backup(etcd, "old", STORE, verify="Restore", deletionPolicy="Delete", helpers={"podTemplate": nowhere})
    wait_message(etcd, "etcdbackups", "old", "limit to request ratio")
    etcd.patch({"spec": {"helpers": {"resources": None}}})  # The operator fits its defaults into the LimitRange.
    wait_message(etcd, "etcdbackups", "old", "didn't match Pod's node affinity/selector", timeout=2 * REPORT_SECONDS)
    apply_backup(etcd, "old", STORE, verify="Restore", deletionPolicy="Delete")
    assert wait_backup_state(etcd, "old", "Completed", timeout=OPERATION_SECONDS)["verified"] == "Restore"
    etcd.cluster.wait_until_gone("jobs", etcd.namespace)

    # The Job retries only if the operator ends the failed pod, in which the sidecar still runs.
    apply_backup(etcd, "failing", {"volume": {"claimName": "backups", "path": "old.json"}})
    etcd.cluster.wait_for(
        lambda jobs: any(job["status"].get("failed") for job in jobs.values()), "jobs", etcd.namespace, what="a failure"
    )
    wait_message(etcd, "etcdbackups", "failing", "old.json")
    etcd.cluster.delete("etcdbackups", etcd.namespace, "failing")


def restore_and_roll_back(etcd: Etcd) -> None:
    unpullable = {"name": "setup", "image": "missing:1", "imagePullPolicy": "Never"}
    admissible = {"resources": ALLOWED_RESOURCES, "securityContext": restricted_container()}
    template = {"spec": {"initContainers": [{**unpullable, **admissible}]}}
    etcd.patch({"spec": {"helpers": {"podTemplate": template}}})
    spec: Manifest = {"clusterRef": {"name": "a"}, "from": {"backupRef": {"name": "old"}}, "safetySnapshot": False}
    restore(etcd, "back", **spec)
    wait_message(etcd, "etcdrestores", "back", "ErrImageNeverPull")
    etcd.patch({"spec": {"helpers": {"podTemplate": None}}})
    wait_restore_state(etcd, "back", "Completed")
    assert read_greeting(etcd) == "old"
    wait_restore_state(etcd, roll_back(etcd, "back", safetySnapshot=False), "Completed")
    wait_ready(etcd)
    assert read_greeting(etcd) == "new"


def recover_quorum(etcd: Etcd) -> None:
    etcd.patch({"spec": {"paused": True}})
    etcd.wait_condition("Paused")
    for member in ("a-1", "a-2"):
        etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, f"data-{member}")
        etcd.kill(member, grace=0)
    etcd.patch({"spec": {"paused": False, "recovery": etcd.recovery_request("a-0", accept_data_loss=True)}})
    etcd.wait_status(
        lambda status: status.get("recovery", {}).get("phase") == "Completed",
        what="recovery",
        timeout=OPERATION_SECONDS,
    )
    wait_ready(etcd)
    assert read_greeting(etcd) == "new"


def recover_point_in_time(etcd: Etcd, s3: S3Server) -> None:
    start_recording(etcd, s3)
    etcdctl(etcd, "put", "greeting", "recorded")
    moment = pass_a_moment()
    etcdctl(etcd, "put", "greeting", "mistake")
    recover_to(etcd, moment)
    wait_ready(etcd)
    assert read_greeting(etcd) == "recorded"
    etcd.cluster.delete("etcdbackupschedules", etcd.namespace, "a")
    etcd.cluster.kubectl("delete", "etcdbackups", "-n", etcd.namespace, "-l", SCHEDULE_LABEL)


def wait_ready(etcd: Etcd) -> None:
    etcd.wait(lambda observed: is_true(observed, "Ready"), what="Ready", timeout=OPERATION_SECONDS)


def wait_message(etcd: Etcd, plural: str, name: str, words: str, *, timeout: float = REPORT_SECONDS) -> None:
    def has_words(observed: Manifest) -> bool:
        return words in observed.get("status", {}).get("message", "")

    etcd.cluster.wait_for_one(has_words, plural, etcd.namespace, name, what=words, timeout=timeout)


def etcdctl(etcd: Etcd, *arguments: str) -> str:
    """Run etcdctl in a member's pod, because the policies reject the usual client pod."""
    tls = ["--cacert=/tls/server/ca.crt", "--cert=/tls/server/tls.crt", "--key=/tls/server/tls.key"]
    command = ["etcdctl", "--endpoints=https://127.0.0.1:2379", "--command-timeout=30s", *tls, *arguments]
    return etcd.cluster.kubectl("-n", etcd.namespace, "exec", "a-0", "--container=etcd", "--", *command).strip()


def read_greeting(etcd: Etcd) -> str:
    return etcdctl(etcd, "get", "greeting", "--print-value-only")
