"""The status of an UnmanagedEtcd, and the NetworkPolicies of the pods that reach it."""

from collections.abc import Callable
from dataclasses import asdict, replace
from datetime import timedelta
from typing import Any

import pytest
from pydantic import TypeAdapter, ValidationError

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.status import HelpersStatus
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.unmanaged import UnmanagedEtcd, UnmanagedEtcdStatus
from etcd_operator.controllers.backup.plan.network_policy import build_job_policy
from etcd_operator.controllers.backup.resources import build_save_job
from etcd_operator.controllers.backup.state import Observation as BackupObservation
from etcd_operator.controllers.keyrestore.resources import build_run
from etcd_operator.controllers.schedule.resources import recorder_policy
from etcd_operator.controllers.unmanaged.resources import monitor_policy
from etcd_operator.controllers.unmanaged.state import Observation
from etcd_operator.controllers.unmanaged.status import (
    CERTIFICATE_WARNING_PERIOD,
    SILENCE_GRACE_SECONDS,
    build_status,
    status_events,
)
from etcd_operator.core.backup.etcd_access import endpoints_of
from etcd_operator.core.backup.lineage import cluster_timeline_id
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.helper.monitor import EtcdFacts, MemberFacts, MonitorReport, UnmanagedReason
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import CLIENT_OF, Manifest
from support import backups
from support.restores import NOW, SOURCE

URL = "https://192.0.2.1:2379"
METADATA = {"name": "host", "namespace": "ns", "uid": "u", "generation": 1}
MEMBER = MemberFacts(name="cp-1", client_urls=(URL,), url=URL, role="Leader", version="3.6.4")
FACTS = EtcdFacts(cluster_id="c1", data_id="d1", revision=10, version="3.6.4", members=(MEMBER,), size_bytes=100 << 20)
UNREACHABLE = MonitorReport(reason=UnmanagedReason.UNREACHABLE, message="No endpoint responds as etcd.")
ETCD = UnmanagedEtcd.model_validate({"metadata": METADATA, "spec": {"endpoints": [URL], "tlsRef": {"name": "tls"}}})
NEW = Observation(etcd=ETCD, at=NOW, agent=HelpersStatus(image="i"))


def report_with(**facts: Any) -> MonitorReport:
    return MonitorReport(facts=replace(FACTS, **facts))


def after_first_check(**changes: Any) -> Observation:
    """Observe a healthy etcd whose status is Ready."""
    checked = replace(NEW, report=report_with())
    etcd = ETCD.model_copy(update={"status": build_status(checked)})
    return replace(checked, **{"etcd": etcd, **changes})


def summary(status: UnmanagedEtcdStatus) -> tuple[str | None, ...]:
    """Return the phase, and the reasons of Ready and Degraded."""
    reasons = {condition.type: condition.reason for condition in status.conditions}
    return status.phase, reasons["Ready"], reasons["Degraded"]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ("Pending", "Starting", "Starting")),
        ({"agent": None}, ("Unknown", "NotMonitored", "NotMonitored")),
        ({"silent_seconds": SILENCE_GRACE_SECONDS}, ("Unknown", "NotMonitored", "NotMonitored")),
        ({"report": report_with()}, ("Ready", "AsExpected", "AsExpected")),
        ({"report": UNREACHABLE}, ("Unavailable", "Unreachable", "Unreachable")),
        ({"report": report_with(alarms=("NOSPACE",))}, ("Degraded", "AsExpected", "Alarm")),
        (
            {"report": report_with(members=(MEMBER, MemberFacts(name="cp-2")))},
            ("Degraded", "AsExpected", "MemberUnreachable"),
        ),
        ({"report": report_with(), "has_namesake": True}, ("Degraded", "AsExpected", "NameConflict")),
        ({"report": report_with(version="3.7.99")}, ("Ready", "AsExpected", "AsExpected")),
        ({"report": report_with(version="3.8.0-alpha.0")}, ("Degraded", "AsExpected", "UnsupportedServer")),
        ({"report": report_with(version="4.0.0")}, ("Degraded", "AsExpected", "UnsupportedServer")),
    ],
)
def test_phase_and_conditions(changes: dict[str, Any], expected: tuple[str, ...]) -> None:
    assert summary(build_status(replace(NEW, **changes))) == expected


