"""Scheduled backups and their retention."""

from dataclasses import replace

import pytest

from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import (
    apply_backup,
    apply_s3_secrets,
    s3_store,
    start_recording,
    store_of,
    stored_files,
    wait_backup_state,
)
from e2e.framework.cluster import Etcd, Manifest, fresh_namespace
from localcluster.cluster import Cluster as LocalCluster
from support.encryption import with_consent

pytestmark = pytest.mark.slow

OLD = "a-20260101-0000"


def schedule(etcd: Etcd, store: Manifest, **spec: object) -> Manifest:
    """Build an EtcdBackupSchedule that has the cluster's name and runs every minute."""
    return {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdBackupSchedule",
        "metadata": {"name": etcd.name, "namespace": etcd.namespace},
        "spec": with_consent({"clusterRef": {"name": etcd.name}, "schedule": "* * * * *", "store": store, **spec}),
    }


def test_schedule_creates_backup_and_prunes_old_one(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=1)
    apply_s3_secrets(etcd, s3)
    apply_backup(etcd, OLD, s3_store(s3))
    etcd.cluster.kubectl("-n", etcd.namespace, "label", "etcdbak", OLD, f"externaletcd.io/schedule={etcd.name}")
    wait_backup_state(etcd, OLD, "Completed")
    etcd.cluster.apply(schedule(etcd, s3_store(s3), retention={"keepLast": 1}))
    status = wait_for_new_backup(etcd, OLD)
    etcd.cluster.apply(schedule(etcd, s3_store(s3), retention={"keepLast": 1}, suspend=True))
    assert {item["type"]: item["status"] for item in status["conditions"]} == {
        "UpToDate": "True",
        "Degraded": "False",
        "Ready": "True",
    }
    etcd.cluster.wait_until_gone("etcdbackups", etcd.namespace, name=OLD, timeout=60)
    left = stored_files(s3, s3_store(s3)["s3"]["prefix"])
    assert f"{status['lastBackup']['name']}.json" in left
    assert not [name for name in left if name.startswith(OLD)]


def wait_for_new_backup(etcd: Etcd, previous: str = "") -> Manifest:
    """Return the status of the schedule once its last backup is another one."""
    return dict(
        etcd.cluster.wait_for_one(
            lambda raw: raw.get("status", {}).get("lastBackup", {}).get("name", previous) != previous,
            "etcdbackupschedules",
            etcd.namespace,
            etcd.name,
            what="a scheduled backup",
            timeout=150,
        )["status"]
    )


def test_second_store_is_restored_while_the_first_is_gone(etcd: Etcd, s3: S3Server) -> None:
    """The first store has continuous backup, which the plugin prefers. The restore includes its safety snapshot."""
    plugin = Plugin(etcd.cluster.kubeconfig, etcd.namespace)
    etcd.create(members=1)
    start_recording(etcd, s3)
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "second", "namespace": etcd.namespace}
    etcd.cluster.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim})
    etcd.cluster.apply(schedule(etcd, {"volume": {"claimName": "second"}}, schedule="@yearly") | {"metadata": metadata})
    etcd.put("greeting", "old")
    s3.stop()
    try:
        plugin.run("backup", etcd.name, "--schedule", "second")
        etcd.put("greeting", "new")
        plugin.run("restore", etcd.name, "--schedule", "second", "--latest", "--yes")
    finally:
        s3.start()
    assert etcd.read("greeting") == "old"


def test_backups_without_an_etcdbackup_expire_beside_a_drill(etcd: Etcd, s3: S3Server) -> None:
    store = store_of(etcd, s3)
    etcd.create(members=1)
    apply_s3_secrets(etcd, s3)
    etcd.put("key", "value")
    etcd.cluster.apply(schedule(etcd, store))
    orphaned = wait_for_new_backup(etcd)["lastBackup"]["name"]
    etcd.cluster.delete("etcdbackups", etcd.namespace, orphaned)

    with fresh_namespace(etcd.cluster) as namespace:
        drill = replace(etcd, namespace=namespace)
        apply_s3_secrets(drill, s3)
        drill.create(members=1, bootstrap={"from": {"store": store}})
        drill.cluster.apply(schedule(drill, store))
        of_drill = wait_for_new_backup(drill)["lastBackup"]["name"]
        reason = '--for=jsonpath={.status.conditions[?(@.type=="Ready")].reason}'
        etcd.cluster.kubectl("-n", namespace, "wait", "etcdsched", etcd.name, f"{reason}=StoreShared", "--timeout=30s")
        assert f"{orphaned}.json" in stored_files(s3, etcd.namespace)

        etcd.cluster.apply(schedule(etcd, store, retention={"keepLast": 1}))
        status = etcd.cluster.wait_for_one(
            lambda raw: bool(raw["status"].get("internal", {}).get("expiredAfter")),
            "etcdbackupschedules",
            etcd.namespace,
            etcd.name,
            what="the deletion of orphaned backups",
            timeout=150,
        )["status"]
        assert status["phase"] == "Active"
        left = {name.partition(".")[0] for name in stored_files(s3, etcd.namespace)}
        assert (orphaned in left, of_drill in left) == (False, True)


