"""Tests validation of EtcdBackupSchedule and EtcdRestore, including the messages, on a real API server."""

import json
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest
import yaml

from devtools.project import ROOT
from etcd_operator.api.base import GROUP
from etcd_operator.api.restore import FINISHED_RESTORE_PHASES, EtcdRestore
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Invalid
from etcd_operator.core.kube.managed_fields import field_set_at
from integration.kubectl import Kubectl, assert_rejected
from support.encryption import IDENTITY, KEY_FILE, OTHER_RECIPIENT, RECIPIENT, with_consent

Manifest = dict[str, Any]
STORE = {"s3": {"bucket": "etcd", "prefix": "a/"}}
LOCATION = {"store": STORE, "name": "a-20261121-0900"}
CLUSTER_REF = {"clusterRef": {"name": "a"}}


@pytest.fixture(autouse=True)
def delete_objects(kubectl: Kubectl) -> Iterator[None]:
    yield
    kubectl.ok("delete", "etcdsched,etcdrestore", "--all", "--wait=false")


def schedule(name: str = "a", /, **spec: Any) -> Manifest:
    return _object(
        "EtcdBackupSchedule", name, with_consent({**CLUSTER_REF, "schedule": "@hourly", "store": STORE, **spec})
    )


def restore(name: str = "a", /, **spec: Any) -> Manifest:
    return _object("EtcdRestore", name, {**CLUSTER_REF, "from": LOCATION, **spec})


