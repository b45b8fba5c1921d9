"""Tests the plugin's choice of recipients and private keys."""

import pytest

from etcd_operator.api.backup import EtcdBackup, Verification
from etcd_operator.api.encryption import Encryption
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.backups import choose_decryption, choose_encryption, default_template
from kubectl_etcd.model.key_restores import preview_progress
from kubectl_etcd.model.progress import OperationError
from kubectl_etcd.model.redaction import redact_text
from support import schedules
from support.backups import raw_backup
from support.encryption import IDENTITY, KEY_FILE, OTHER_RECIPIENT, RECIPIENT

PUBLIC = {"recipients": [RECIPIENT]}
KEYS = {"identityRef": {"name": "age-keys"}}


def test_backup_inherits_private_keys_only_for_a_test_restore() -> None:
    inherited = Encryption.model_validate({**PUBLIC, **KEYS})
    assert choose_encryption(inherited, (), None, "Checksum") == PUBLIC
    assert choose_encryption(inherited, (), None, "Restore") == {**PUBLIC, **KEYS}
    assert choose_encryption(inherited, [OTHER_RECIPIENT], None, "None") == {"recipients": [OTHER_RECIPIENT]}
    assert choose_encryption(None, (), None, "Restore") is None


@pytest.mark.parametrize(
    ("recipient", "secret", "verify", "expected"),
    [
        (IDENTITY, None, "Checksum", "must be an age public key"),
        (RECIPIENT, None, "Restore", "Pass --identity-secret"),
        (RECIPIENT, "age-keys", "Checksum", "applies only"),
    ],
    ids=["private key", "no Secret", "unused Secret"],
)
def test_invalid_flags_are_rejected(recipient: str, secret: str | None, verify: Verification, expected: str) -> None:
    with pytest.raises(CommandError, match=expected) as failure:
        choose_encryption(None, [recipient], secret, verify)
    assert IDENTITY not in str(failure.value)


def test_restore_uses_the_secret_of_the_test_restore_by_default() -> None:
    backup = EtcdBackup.model_validate(raw_backup(encryption={**PUBLIC, **KEYS}))
    assert choose_decryption(backup, None) == KEYS
    assert choose_decryption(backup, "other") == {"identityRef": {"name": "other"}}
    assert choose_decryption(EtcdBackup.model_validate(raw_backup()), None) is None


def test_schedules_with_different_encryption_are_ambiguous() -> None:
    manifests = (schedules.manifest(), schedules.manifest(encryption=PUBLIC))
    with pytest.raises(CommandError, match="--schedule"):
        default_template([EtcdBackupSchedule.model_validate(manifest) for manifest in manifests], [])


def test_support_archive_has_no_private_key() -> None:
    assert redact_text(KEY_FILE) == KEY_FILE.replace(IDENTITY, "AGE-SECRET-KEY-REDACTED")


def test_preview_does_not_wait_for_a_private_key() -> None:
    ready = {"type": "Ready", "status": "False", "reason": "IdentityInvalid", "message": "It is encrypted."}
    status = {"phase": "Pending", "conditions": [ready | {"lastTransitionTime": "2027-01-01T00:00:00Z"}]}
    spec = {"clusterRef": {"name": "a"}, "from": {"backupRef": {"name": "b"}}, "keys": {"prefix": "/"}}
    restore = EtcdKeyRestore.model_validate({"metadata": {"name": "r"}, "spec": spec, "status": status})
    with pytest.raises(OperationError, match=r"It is encrypted\. .*--identity-secret"):
        preview_progress(restore)