def test_learner_does_not_count_for_the_quorum() -> None:
    members = (MEMBER, MemberFacts(name="cp-2"), replace(MEMBER, name="cp-3", is_voter=False, role="Learner"))
    assert build_status(replace(NEW, report=report_with(members=members))).quorum == "1/2"


def test_unreachable_etcd_keeps_its_identity_and_loses_its_members() -> None:
    observed = after_first_check(report=UNREACHABLE)
    status, before = build_status(observed), observed.etcd.status
    assert (status.cluster_id, status.timeline_id, status.version) == ("c1", before.timeline_id, "3.6.4")
    assert (status.quorum, status.members) == (None, ())
    assert [(event.type, event.reason) for event in status_events(observed, status)] == [("Warning", "Unreachable")]


@pytest.mark.parametrize(
    ("remaining", "text"),
    [
        (CERTIFICATE_WARNING_PERIOD + timedelta(days=1), ""),
        (CERTIFICATE_WARNING_PERIOD - timedelta(days=1), "The client certificate expires at"),
        (timedelta(days=-1), "The client certificate expired at"),
    ],
)
def test_certificate_expiry_is_announced(remaining: timedelta, text: str) -> None:
    report = replace(report_with(), certificate_expiry=int((NOW + remaining).timestamp()))
    status = build_status(after_first_check(report=report))
    assert status.certificate_expires_at == NOW + remaining
    assert status.phase == ("Degraded" if text else "Ready")
    assert text in (status.message or "")


def test_short_lived_certificate_does_not_always_warn() -> None:
    start, expiry = (int((NOW + timedelta(days=days)).timestamp()) for days in (-14, 7))
    report = replace(report_with(), certificate_start=start, certificate_expiry=expiry)
    assert build_status(after_first_check(report=report)).phase == "Ready"


def test_expired_certificate_is_named_when_etcd_rejects_it() -> None:
    report = MonitorReport(reason=UnmanagedReason.INVALID_CREDENTIALS, certificate_expiry=int(NOW.timestamp()) - 1)
    status = build_status(after_first_check(report=report))
    assert summary(status) == ("Unavailable", "InvalidCredentials", "CertificateExpiring")
    assert "Renew it in Secret tls." in (status.message or "")


@pytest.mark.parametrize(("mebibytes", "shown"), [(109, 100), (91, 100), (111, 111), (89, 89)])
def test_size_changes_only_by_more_than_a_tenth(mebibytes: int, shown: int) -> None:
    size = build_status(after_first_check(report=report_with(size_bytes=mebibytes << 20))).db_size
    assert size is not None
    assert size.bytes == shown << 20


def test_status_does_not_change_with_the_revision_or_the_time() -> None:
    observed = after_first_check(report=report_with(revision=1000), at=NOW + timedelta(hours=1))
    assert build_status(observed) == observed.etcd.status


@pytest.mark.parametrize(
    ("seconds", "phase"), [(SILENCE_GRACE_SECONDS - 1, "Ready"), (SILENCE_GRACE_SECONDS, "Unknown")]
)
def test_silent_monitor_has_a_grace_period(seconds: float, phase: str) -> None:
    assert build_status(after_first_check(report=None, silent_seconds=seconds)).phase == phase


def test_new_endpoints_have_no_grace_period() -> None:
    observed = after_first_check(report=None)
    edited = as_json(observed.etcd) | {"metadata": METADATA | {"generation": 2}}
    edited["spec"]["endpoints"] = ["https://192.0.2.9:2379"]
    assert build_status(replace(observed, etcd=UnmanagedEtcd.model_validate(edited))).phase == "Pending"


def unmanaged() -> ProtectedEtcd:
    return ProtectedEtcd.of(after_first_check().etcd)


def backup_of(cluster: ProtectedEtcd) -> EtcdBackup:
    return EtcdBackup.model_validate(backups.raw_backup(clusterRef=as_json(cluster.reference)))