def _object(kind: str, name: str, spec: Manifest) -> Manifest:
    metadata = {"name": name}
    return {"apiVersion": "externaletcd.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}


CRON_MESSAGE = "must be a cron expression of five fields"


@pytest.mark.merge
@pytest.mark.parametrize(
    ("manifest", "field", "message"),
    [
        (schedule(schedule="61 * * * *"), "spec.schedule", CRON_MESSAGE),
        (schedule(schedule="0 24 * * *"), "spec.schedule", CRON_MESSAGE),
        (schedule(schedule="* * * *"), "spec.schedule", CRON_MESSAGE),
        (schedule(schedule="0 0 0 1 1 *"), "spec.schedule", CRON_MESSAGE),
        (schedule(schedule="@reboot"), "spec.schedule", CRON_MESSAGE),
        (schedule(timeZone="../etc/passwd"), "spec.timeZone", "should match"),
        (schedule(store={}), "spec.store", "must specify exactly one of s3, gcs, azure or volume"),
        *(
            (
                schedule(store={"s3": {"bucket": "etcd", "endpoint": endpoint, "pathStyle": False}}),
                "spec.store.s3.pathStyle",
                "must be true if endpoint is an IP address",
            )
            for endpoint in ("https://[2001:db8::1]:9000", "https://192.0.2.1")
        ),
        (schedule(verify="None"), "spec.verify", 'supported values: "Checksum", "Restore"'),
        (
            schedule(retention={}),
            "spec.retention",
            "must specify keepLast, maxAge or both. To retain all backups, omit retention",
        ),
        (schedule(tieredRetention={"keepLast": 3}), "spec.tieredRetention", "at least one of keepHourly, keepDaily"),
        (
            schedule(retention={"keepLast": 3}, tieredRetention={"keepDaily": 7}),
            "spec.retention",
            "cannot be combined with spec.tieredRetention",
        ),
        (schedule(retention={"maxAge": "2w"}), "spec.retention.maxAge", "such as 90m or 14d"),
        (schedule(tieredRetention={"keepDaily": 0}), "spec.tieredRetention.keepDaily", "greater than or equal to 1"),
        (schedule(retention={"keepLast": 0}), "spec.retention.keepLast", "greater than or equal to 1"),
        *(
            (schedule(continuous={"interval": interval}), "spec.continuous.interval", "between 1s and 5m")
            for interval in ("500ms", "6m", "1d")
        ),
        (schedule("a" * 43), "<nil>", "metadata.name must have at most 42 characters"),
        (restore(expiresAfter="25h"), "spec.expiresAfter", "must be a duration between 30s and 24h"),
        (
            schedule(store={"s3": {"bucket": "etcd", "endpoint": "http://s3", "caRef": {"name": "ca"}}}),
            "spec.store.s3.caRef",
            "Use an https:// endpoint",
        ),
        (
            schedule(store={"s3": {"bucket": "etcd", "kmsKeyID": "key"}}),
            "spec.store.s3.kmsKeyID",
            "requires serverSideEncryption",
        ),
        (
            schedule(store={"s3": {"bucket": "etcd", "storageClass": "GLACIER"}}),
            "spec.store.s3.storageClass",
            "archive class",
        ),
        (
            schedule(store={"gcs": {"bucket": "etcd", "proxyURL": "http://user:secret@proxy"}}),
            "spec.store.gcs.proxyURL",
            "should match",
        ),
        (restore("a" * 43), "<nil>", "metadata.name must have at most 42 characters"),
    ],
)
def test_invalid_spec_is_rejected_with_a_clear_message(
    kubectl: Kubectl, manifest: Manifest, field: str, message: str
) -> None:
    assert_rejected(kubectl.apply(manifest), field, message)


NAMED, FILE, TIME = {"name": "b"}, {"path": "a.db"}, "2026-01-31T14:02:00Z"


def with_source(source: Manifest) -> dict[str, Manifest]:
    """Return an object of each kind that has a source, by the kind."""
    spec = {**CLUSTER_REF, "from": source}
    specs = {
        "EtcdRestore": spec,
        "EtcdKeyRestore": {**spec, "keys": {"prefix": "/a"}},
        "EtcdCluster": {"bootstrap": {"from": source}},
    }
    return {kind: _object(kind, "a", spec) for kind, spec in specs.items()}


@pytest.mark.merge
@pytest.mark.parametrize(
    ("source", "field", "message"),
    [
        ({}, "", "exactly one of backupRef, scheduleRef"),
        ({"store": STORE, "scheduleRef": NAMED}, "", "exactly one of backupRef, scheduleRef"),
        ({"backupRef": NAMED, "name": "b"}, ".backupRef", "use scheduleRef or store"),
        ({"backupRef": NAMED, "time": TIME}, ".backupRef", "use scheduleRef or store"),
        ({"backupRef": NAMED, "revision": 7}, ".backupRef", "use scheduleRef or store"),
        ({"scheduleRef": NAMED, "snapshot": FILE}, ".snapshot", "requires store"),
        ({"store": STORE, "snapshot": FILE, "name": "b"}, ".snapshot", "Remove those fields"),
        ({"store": STORE, "snapshot": FILE, "revision": 7}, ".snapshot", "Remove those fields"),
        ({"store": STORE, "time": TIME, "revision": 7}, ".revision", "Remove one of them"),
        ({"store": STORE, "time": "15m ago"}, ".time", "date-time"),
    ],
)
def test_every_kind_rejects_an_invalid_source(kubectl: Kubectl, source: Manifest, field: str, message: str) -> None:
    for kind, manifest in with_source(source).items():
        result = kubectl.apply(manifest)
        assert result.returncode != 0
        assert f"spec.{'bootstrap.' if kind == 'EtcdCluster' else ''}from{field}: " in result.stderr
        assert message in result.stderr


@pytest.mark.merge
@pytest.mark.parametrize("place", [{"scheduleRef": NAMED}, {"store": STORE}])
@pytest.mark.parametrize("point", [{}, NAMED, {"time": TIME}, {"revision": 7}, {**NAMED, "revision": 7}])
def test_every_kind_accepts_each_place_and_point(kubectl: Kubectl, place: Manifest, point: Manifest) -> None:
    for manifest in with_source(place | point).values():
        kubectl.ok("create", "--dry-run=server", "-f", "-", stdin=manifest)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ({"store": STORE}, ""),
        ({"scheduleRef": NAMED}, ""),
        ({"store": STORE, **NAMED, "revision": 7}, ""),
        ({"scheduleRef": NAMED, "time": TIME}, ""),
        (None, "with store or scheduleRef"),
        ({"backupRef": NAMED}, "with store or scheduleRef"),
        ({"store": STORE, "snapshot": {"path": "file.db"}}, "without snapshot"),
        ({"store": {"volume": {"claimName": "a"}}}, "requires an object store"),
    ],
)
def test_empty_start_needs_an_object_store(kubectl: Kubectl, source: Manifest | None, message: str) -> None:
    manifest = _object("EtcdCluster", "a", {"bootstrap": {"from": source, "startEmptyIfNoBackup": True}})
    result = kubectl("create", "--dry-run=server", "-f", "-", stdin=manifest)
    assert (result.returncode != 0, message in result.stderr) == (bool(message), True)


def test_cluster_in_memory_has_no_source(kubectl: Kubectl) -> None:
    manifest = _object("EtcdCluster", "a", {"storage": {"medium": "Memory"}, "bootstrap": {"from": LOCATION}})
    assert_rejected(kubectl.apply(manifest), "spec.bootstrap.from", "Use the medium Disk")


