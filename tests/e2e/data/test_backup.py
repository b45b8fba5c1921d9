"""Backups as a user makes them: applied, watched, found in the store, deleted."""

import json
from pathlib import Path
from typing import Any

import pytest

from devtools.s3_server import BUCKET, S3Server
from e2e.framework.cluster import Etcd, Manifest, kill_operator
from etcd_operator.controllers.backup.resources import CONTAINER
from etcd_operator.controllers.backup.state import stage

pytestmark = pytest.mark.slow


def backup(etcd: Etcd, name: str, store: Manifest, **spec: Any) -> None:
    """Apply an EtcdBackup."""
    manifest = {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdBackup",
        "metadata": {"name": name, "namespace": etcd.namespace},
        "spec": {"clusterRef": {"name": etcd.name}, "store": store, **spec},
    }
    etcd.cluster.apply(manifest)


def secrets(etcd: Etcd, s3: S3Server) -> None:
    """What opens the server, as a user applies it."""
    for name, content in (("s3", s3.keys), ("s3-ca", {"ca.crt": s3.authority.cert_pem.decode()})):
        metadata = {"name": name, "namespace": etcd.namespace}
        etcd.cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": content})


def in_bucket(s3: S3Server, **differs: Any) -> Manifest:
    refs = {"credentialsRef": {"name": "s3"}, "caRef": {"name": "s3-ca"}}
    return {"s3": {"bucket": BUCKET, "prefix": "tenant-a/", "endpoint": s3.url, **refs, **differs}}


def wait_state(etcd: Etcd, name: str, state: str, *, timeout: float = 60.0) -> Manifest:
    """The EtcdBackup's status once it is in that state."""
    found = etcd.cluster.wait_for_one(
        lambda seen: seen.get("status", {}).get("state") == state,
        "etcdbackups",
        etcd.namespace,
        name,
        what=f"backup {name} {state}",
        timeout=timeout,
    )
    status: Manifest = found["status"]
    return status


def wait_trial(etcd: Etcd) -> None:
    """Wait until a backup is saved and its trial restore is under way."""

    def under_way(pods: dict[str, Manifest]) -> bool:
        return any(stage(pod) not in ("", CONTAINER) for pod in pods.values())

    labels = "app.kubernetes.io/name=etcd-backup-save"
    etcd.cluster.wait_for(under_way, "pods", etcd.namespace, labels=labels, what="a trial restore", timeout=90)


def stored(s3: S3Server) -> dict[str, Path]:
    return {path.name: path for path in (s3.data / BUCKET).rglob("*") if path.is_file()}


def test_a_backup_lies_in_a_bucket_and_goes_when_it_is_to(etcd: Etcd, s3: S3Server) -> None:
    backup(etcd, "early", in_bucket(s3), verify="Restore", deletionPolicy="Delete")  # before there is an etcd, or keys
    assert "EtcdCluster a" in wait_state(etcd, "early", "Waiting")["summary"]
    etcd.create(members=1)
    etcd.put("greeting", "hello")
    secrets(etcd, s3)
    wait_trial(etcd)
    kill_operator(etcd.cluster)

    done = wait_state(etcd, "early", "Complete", timeout=90)
    assert (done["verified"], done["member"], done["clusterID"]) == ("Restore", "a-0", etcd.status()["clusterID"])
    assert json.loads(stored(s3)["early.json"].read_text())["stored_sha256"] == done["storedSHA256"]
    told = etcd.cluster.kubectl("-n", etcd.namespace, "get", "etcdbak", "early")
    assert "Complete" in told

    etcd.cluster.delete("etcdbackups", etcd.namespace, "early")
    etcd.cluster.wait_until_gone("etcdbackups", etcd.namespace, name="early", timeout=60)
    assert not stored(s3)


def test_what_a_store_refuses_is_told_and_tried_again_once_it_is_mended(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=1)
    secrets(etcd, s3)
    backup(etcd, "late", in_bucket(s3, bucket="not-yet"))
    etcd.cluster.wait_for_one(
        lambda seen: "bucket does not exist" in seen.get("status", {}).get("summary", ""),
        "etcdbackups",
        etcd.namespace,
        "late",
        timeout=60,
    )
    s3.bucket("not-yet")
    assert wait_state(etcd, "late", "Complete", timeout=90)["verified"] == "Checksum"
