"""Helpers that take backups and restore them as a user would."""

import json
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from uuid import uuid4

from devtools.s3_server import BUCKET, S3Server
from e2e.framework.cluster import Etcd, Manifest
from e2e.framework.locked_down import REQUIRED_LABELS
from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from etcd_operator.core.kube.timestamps import timestamp
from support.encryption import with_consent

#: Time for staging, a restart of all members, and a possible operator crash.
RESTORE_TIMEOUT_SECONDS = 120.0


def _with_consent(etcd: Etcd, spec: Manifest) -> Manifest:
    """Allow plain text, unless the installed release is too old to ask."""
    crd = etcd.cluster.kubectl("get", "crd", "etcdbackups.externaletcd.io", "--output=json")
    return with_consent(spec) if '"allowUnencrypted"' in crd else spec


def apply_backup(etcd: Etcd, name: str, store: Manifest, **spec: Any) -> None:
    """Apply an EtcdBackup."""
    manifest = {
        "apiVersion": "externaletcd.io/v1alpha1",
        "kind": "EtcdBackup",
        "metadata": {"name": name, "namespace": etcd.namespace},
        "spec": _with_consent(etcd, {"clusterRef": {"name": etcd.name}, "store": store, **spec}),
    }
    etcd.cluster.apply(manifest)


def apply_s3_secrets(etcd: Etcd, s3: S3Server) -> None:
    """Apply the Secrets with the S3 server's credentials and CA."""
    for name, content in (("s3", s3.keys), ("s3-ca", {"ca.crt": s3.ca.cert_pem.decode()})):
        metadata = {"name": name, "namespace": etcd.namespace, "labels": REQUIRED_LABELS}
        etcd.cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": content})


def s3_store(s3: S3Server, **overrides: Any) -> Manifest:
    refs = {"credentialsRef": {"name": "s3"}, "caRef": {"name": "s3-ca"}}
    return {"s3": {"bucket": BUCKET, "prefix": "tenant-a/", "endpoint": s3.url, **refs, **overrides}}


def wait_backup_state(etcd: Etcd, name: str, state: str, *, timeout: float = 60.0) -> Manifest:
    """The EtcdBackup's status once it is in that state."""
    return etcd.wait_phase("etcdbackups", name, state, timeout=timeout)


def stored_files(s3: S3Server, prefix: str = "") -> dict[str, Path]:
    """Return the files in the bucket, or in its directory `prefix`, by their base name."""
    return {path.name: path for path in (s3.data / BUCKET / prefix).rglob("*") if path.is_file()}


def store_of(etcd: Etcd, s3: S3Server) -> Manifest:
    """Return a store with a separate prefix for this namespace, because backup names must be unique within a prefix."""
    return s3_store(s3, prefix=f"{etcd.namespace}/")


def restore(etcd: Etcd, name: str, **spec: Any) -> None:
    """Apply an EtcdRestore."""
    head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdRestore"}
    etcd.cluster.apply({**head, "metadata": {"name": name, "namespace": etcd.namespace}, "spec": spec})


def roll_back(etcd: Etcd, earlier: str, **spec: Any) -> str:
    """Apply the EtcdRestore that undoes an earlier one, and return its name."""
    name = f"{earlier}-undo"
    restore(etcd, name, clusterRef={"name": etcd.name}, **{"from": {"beforeRestore": earlier}}, **spec)
    return name


def wait_restore_state(etcd: Etcd, name: str, state: str) -> Manifest:
    """The EtcdRestore's status once it is in that state."""
    return etcd.wait_phase("etcdrestores", name, state, timeout=RESTORE_TIMEOUT_SECONDS)


def send_request(etcd: Etcd, request: str, **more: Any) -> None:
    """Set the restore annotation on the EtcdCluster, as an EtcdRestore would."""
    text = json.dumps({"id": request, **more})
    etcd.patch({"metadata": {"annotations": {RESTORE_ANNOTATION: text}}})


def wait_restore(etcd: Etcd, state: str) -> Manifest:
    current = etcd.wait_status(
        lambda status: status.get("restore", {}).get("phase") == state,
        what=f"restore {state}",
        timeout=RESTORE_TIMEOUT_SECONDS,
    )
    restore_status: Manifest = current["restore"]
    return restore_status


def client_settings(etcd: Etcd) -> dict[str, str]:
    """Return the Service IPs and the client Secret's data, by name."""
    addresses = {
        item["metadata"]["name"]: item["spec"]["clusterIP"]
        for item in etcd.cluster.list("services", etcd.namespace, labels=etcd.labels)
    }
    return {**addresses, **{name: value.hex() for name, value in etcd.secret("client").items()}}


def back_up_greeting(etcd: Etcd, s3: S3Server) -> str:
    """Back up the key `greeting` with the value `old`, and then set it to `new`. Return the backup's unique name."""
    name = f"old-{uuid4().hex[:6]}"
    apply_s3_secrets(etcd, s3)
    etcd.put("greeting", "old")
    apply_backup(etcd, name, store_of(etcd, s3))
    wait_backup_state(etcd, name, "Completed", timeout=90)
    etcd.put("greeting", "new")
    return name


def location_of(etcd: Etcd, s3: S3Server, backup: str) -> Manifest:
    """Refer to a backup by location only, so that its metadata is unknown until the download."""
    return {"store": store_of(etcd, s3), "name": backup}


def start_recording(etcd: Etcd, s3: S3Server, **overrides: Any) -> None:
    """Apply a schedule with continuous backup that has the cluster's name, and wait for its first window."""
    apply_s3_secrets(etcd, s3)
    continuous = {"enabled": True, "interval": "2s"}
    spec = {"clusterRef": {"name": etcd.name}, "schedule": "@yearly", "store": store_of(etcd, s3), **overrides}
    head = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdBackupSchedule", "metadata": {"name": etcd.name}}
    spec = _with_consent(etcd, {**spec, "continuous": continuous})
    etcd.cluster.apply({**head, "spec": spec}, namespace=etcd.namespace)
    schedule = f"etcdbackupschedule/{etcd.name}"
    etcd.cluster.kubectl("wait", "-n", etcd.namespace, schedule, "--for=condition=Ready", "--timeout=2m")


def pass_a_moment() -> str:
    """Return a whole second that follows all earlier writes, and precedes all later ones."""
    time.sleep(2)
    moment = timestamp(datetime.now(UTC))
    time.sleep(1)
    return moment


def recover_to(etcd: Etcd, moment: str) -> None:
    """Restore in place from the schedule of `start_recording`."""
    fields = {"from": {"scheduleRef": {"name": etcd.name}, "time": moment}}
    restore(etcd, "point-in-time", clusterRef={"name": etcd.name}, safetySnapshot=False, **fields)
    wait_restore_state(etcd, "point-in-time", "Completed")