@pytest.mark.parametrize("text", ["*/30 * * * *", "0 3 * * mon-fri", "5,35 1-23/2 1 jan,jul *", "@daily"])
def test_common_cron_expressions_are_accepted(kubectl: Kubectl, text: str) -> None:
    kubectl.ok("apply", "-f", "-", stdin=schedule(schedule=text))


def test_schedule_defaults_retain_all_backups(kubectl: Kubectl) -> None:
    kubectl.ok("apply", "-f", "-", stdin=schedule())
    spec = json.loads(kubectl.ok("get", "etcdsched", "a", "-o", "json"))["spec"]
    assert (spec["timeZone"], spec["verify"], spec["concurrencyPolicy"]) == ("UTC", "Checksum", "Forbid")
    assert "retention" not in spec


@pytest.mark.parametrize(
    ("before", "after", "field", "message"),
    [
        (schedule(), {"clusterRef": {"name": "b"}}, "spec.clusterRef", "backups of the previous cluster"),
        (restore(), {"expiresAfter": "1h"}, "spec.expiresAfter", "is immutable"),
        (restore(), {"clusterRef": {"name": "b"}}, "spec.clusterRef", "delete this EtcdRestore and create another"),
        (restore(), {"from": {"name": "b"}}, "spec.from", "delete this EtcdRestore and create another"),
    ],
)
def test_source_and_target_are_immutable(
    kubectl: Kubectl, before: Manifest, after: Manifest, field: str, message: str
) -> None:
    kubectl.ok("apply", "-f", "-", stdin=before)
    patch = ["patch", before["kind"], "a", "--type=merge", "--patch", json.dumps({"spec": after})]
    assert_rejected(kubectl(*patch), field, message)


@pytest.mark.merge
@pytest.mark.parametrize("phase", [None, "Snapshotting", "Completed", "Failed", "Skipped"])
def test_spec_of_a_finished_restore_is_immutable(kubectl: Kubectl, phase: str | None) -> None:
    patch = ("patch", "etcdrestore", "a", "--type=merge", "--patch")
    kubectl.ok("apply", "-f", "-", stdin=restore())
    if phase:
        kubectl.ok(*patch, json.dumps({"status": {"phase": phase}}), "--subresource=status")
    kubectl.ok("apply", "-f", "-", stdin=restore())
    kubectl.ok("label", "etcdrestore", "a", "chart=v2")
    result = kubectl(*patch, json.dumps({"spec": {"safetySnapshot": False}}))
    assert ("is immutable after the restore has finished" in result.stderr) == (phase in FINISHED_RESTORE_PHASES)
    assert (result.returncode != 0) == (phase in FINISHED_RESTORE_PHASES)


ROLLBACK = {"beforeRestore": "earlier"}


@pytest.mark.parametrize(
    ("extra", "message"),
    [
        ({}, ""),
        ({"store": STORE}, "exactly one of"),
        ({"revision": 7}, "cannot be combined with name, time or revision"),
    ],
)
def test_rollback_has_no_other_place_or_point(kubectl: Kubectl, extra: Manifest, message: str) -> None:
    result = kubectl("create", "--dry-run=server", "-f", "-", stdin=restore(**{"from": ROLLBACK | extra}))
    assert (result.returncode != 0, message in result.stderr) == (bool(message), True)


@pytest.mark.parametrize(("validation", "message"), [("strict", "beforeRestore"), ("ignore", "exactly one of")])
@pytest.mark.parametrize(
    "manifest",
    [
        _object("EtcdCluster", "a", {"bootstrap": {"from": ROLLBACK}}),
        _object("EtcdKeyRestore", "a", {**CLUSTER_REF, "from": ROLLBACK, "keys": {"prefix": "/a"}}),
    ],
    ids=["bootstrap", "key restore"],
)
def test_only_a_restore_in_place_can_be_a_rollback(
    kubectl: Kubectl, manifest: Manifest, validation: str, message: str
) -> None:
    result = kubectl("create", "--dry-run=server", f"--validate={validation}", "-f", "-", stdin=manifest)
    assert (result.returncode != 0, message in result.stderr) == (True, True)


def test_managed_fields_date_a_change(kubectl: Kubectl) -> None:
    kubectl.ok("apply", "--server-side", "-f", "-", stdin=restore())
    patch = ("--type=merge", "--patch", json.dumps({"spec": {"safetySnapshot": False}}))
    output = kubectl.ok("patch", "etcdrestore", "a", *patch, "-o", "json", "--show-managed-fields")
    metadata = EtcdRestore.model_validate_json(output).metadata
    assert metadata.creation_timestamp
    tomorrow = metadata.creation_timestamp + timedelta(days=1)
    assert metadata.creation_timestamp <= field_set_at(metadata, "spec", "safetySnapshot", now=tomorrow) < tomorrow
    assert field_set_at(metadata, "spec", "decryption", now=tomorrow) == tomorrow


