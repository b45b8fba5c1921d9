"""Runs the alert rules with `promtool test rules`. Each case lists all alerts that fire within 30 minutes."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from devtools.project import ROOT
from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.core.helper.monitor import UnmanagedReason
from etcd_operator.runtime import object_metrics as gauges
from localcluster.build import programs
from localcluster.progress import Progress
from support.monitoring import FILES

#: Series and their values in promtool's notation, with one value per minute.
Series = dict[str, str]

RULES = FILES / "alerts.yaml"
CLUSTER = 'etcd_namespace="ns", etcd_cluster="a"'
FIRING = 'ALERTS{alertstate="firing"}'
ALWAYS = "1x30"
NEVER = "0x30"
AT_FIRST = "1x4 0x25"
DAY = 86400


def gauge(definition: gauges.Gauge, *labels: str, values: str = ALWAYS) -> Series:
    pairs = zip(definition.labels, ("ns", "a", *labels), strict=True)
    selector = ", ".join(f'{name}="{value}"' for name, value in pairs)
    return {f"{gauges.PREFIX}_{definition.name}{{{selector}}}": values}


def member(name: str, values: str, labels: str = "", pod: str = "a-0") -> Series:
    return {f'{name}{{{CLUSTER}, job="eeo-member", pod="{pod}", {labels}}}': values}


def available(status: str, reason: Reason, values: str = ALWAYS) -> Series:
    return gauge(gauges.CONDITION, "Available", status, reason, values=values)


def unmanaged(condition: str, status: str, reason: UnmanagedReason, values: str = ALWAYS) -> Series:
    return OPERATOR | gauge(gauges.UNMANAGED_CONDITION, condition, status, reason, values=values)


def voters(healthy: int, total: int, *, tolerated: int) -> Series:
    return (
        gauge(gauges.HEALTHY_VOTERS, values=f"{healthy}x30")
        | gauge(gauges.VOTERS, values=f"{total}x30")
        | gauge(gauges.TOLERATED_FAILURES, values=f"{tolerated}x30")
    )


def certificate(*, renewal: int, expiry: int) -> Series:
    labels = ("a-server", "Leaf")
    return gauge(gauges.RENEWAL, *labels, values=f"{renewal}x30") | gauge(gauges.EXPIRY, *labels, values=f"{expiry}x30")


def fsync(*, fast_percent: int) -> Series:
    series: Series = {}
    for limit, count in (("0.008", fast_percent), ("0.512", 100), ("+Inf", 100)):
        series |= member("etcd_disk_wal_fsync_duration_seconds_bucket", f"0+{count}x30", f'le="{limit}"')
    return series


def quota(percent: int) -> Series:
    size = member("etcd_mvcc_db_total_size_in_bytes", f"{percent}x30")
    return size | member("etcd_server_quota_backend_bytes", "100x30")


def volume(free_percent: str, claim: str = "data-a-0", namespace: str = "ns", node: str = "one") -> Series:
    labels = f'{{job="kubelet", namespace="{namespace}", persistentvolumeclaim="{claim}", node="{node}"}}'
    return {
        f"kubelet_volume_stats_available_bytes{labels}": free_percent,
        f"kubelet_volume_stats_capacity_bytes{labels}": "100x30",
    }


LEADER = f"{gauges.PREFIX}_leader"
OTHER_LEADER = f'{gauges.PREFIX}_leader{{namespace="other"}}'
WATCH = f'{gauges.PREFIX}_cache_synced{{kind="Job"}}'
OPERATOR = {LEADER: ALWAYS}
AVAILABLE = OPERATOR | available("True", Reason.QUORUM_HEALTHY)
HEALTHY = AVAILABLE | member("up", ALWAYS) | member("etcd_server_has_leader", ALWAYS)
DEGRADED = gauge(gauges.CONDITION, "Degraded", "True", Reason.MEMBERS_UNHEALTHY)
CREATING = OPERATOR | available("False", Reason.BOOTSTRAPPING) | gauge(gauges.PHASE, "Creating")
RESTORING = OPERATOR | available("False", Reason.RESTORING)
HIBERNATED = OPERATOR | available("False", Reason.HIBERNATED) | gauge(gauges.PHASE, "Hibernated")
LEADERLESS = member("up", ALWAYS) | member("etcd_server_has_leader", AT_FIRST)
UNREACHABLE = member("up", AT_FIRST) | member("etcd_server_has_leader", "1x4 stale")
PODS_DELETED = UNREACHABLE | member("up", "1x4 stale")
PROXY = {f'up{{{CLUSTER}, job="eeo-proxy"}}': ALWAYS}
UNBOUND = gauge(gauges.BINDING_CONDITION, "tenant", "api", "Ready", "False", "Updating")
UNMANAGED = unmanaged("Ready", "True", UnmanagedReason.AS_EXPECTED)
LOST_WITHOUT_OPERATOR = ["EtcdQuorumLost", "EtcdOperatorNoLeader"]

CASES: dict[str, tuple[Series, list[str]]] = {
    "healthy": (HEALTHY | voters(3, 3, tolerated=1) | quota(79) | fsync(fast_percent=100), []),
    "creating": (CREATING | DEGRADED | UNBOUND | voters(0, 3, tolerated=0) | member("up", NEVER), []),
    "creating-without-operator": (member("etcd_server_has_leader", NEVER), ["EtcdOperatorNoLeader"]),
    "recreated": (CREATING | LEADERLESS, []),
    "deleted": (OPERATOR | PODS_DELETED, []),
    "one-member": (HEALTHY | voters(1, 1, tolerated=0), []),
    "one-member-degraded": (HEALTHY | voters(1, 1, tolerated=0) | DEGRADED, ["EtcdDegraded"]),
    "rolling-restart": (
        HEALTHY
        | voters(2, 3, tolerated=0)
        | gauge(gauges.CONDITION, "Degraded", "False", Reason.RESTARTING_MEMBERS)
        | member("etcd_server_has_leader", AT_FIRST, pod="a-1")
        | member("etcd_server_leader_changes_seen_total", "1x10 2 1 2x17"),
        [],
    ),
    "election": (HEALTHY | member("etcd_server_has_leader", "1x4 0 1x24"), []),
    "restoring": (RESTORING | UNREACHABLE, []),
    "hibernated": (HIBERNATED | PODS_DELETED | UNBOUND | certificate(renewal=-16 * DAY, expiry=14 * DAY), []),
    "hibernated-with-lost-volume": (HIBERNATED | DEGRADED, ["EtcdDegraded"]),
    "resuming": (OPERATOR | available("False", Reason.RESUMING) | LEADERLESS, []),
    "restore-stuck": (RESTORING | DEGRADED, ["EtcdUnavailable"]),
    "quorum-lost": (OPERATOR | available("False", Reason.QUORUM_LOST) | DEGRADED, ["EtcdQuorumLost"]),
    "quorum-lost-with-outdated-status": (AVAILABLE | LEADERLESS, ["EtcdQuorumLost"]),
    "leaderless-without-operator": (LEADERLESS, LOST_WITHOUT_OPERATOR),
    "unreachable-without-operator": (UNREACHABLE, LOST_WITHOUT_OPERATOR),
    "only-proxies-without-operator": (PODS_DELETED | PROXY, LOST_WITHOUT_OPERATOR),
    "scrapes-blocked": (AVAILABLE | UNREACHABLE, ["EtcdMetricsMissing"]),
    "unknown": (OPERATOR | available("Unknown", Reason.QUORUM_UNKNOWN), ["EtcdDegraded"]),
    "change-blocked": (HEALTHY | gauge(gauges.PHASE, "Blocked"), ["EtcdDegraded"]),
    "start-blocked": (
        OPERATOR | available("False", Reason.RECORD_UNREADABLE) | gauge(gauges.PHASE, "Blocked"),
        ["EtcdDegraded"],
    ),
    "no-space": (OPERATOR | available("False", Reason.NO_SPACE_ALARM), ["EtcdUnavailable"]),
    "deleted-in-use": (HEALTHY | gauge(gauges.CONDITION, "DeletionBlocked", "True", "InUse"), ["EtcdDeletionPending"]),
    "briefly-fenced": (OPERATOR | available("False", Reason.FENCED, "1x9 stale"), []),
    "fenced": (OPERATOR | available("False", Reason.FENCED), ["EtcdFenced"]),
    "fenced-with-failed-member": (
        OPERATOR | available("False", Reason.FENCED) | voters(2, 3, tolerated=0) | DEGRADED,
        ["EtcdFenced", "EtcdQuorumAtRisk", "EtcdDegraded"],
    ),
    "two-of-three": (HEALTHY | voters(2, 3, tolerated=0) | DEGRADED, ["EtcdQuorumAtRisk", "EtcdDegraded"]),
    "four-of-five": (HEALTHY | voters(4, 5, tolerated=1) | DEGRADED, ["EtcdDegraded"]),
    "degraded-across-failovers": (HEALTHY | dict.fromkeys(DEGRADED, "1x9 stale 1x9 stale 1x9"), ["EtcdDegraded"]),
    "leader-changes": (
        HEALTHY | member("etcd_server_leader_changes_seen_total", "0+1x30"),
        ["EtcdFrequentLeaderChanges"],
    ),
    "slow-fsync": (HEALTHY | fsync(fast_percent=90), ["EtcdSlowFsync"]),
    "quota": (HEALTHY | quota(81), ["EtcdQuotaNearlyFull"]),
    "volume-with-room": (HEALTHY | volume("21x30"), []),
    "volume": (HEALTHY | volume("19x30"), ["EtcdVolumeNearlyFull"]),
    "volume-briefly-full": (HEALTHY | volume("50x9 10 50x19"), []),
    "volume-of-crashed-member": (
        HEALTHY | member("up", NEVER, pod="a-1") | volume(NEVER, "data-a-1"),
        ["EtcdVolumeNearlyFull"],
    ),
    "volume-on-two-nodes": (HEALTHY | volume("5x30") | volume("5x30", node="two"), ["EtcdVolumeNearlyFull"]),
    "volume-of-another-application": (HEALTHY | volume(NEVER, "data-db-0") | volume(NEVER, namespace="other"), []),
    "volume-without-capacity": (HEALTHY | dict.fromkeys(volume(NEVER), NEVER), []),
    "short-migration": (HEALTHY | gauge(gauges.MIGRATION_DOWNTIME_START, "m", values="0x10 stale"), []),
    "stuck-migration": (HEALTHY | gauge(gauges.MIGRATION_DOWNTIME_START, "m", values=NEVER), ["EtcdMigrationStuck"]),
    "recent-backup": (HEALTHY | gauge(gauges.BACKUP_TOO_OLD, "daily", values=NEVER), []),
    "stale-backup": (HEALTHY | gauge(gauges.BACKUP_TOO_OLD, "daily"), ["EtcdBackupStale"]),
    "retention-paused": (HEALTHY | gauge(gauges.RETENTION_PAUSED, "daily"), ["EtcdBackupRetentionPaused"]),
    "recorder-current": (HEALTHY | gauge(gauges.RECORDER_LAG, "daily", values="300x30"), []),
    "recorder-lagging": (HEALTHY | gauge(gauges.RECORDER_LAG, "daily", values="0+60x30"), ["EtcdRecorderLagging"]),
    "recorder-restarted": (
        HEALTHY | gauge(gauges.LAST_GAP, "daily") | gauge(gauges.LAST_GAP_DURATION, "daily", values="20x30"),
        [],
    ),
    "restore-gap": (
        HEALTHY | gauge(gauges.LAST_GAP, "daily") | gauge(gauges.LAST_GAP_DURATION, "daily", values="600x30"),
        ["EtcdRestoreGap"],
    ),
    "short-lived-certificate": (HEALTHY | certificate(renewal=1800, expiry=3600), []),
    "renewal-due": (HEALTHY | certificate(renewal=-14 * DAY, expiry=16 * DAY), []),
    "renewal-overdue": (HEALTHY | certificate(renewal=-16 * DAY, expiry=14 * DAY), ["EtcdCertificateExpiring"]),
    "unmanaged": (UNMANAGED | unmanaged("Degraded", "False", UnmanagedReason.AS_EXPECTED), []),
    "unmanaged-starting": (unmanaged("Ready", "Unknown", UnmanagedReason.STARTING, "1x4 stale"), []),
    "unmanaged-not-monitored": (
        unmanaged("Ready", "Unknown", UnmanagedReason.NOT_MONITORED),
        ["EtcdUnmanagedNotReady"],
    ),
    "unmanaged-down-for-changing-reasons": (
        unmanaged("Ready", "False", UnmanagedReason.NO_QUORUM, "1x5 stale")
        | unmanaged("Ready", "False", UnmanagedReason.UNREACHABLE, "_x6 1x5 stale"),
        ["EtcdUnmanagedNotReady"],
    ),
    "unmanaged-alarm": (UNMANAGED | unmanaged("Degraded", "True", UnmanagedReason.ALARM), ["EtcdUnmanagedAlarm"]),
    "unmanaged-cutover": (UNMANAGED | unmanaged("Degraded", "True", UnmanagedReason.FENCED, "1x9 stale"), []),
    "unmanaged-member-restart": (
        UNMANAGED | unmanaged("Degraded", "True", UnmanagedReason.MEMBER_UNREACHABLE, "1x9 stale"),
        [],
    ),
    "unmanaged-certificate": (
        UNMANAGED
        | unmanaged("Degraded", "True", UnmanagedReason.CERTIFICATE_EXPIRING)
        | gauge(gauges.EXPIRY, "tls", "Leaf", values=f"{DAY}x30"),
        ["EtcdUnmanagedDegraded"],
    ),
    "unmanaged-backups": (
        UNMANAGED
        | gauge(gauges.BACKUP_TOO_OLD, "daily")
        | gauge(gauges.RETENTION_PAUSED, "daily")
        | gauge(gauges.RECORDER_LAG, "daily", values="0+60x30")
        | gauge(gauges.LAST_GAP, "daily")
        | gauge(gauges.LAST_GAP_DURATION, "daily", values="600x30"),
        ["EtcdBackupStale", "EtcdBackupRetentionPaused", "EtcdRecorderLagging", "EtcdRestoreGap"],
    ),
    "binding": (HEALTHY | UNBOUND, ["EtcdBindingBroken"]),
    "binding-of-migration": (
        HEALTHY | gauge(gauges.BINDING_CONDITION, "tenant", "api", "Ready", "False", "WaitingForCutover"),
        [],
    ),
    "rollout-pending": (HEALTHY | gauge(gauges.CONDITION, "UpToDate", "False", Reason.ROLLOUT_PENDING), []),
    "rollout-failed": (
        HEALTHY | gauge(gauges.CONDITION, "UpToDate", "False", Reason.ROLLOUT_FAILED),
        ["EtcdOperatorRolloutFailed"],
    ),
    "operator-failover": ({LEADER: "1x9 0 0 1x18"}, []),
    "other-installation-failover": (OPERATOR | {OTHER_LEADER: "1x9 0 0 1x18"}, []),
    "other-installation-without-leader": (OPERATOR | {OTHER_LEADER: NEVER}, ["EtcdOperatorNoLeader"]),
    "no-installation-has-leader": ({LEADER: NEVER, OTHER_LEADER: NEVER}, ["EtcdOperatorNoLeader"]),
    "watch-fails": (OPERATOR | {WATCH: AT_FIRST, WATCH.replace("Job", "Pod"): ALWAYS}, ["EtcdOperatorWatchesFailing"]),
    "watch-flaps": (OPERATOR | {WATCH: " ".join(["0 1"] * 15)}, ["EtcdOperatorWatchesFailing"]),
    "watch-recovers": (OPERATOR | {WATCH: "1x9 0x4 1x15"}, []),
    "standby-passes-its-trial": (OPERATOR | {WATCH: "0 stale"}, []),
    "only-standby": ({LEADER: NEVER}, ["EtcdOperatorNoLeader"]),
}


@pytest.mark.slow
def test_only_expected_alerts_fire(tmp_path: Path) -> None:
    tests = []
    for name, (series, alerts) in CASES.items():
        samples = []
        for alert in alerts:
            cluster = "" if alert.endswith(("NoLeader", "WatchesFailing")) else CLUSTER
            samples.append({"labels": f'{{alertname="{alert}", {cluster}}}', "value": 1})
        # The comment identifies the case in promtool's output.
        fired = f"group by (alertname, etcd_namespace, etcd_cluster) (max_over_time({FIRING}[1h])) # {name}"
        tests.append(
            {
                "interval": "1m",
                "input_series": [{"series": key, "values": values} for key, values in series.items()],
                "promql_expr_test": [{"expr": fired, "eval_time": "30m", "exp_samples": samples}],
            }
        )
    path = tmp_path / "tests.yaml"
    path.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": tests}))
    subprocess.run([programs.prometheus(Progress()) / "promtool", "test", "rules", path], check=True, timeout=120)


def test_every_alert_has_case_and_runbook() -> None:
    alerts = {rule["alert"] for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}
    assert alerts == {alert for _, expected in CASES.values() for alert in expected}
    runbooks = (ROOT / "docs/content/troubleshooting/alerts.md").read_text()
    assert alerts == set(re.findall(r"^## (Etcd\w+)$", runbooks, re.MULTILINE))
