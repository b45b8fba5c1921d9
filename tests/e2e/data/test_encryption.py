"""An encrypted backup with a test restore, a restore with the wrong key, and one with the right key."""

import pytest

from devtools.s3_server import BUCKET, S3Server
from e2e.framework.backups import (
    apply_backup,
    apply_s3_secrets,
    restore,
    store_of,
    wait_backup_state,
    wait_restore_state,
)
from e2e.framework.cluster import Etcd
from support.encryption import KEY_FILE, OTHER_IDENTITY, RECIPIENT, identity_secret

pytestmark = pytest.mark.slow


def test_encrypted_backup_is_restored_only_with_its_key(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=1)
    apply_s3_secrets(etcd, s3)
    for name, key in (("right", KEY_FILE), ("wrong", OTHER_IDENTITY)):
        etcd.cluster.apply(identity_secret(key, name=name, namespace=etcd.namespace))
    right, wrong = ({"identityRef": {"name": name}} for name in ("right", "wrong"))
    etcd.put("greeting", "old")
    apply_backup(etcd, "old", store_of(etcd, s3), verify="Restore", encryption={"recipients": [RECIPIENT], **right})
    backup = wait_backup_state(etcd, "old", "Completed", timeout=120)
    assert (backup["verified"], backup["encrypted"]) == ("Restore", True)
    etcd.put("greeting", "new")

    pod_uid = etcd.pods()["a-0"]["metadata"]["uid"]
    request = {"clusterRef": {"name": "a"}, "from": {"store": store_of(etcd, s3), "name": "old"}}
    restore(etcd, "wrong", **request, decryption=wrong, safetySnapshot=False)
    assert "No private key in Secret wrong" in wait_restore_state(etcd, "wrong", "Failed")["message"]
    assert etcd.pods()["a-0"]["metadata"]["uid"] == pod_uid
    assert etcd.read_from("a-0", "greeting") == "new"
    wait_backup_state(etcd, "old", "Completed")

    restore(etcd, "right", **request, decryption=right)
    snapshot = wait_restore_state(etcd, "right", "Completed")["safetySnapshot"]
    assert etcd.read_from("a-0", "greeting") == "old"
    assert wait_backup_state(etcd, snapshot, "Completed")["encrypted"]
    stored = list((s3.data / BUCKET / etcd.namespace).glob("*.db.*"))
    assert [path.read_bytes()[:21] for path in stored] == [b"age-encryption.org/v1"] * 2