def backup_policy(cluster: ProtectedEtcd) -> Manifest | None:
    backup = backup_of(cluster)
    observed = BackupObservation(backup=backup, raw=as_json(backup), at=NOW, cluster=cluster)
    return build_job_policy(observed, build_save_job(backup, cluster, image="i"), "operator")


def schedule_policy(cluster: ProtectedEtcd) -> Manifest | None:
    spec = {"clusterRef": as_json(cluster.reference), "schedule": "@daily", "store": {"s3": {"bucket": "etcd"}}}
    return recorder_policy(EtcdBackupSchedule.model_validate({"metadata": METADATA, "spec": spec}), cluster, "op")


def key_restore_policy(cluster: ProtectedEtcd) -> Manifest | None:
    source = {"backupRef": {"name": "b"}}
    spec = {"clusterRef": as_json(cluster.reference), "from": source, "keys": {"prefix": "/app"}}
    run = build_run(EtcdKeyRestore.model_validate({"metadata": METADATA, "spec": spec}), cluster, SOURCE)
    return run.task.build_policy({}, "operator")


def grants_egress(policy: Manifest | None) -> bool:
    return policy is not None and ("Egress" in policy["spec"]["policyTypes"] or "egress" in policy["spec"])


@pytest.mark.parametrize("build_policy", [backup_policy, schedule_policy, key_restore_policy])
def test_only_pods_of_an_etcd_cluster_get_egress(build_policy: Callable[[ProtectedEtcd], Manifest | None]) -> None:
    assert grants_egress(build_policy(ProtectedEtcd.of(backups.cluster())))
    assert not grants_egress(build_policy(unmanaged()))


def test_monitor_gets_no_egress() -> None:
    assert not grants_egress(monitor_policy(ETCD, "operator"))


def test_backup_pod_is_no_client_of_an_etcd_cluster_with_the_same_name() -> None:
    job = build_save_job(backup_of(unmanaged()), unmanaged(), image="i")
    assert CLIENT_OF not in job["spec"]["template"]["metadata"]["labels"]


def test_edits_of_other_fields_keep_the_discovered_endpoints() -> None:
    other_url = "https://192.0.2.2:2379"
    other = replace(MEMBER, name="cp-2", client_urls=(other_url,), url=other_url)
    status = build_status(replace(NEW, report=report_with(members=(MEMBER, other))))
    metadata = ETCD.metadata.model_copy(update={"generation": 4})
    edited = ETCD.model_copy(update={"metadata": metadata, "status": status})
    assert endpoints_of(edited) == (URL, other_url)
    moved = edited.model_copy(update={"spec": ETCD.spec.model_copy(update={"endpoints": ("https://192.0.2.9:2379",)})})
    assert other_url not in endpoints_of(moved)


def test_corrected_endpoints_return_to_the_earlier_timeline() -> None:
    etcd, timeline_ids = ETCD, []
    for cluster_id in ("c1", "c2", "c1"):
        status = build_status(replace(NEW, etcd=etcd, report=report_with(cluster_id=cluster_id)))
        etcd = etcd.model_copy(update={"status": status})
        timeline_ids.append(cluster_timeline_id(ProtectedEtcd.of(etcd)))
    assert timeline_ids[0] == timeline_ids[2] != timeline_ids[1]


def test_alarm_stays_while_etcd_is_unreachable() -> None:
    etcd = ETCD.model_copy(update={"status": build_status(replace(NEW, report=report_with(alarms=("NOSPACE",))))})
    assert summary(build_status(replace(NEW, etcd=etcd, report=UNREACHABLE))) == ("Unavailable", "Unreachable", "Alarm")


@pytest.mark.parametrize(
    "report",
    [report_with(cluster_id="ZZ"), report_with(size_bytes=10**400), MonitorReport(certificate_expiry=10**18)],
)
def test_forged_report_is_rejected(report: MonitorReport) -> None:
    with pytest.raises(ValidationError):
        TypeAdapter(MonitorReport).validate_python(asdict(report))