def test_printer_columns_show_the_status(kubectl: Kubectl) -> None:
    kubectl.ok("apply", "-f", "-", stdin=schedule())
    kubectl.ok("apply", "-f", "-", stdin=restore())
    schedule_status = {
        "phase": "Active",
        "message": "Details.",
        "sizeTrend": "+12% in 7d",
        "lastBackup": {"name": "x", "time": "2026-11-21T09:00:00Z"},
    }
    status = ["--subresource=status", "--type=merge", "--patch"]
    kubectl.ok("patch", "etcdsched", "a", *status, json.dumps({"status": schedule_status}))
    ready = {"type": "Ready", "status": "True", "reason": "R", "message": "m"}
    ready["lastTransitionTime"] = "2026-11-21T09:00:00Z"
    restore_status = {"cluster": "a", "phase": "Completed", "conditions": [ready]}
    kubectl.ok("patch", "etcdrestore", "a", *status, json.dumps({"status": restore_status}))
    head, row = kubectl.ok("get", "etcdsched").splitlines()
    assert head.split() == ["NAME", "CLUSTER", "SCHEDULE", "STATUS", "LAST", "BACKUP", "SIZE", "AGE"]
    assert "Active" in row
    _, row = kubectl.ok("get", "etcdsched", "-o", "wide").splitlines()
    assert row.endswith("Details.")
    assert "+12% in 7d" in row
    head, row = kubectl.ok("get", "etcdrestore").splitlines()
    assert head.split() == ["NAME", "CLUSTER", "BACKUP", "STATUS", "READY", "EXPIRES", "AGE"]
    assert row.split()[2:4] == ["Completed", "True"]


async def test_misspelled_field_is_not_dropped(kube: Kube, namespace: str) -> None:
    manifest = _object("EtcdCluster", "b", {"storage": {"storageClass": "fast"}})
    manifest["metadata"]["namespace"] = namespace
    with pytest.raises(Invalid, match=r"spec\.storage\.storageClass"):
        await kube.create(manifest)


ENCRYPTION = {"recipients": [RECIPIENT]}
NOT_A_PUBLIC_KEY = "must be one age X25519 public key"


