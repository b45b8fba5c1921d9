"""Checks the how-to and troubleshooting pages against the code."""

import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import get_args

import pytest
import yaml

from devtools.project import ROOT, SAMPLES
from etcd_operator.api.cluster.reasons import Reason as ClusterReason
from etcd_operator.api.cluster.restore import RestorePhase
from etcd_operator.api.key_restore import KeyRestorePhase
from etcd_operator.core.apiserver import arguments, static_pod
from etcd_operator.core.apiserver.reasons import Reason as BindingReason
from etcd_operator.core.apiserver.task import KUBERNETES_DIR, PKI_FOLDER
from etcd_operator.core.backup.reasons import BackupReason, RestoreReason, ScheduleReason
from etcd_operator.core.helper.monitor import UnmanagedReason
from etcd_operator.core.migration.protocol import CheckReason
from etcd_operator.core.migration.reasons import MigrationReason
from support.docs import code_blocks
from support.fakes.node import CERTIFICATE, NEW_FLAGS, NEW_SERVERS, OLD_FLAGS, pod

CONTENT = ROOT / "docs" / "content"
PRODUCTION_SAMPLE = SAMPLES / "etcdcluster-production.yaml"
REASONS_BY_PAGE: dict[str, Iterable[str]] = {
    "cluster.md": ClusterReason,
    "backup.md": BackupReason,
    "schedule.md": ScheduleReason,
    # An EtcdRestore also uses the phase of the cluster's restore as its reason, or Pending before there is one.
    "restore.md": {*RestoreReason, "Pending", *get_args(RestorePhase), *get_args(KeyRestorePhase)},
    "binding.md": BindingReason,
    "migration.md": {*MigrationReason, *CheckReason},
    "unmanaged.md": UnmanagedReason,
}

#: The reasons that only report success or progress. They need no entry.
NORMAL_REASONS_BY_PAGE: dict[str, set[str]] = {
    "cluster.md": {
        *("AllHealthy", "Paused", "QuorumHealthy", "Reconciled", "TemplatesCurrent"),
        *("Bootstrapping", "MembersIncomplete", "PodStarting", "Reconciling", "Starting"),
        *("Hibernated", "Hibernating", "HibernationPending", "Resuming", "RolloutInProgress", "RolloutPending"),
    },
    "backup.md": {"AsExpected", "Saved", "Saving", "TestingRestore", "Verifying"},
    "schedule.md": {"AsExpected", "CheckingStore", "NoBackupYet", "RecentBackup", "Scheduled"},
    "restore.md": {"AsExpected", "BackupSelected", "Completed", "Previewing", "Restoring"},
    "binding.md": {"AgentsStarting", "AsExpected", "Bound", "Checking", "Manual", "WaitingForCutover"},
    "migration.md": {"AsExpected", "Canceled"},
    "unmanaged.md": {"AsExpected"},
}


@pytest.mark.parametrize("page", REASONS_BY_PAGE)
def test_troubleshooting_page_has_exactly_one_entry_per_problem(page: str) -> None:
    text = (CONTENT / "troubleshooting" / page).read_text()
    entries = re.findall(r"^### (.+)$", text, re.MULTILINE)
    reasons, normal = set(REASONS_BY_PAGE[page]), NORMAL_REASONS_BY_PAGE[page]
    assert normal <= reasons
    assert sorted(entry for entry in entries if entry not in normal) == sorted(reasons - normal)


def test_production_guide_shows_the_sample() -> None:
    page = (CONTENT / "how-to" / "production-cluster.md").read_text()
    assert code_blocks(page, "yaml")[0] == PRODUCTION_SAMPLE.read_text()


def test_production_sample_has_the_sizes_of_the_sizing_page() -> None:
    text = PRODUCTION_SAMPLE.read_text()
    (spec,) = (item["spec"] for item in yaml.safe_load_all(text) if item["kind"] == "EtcdCluster")
    (database,) = re.findall(r"a database of up to ([\d.]+ GiB)", text)
    memory = spec["resources"]["limits"]["memory"]
    row = f"| Up to {database} | {spec['options']['quotaBackendBytes']} | {memory} | {spec['storage']['size']} |"
    assert row in (CONTENT / "reference" / "sizing.md").read_text().splitlines()
    assert spec["resources"]["requests"]["memory"] == memory


@pytest.mark.skipif(sys.platform != "linux", reason="the commands are for a node, and need GNU sed and install")
def test_manual_kubeadm_recovery_matches_binding_configuration(tmp_path: Path) -> None:
    page = (CONTENT / "how-to" / "recover-kubeadm.md").read_text()
    steps = [block for block in code_blocks(page, "sh") if KUBERNETES_DIR in block]
    node, brought = tmp_path / "node", tmp_path / "brought"
    for folder in (node / "manifests", brought):
        folder.mkdir(parents=True)
    (node / "manifests" / "etcd.yaml").touch()
    (node / "manifests" / "kube-apiserver.yaml").write_bytes(static_pod.write(pod(OLD_FLAGS)))
    for name, content in {**CERTIFICATE, "servers": NEW_SERVERS.encode()}.items():
        (brought / name).write_bytes(content)

    for step in steps:
        subprocess.run(["sh", "-euc", step.replace(KUBERNETES_DIR, str(node))], cwd=brought, check=True)

    (changed,) = (node / "manifests").iterdir()
    container = static_pod.container(
        static_pod.read(changed.read_text().replace(str(node), KUBERNETES_DIR).encode()), "kube-apiserver"
    )
    assert arguments.flags(container) == NEW_FLAGS
    assert {"--advertise-address=10.0.0.1", "--secure-port=6443"} <= set(container["command"])
    files = node / Path(PKI_FOLDER).relative_to(KUBERNETES_DIR)
    assert {path.name: path.read_bytes() for path in files.iterdir()} == CERTIFICATE