def test_new_schedule_tests_its_store_at_once(etcd: Etcd, s3: S3Server) -> None:
    """The access key has the line break that `echo KEY | base64` adds."""
    etcd.create(members=1)
    apply_s3_secrets(etcd, s3)
    metadata = {"name": "s3", "namespace": etcd.namespace}
    keys = {name: f"{value}\n" for name, value in s3.keys.items()}
    etcd.cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": keys})
    etcd.cluster.apply(schedule(etcd, s3_store(s3, bucket="typo"), schedule="@yearly"))
    target = ("etcdbackupschedules", etcd.namespace, etcd.name)
    etcd.cluster.wait_for_one(
        lambda raw: "NoSuchBucket" in raw.get("status", {}).get("message", ""),
        *target,
        what="the store's error",
        timeout=60,
    )
    etcd.cluster.apply(schedule(etcd, s3_store(s3), schedule="@yearly", retention={"keepLast": 1}))
    etcd.cluster.kubectl("-n", etcd.namespace, "wait", "etcdsched", etcd.name, "--for=condition=Ready", "--timeout=60s")
    etcd.cluster.wait_for(
        lambda pods: not any(name.endswith("-store") for name in pods),
        "pods",
        etcd.namespace,
        what="no test pod",
        timeout=30,
    )
    assert not [name for name in stored_files(s3) if "store-check" in name]
    assert etcd.cluster.list("etcdbackups", etcd.namespace) == []


def test_rollback_of_the_volume_pauses_retention_although_etcd_has_caught_up(
    etcd: Etcd, local: LocalCluster, s3: S3Server
) -> None:
    def run(script: str) -> None:
        node, container = etcd.container("a-0")
        signal = f'signal() {{ ctr -n k8s.io tasks kill -s "$1" {container}; }}'
        result = local.exec(node, ["sh", "-ec", f"{signal}; cd {etcd.volume_folder('a-0')}; {script}"])
        assert result.returncode == 0, result

    etcd.create(members=1)
    apply_s3_secrets(etcd, s3)
    etcd.put("kept", "yes")
    run("signal SIGSTOP; cp -a . ../copy; signal SIGCONT")
    etcd.put("lost", "yes")
    apply_backup(etcd, OLD, store_of(etcd, s3))
    etcd.cluster.kubectl("-n", etcd.namespace, "label", "etcdbak", OLD, f"externaletcd.io/schedule={etcd.name}")
    wait_backup_state(etcd, OLD, "Completed")

    run("signal SIGSTOP; rm -rf ./*; cp -a ../copy/. .; signal SIGKILL")
    etcd.wait_event("TimelineStarted", "behind revision 3 ", timeout=90)
    etcd.wait_reconciled()
    for key in ("new", "newer"):
        etcd.put(key, "yes")
    etcd.cluster.apply(schedule(etcd, store_of(etcd, s3), retention={"keepLast": 1}, schedule="@yearly"))
    status = etcd.cluster.wait_for_one(
        lambda observed: bool(observed.get("status", {}).get("heldBackups")),
        "etcdbackupschedules",
        etcd.namespace,
        etcd.name,
        what="a held backup",
        timeout=90,
    )["status"]
    assert [backup["name"] for backup in status["heldBackups"]] == [OLD]
    assert f"--from {OLD} --at 3" in status["message"]


def test_cluster_on_restored_pvcs_records_a_new_timeline(etcd: Etcd, s3: S3Server) -> None:
    """Velero restores a PVC with its annotations and a new UID, and binds it to a copy of the volume."""
    cluster, target = etcd.cluster, ("etcdbackupschedules", etcd.namespace, etcd.name)
    etcd.create(members=1)
    etcd.put("kept", "yes")
    start_recording(etcd, s3)
    cluster_id, (claim,) = etcd.status()["clusterID"], etcd.claims().values()
    name, volume = claim["metadata"]["name"], claim["spec"]["volumeName"]

    etcd.delete_client_pod()  # The next cluster has other certificates.
    etcd.delete()
    cluster.kubectl("-n", etcd.namespace, "delete", "pvc", name)
    cluster.kubectl("patch", "pv", volume, "-p", '{"spec": {"claimRef": null}}')
    annotations = {key: value for key, value in claim["metadata"]["annotations"].items() if "externaletcd.io" in key}
    metadata = {"name": name, "namespace": etcd.namespace, "labels": claim["metadata"]["labels"]}
    metadata["annotations"] = annotations
    cluster.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim["spec"]})
    etcd.create(members=1)
    cluster.kubectl("patch", "pv", volume, "-p", '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}')
    etcd.wait_event("TimelineStarted", "new PVCs")

    def records_another_timeline(observed: Manifest) -> bool:
        *_, window = observed["status"].get("recoveryWindows") or [{"end": ""}]
        return "end" not in window and window["clusterID"] != cluster_id and "heldBackups" in observed["status"]

    status = cluster.wait_for_one(records_another_timeline, *target, what="a new timeline", timeout=120)["status"]
    assert [backup["clusterID"] for backup in status["heldBackups"]] == [cluster_id]
    assert (etcd.status()["clusterID"], etcd.read("kept")) == (cluster_id, "yes")
