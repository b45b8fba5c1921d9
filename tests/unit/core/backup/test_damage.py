"""Which failures to read a source mark which EtcdBackup."""

from typing import Any

import pytest

from etcd_operator.api.restore import EtcdRestore
from etcd_operator.core.backup.damage import mark_damaged, shows_damage
from etcd_operator.core.helper.protocol import Failed
from etcd_operator.core.kube.conditions import as_json
from support.merge_patch import merged
from support.restores import LOCATION, NOW, SOURCE, manifest

KNOWN = SOURCE.model_copy(update={"sha256": "aa"})
BACKUP = {
    "metadata": {"name": LOCATION.name},
    "spec": {"clusterRef": {"name": "a"}, "store": as_json(LOCATION.store)},
    "status": {"phase": "Completed", "snapshotSHA256": "aa"},
}


def test_only_a_permanent_failure_of_a_complete_backup_shows_damage() -> None:
    missing = Failed("BackupNotFound", "", retryable=False)
    assert shows_damage(missing, KNOWN)
    assert not shows_damage(missing, SOURCE)
    assert shows_damage(Failed("BackupDamaged", "", retryable=False), SOURCE)
    assert not shows_damage(Failed("BackupDamaged", ""), KNOWN)
    assert not shows_damage(Failed("StoreError", "", retryable=False), KNOWN)


@pytest.mark.parametrize(
    "other",
    [
        {"spec": {"store": {"s3": {"bucket": "replica"}}}},
        {"status": {"snapshotSHA256": "bb"}},
        {"status": {"phase": "Running"}},
    ],
)
def test_another_backup_with_the_name_is_not_marked(other: dict[str, Any]) -> None:
    restore = EtcdRestore.model_validate(manifest())
    assert mark_damaged(BACKUP, KNOWN, Failed("BackupDamaged", ""), restore, NOW)
    assert not mark_damaged(merged(BACKUP, other), KNOWN, Failed("BackupDamaged", ""), restore, NOW)


@pytest.mark.parametrize(("code", "reason"), [("BackupDamaged", "Damaged"), ("BackupNotFound", "Missing")])
def test_only_a_missing_backup_can_return(code: str, reason: str) -> None:
    step = mark_damaged(BACKUP, KNOWN, Failed(code, ""), EtcdRestore.model_validate(manifest()), NOW)
    assert step is not None
    assert (step.status["phase"], step.status["conditions"][0]["reason"]) == ("Failed", reason)