def backup(name: str = "a", /, **spec: Any) -> Manifest:
    return _object("EtcdBackup", name, {**CLUSTER_REF, "store": STORE, **spec})


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"encryption": {"recipients": [RECIPIENT, IDENTITY, IDENTITY]}}, "one is a private key"),
        ({"encryption": {"recipients": [KEY_FILE]}}, "one is a private key"),
        ({"encryption": {"recipients": [IDENTITY.lower()]}}, "one is a private key"),
        ({"encryption": {"recipients": [IDENTITY[15:]]}}, NOT_A_PUBLIC_KEY),
        ({"encryption": {"recipients": [RECIPIENT[:-1]]}}, NOT_A_PUBLIC_KEY),
        ({"encryption": {"recipients": [f"{RECIPIENT}\n"]}}, NOT_A_PUBLIC_KEY),
        ({"encryption": {"recipients": ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5"]}}, NOT_A_PUBLIC_KEY),
        ({"encryption": {"recipients": IDENTITY}}, "must be of type array"),
        ({"encryption": {"recipients": []}}, "at least 1 items"),
        ({"encryption": ENCRYPTION, "verify": "Restore"}, "is required if verify is Restore"),
        ({"encryption": {**ENCRYPTION, "identityRef": {"name": "key"}}}, "has no effect unless verify is Restore"),
        ({"encryption": {**ENCRYPTION, "identityRef": {"name": IDENTITY}}, "verify": "Restore"}, "is a private key"),
    ],
)
def test_invalid_encryption_is_rejected_without_quoting_a_key(kubectl: Kubectl, spec: Manifest, message: str) -> None:
    for manifest in (backup(**spec), schedule(**spec)):
        result = kubectl.apply(manifest)
        assert result.returncode != 0
        assert "spec.encryption" in result.stderr
        assert message in result.stderr
        assert IDENTITY[16:] not in result.stderr.upper()


def test_invalid_decryption_is_rejected(kubectl: Kubectl) -> None:
    result = kubectl.apply(restore(decryption={"identityRef": {"name": IDENTITY}}))
    assert_rejected(result, "spec.decryption.identityRef", "is a private key")
    assert IDENTITY not in result.stderr
    cluster = _object("EtcdCluster", "a", {"bootstrap": {"decryption": {"identityRef": {"name": "key"}}}})
    assert_rejected(kubectl.apply(cluster), "spec.bootstrap.decryption", "the cluster would start empty")


def test_acceptance_cannot_be_added_to_a_backup_or_changed(kubectl: Kubectl) -> None:
    kubectl.ok("apply", "-f", "-", stdin=backup("plain"))
    kubectl.ok("apply", "-f", "-", stdin=backup("accepted", acceptClusterID="e1"))
    changed = backup("accepted", acceptClusterID="e2")
    for manifest in (backup("plain", acceptClusterID="e1"), backup("accepted"), changed):
        assert_rejected(kubectl.apply(manifest), "spec.acceptClusterID", "is immutable")
    kubectl.ok("delete", "etcdbackup", "plain", "accepted", "--wait=false")


def test_encryption_of_a_backup_is_immutable(kubectl: Kubectl) -> None:
    kubectl.ok("apply", "-f", "-", stdin=backup("plain"))
    kubectl.ok("apply", "-f", "-", stdin=backup("encrypted", encryption=ENCRYPTION))
    rotated = backup("encrypted", encryption={"recipients": [OTHER_RECIPIENT]})
    for manifest in (backup("plain", encryption=ENCRYPTION), backup("encrypted"), rotated):
        assert_rejected(kubectl.apply(manifest), "spec.encryption", "is immutable")
    kubectl.ok("delete", "etcdbackup", "plain", "encrypted", "--wait=false")


@pytest.mark.parametrize("store", [STORE, {"gcs": {"bucket": "b"}}, {"azure": {"account": "abc", "container": "abc"}}])
def test_schedule_for_an_object_store_needs_recipients_or_consent(kubectl: Kubectl, store: Manifest) -> None:
    plain = schedule(store=store, allowUnencrypted=None)
    refusal = kubectl.apply(plain)
    for advice in ("age-keygen -o backup-key.txt", "age-keygen -y backup-key.txt", "spec.allowUnencrypted"):
        assert_rejected(refusal, "spec.encryption", advice)
    on_volume = schedule(store={"volume": {"claimName": "b"}}, allowUnencrypted=None)
    for allowed in (on_volume, schedule(store=store), schedule(store=store, encryption=ENCRYPTION)):
        kubectl.ok("apply", "-f", "-", stdin=allowed)
        assert_rejected(kubectl.apply(plain), "spec.encryption", "is required for an object store")


def test_consent_to_plain_text_contradicts_encryption(kubectl: Kubectl) -> None:
    for build in (backup, schedule):
        assert_rejected(
            kubectl.apply(build(encryption=ENCRYPTION, allowUnencrypted=True)), "spec.allowUnencrypted", "contradicts"
        )


def test_unencrypted_schedule_of_an_earlier_release_can_be_updated(kubectl: Kubectl) -> None:
    """The CRD has another group, so that the other tests keep theirs."""
    current, earlier = (
        yaml.safe_load((ROOT / "crds/etcdbackupschedules.yaml").read_text().replace(GROUP, "upgrade.example"))
        for _ in range(2)
    )
    del earlier["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["x-kubernetes-validations"]
    for crd in (current, earlier):
        crd["spec"]["names"] = {"kind": "OldSchedule", "plural": "oldschedules"}
        crd["metadata"] = {"name": "oldschedules.upgrade.example"}

    def old(name: str, **spec: Any) -> Manifest:
        head = {"apiVersion": "upgrade.example/v1alpha1", "kind": "OldSchedule"}
        return {**schedule(name, allowUnencrypted=None, **spec), **head}

    kubectl.ok("create", "-f", "-", stdin=earlier)
    try:
        kubectl.ok("wait", "crd/oldschedules.upgrade.example", "--for=condition=Established")
        kubectl.ok("apply", "-f", "-", stdin=old("a"))
        kubectl.ok("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=current)
        assert any(kubectl.apply(old(f"new-{attempt}")).returncode for attempt in range(50))
        kubectl.ok("apply", "-f", "-", stdin=old("a", suspend=True, store={"s3": {"bucket": "moved"}}))
        kubectl.ok("apply", "-f", "-", stdin=old("a", encryption=ENCRYPTION))
        assert_rejected(kubectl.apply(old("a")), "spec.encryption", "is required for an object store")
    finally:
        kubectl("delete", "crd/oldschedules.upgrade.example")
