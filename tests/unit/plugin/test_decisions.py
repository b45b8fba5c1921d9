"""Which backup and member a command chooses, what the user confirms, and when a wait ends."""

from datetime import timedelta

import pytest

from etcd_operator.api.restore import SAFETY_SNAPSHOT_LABEL, EtcdRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.source import Source
from etcd_operator.core.kube.names import DEFRAGMENT
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.backups import default_template, latest_backup
from kubectl_etcd.model.members import candidate_pods, etcdctl_command
from support.plugin import NOW, backup, certificate, cluster, condition, days, lost_quorum_status, pod, pods

BY_REFERENCE = Source.model_validate({"backupRef": {"name": "b"}})


def restore(phase: str, degraded_reason: str = "AsExpected") -> EtcdRestore:
    status = {"phase": phase, "conditions": [condition("Degraded", degraded_reason)]}
    return EtcdRestore.model_validate({"spec": {"clusterRef": {"name": "a"}, "from": {}}, "status": status})


def test_latest_backup_skips_unusable_and_replaced_data() -> None:
    good = backup("good", age=2)
    others = [
        backup("older", age=3),
        backup("failed", phase="Failed"),
        backup("corrupt", warning="Corrupt"),
        backup("safety", labels={SAFETY_SNAPSHOT_LABEL: "r"}),
    ]
    assert latest_backup([*others, good]) == good


def test_latest_backup_skips_a_snapshot_of_a_lagging_member() -> None:
    good = backup("good", age=2, revision=900)
    assert latest_backup([good, backup("lagging", revision=20, warning="WithoutQuorum")]) == good


def test_restore_confirmation_warns_about_a_backup_of_other_data() -> None:
    current = cluster(bootstrap={"clusterID": "e2", "id": "i"}, restoreHistory=["e1/replaced"])
    for cluster_id, is_warned in (("e1", False), ("f0", True)):
        lines = consequences.of_data(current, BY_REFERENCE, backup("b", clusterID=cluster_id), NOW)
        assert ("unrelated" in " ".join(lines)) == is_warned


@pytest.mark.parametrize("reason", ["AlreadyStored", "SourceCorrupt"])
def test_waiting_for_a_backup_fails_if_it_completes_without_becoming_ready(reason: str) -> None:
    ready = condition("Ready", "Saved") | {"status": "True"}
    assert progress.backup_progress(backup("new", conditions=[ready])).done
    with pytest.raises(progress.OperationError, match="is not Ready"):
        progress.backup_progress(backup("old", conditions=[ready | {"status": "False", "reason": reason}]))


def test_default_store_must_be_unambiguous() -> None:
    specs = [backup(claim).spec.model_dump() | {"schedule": "@daily"} for claim in ("x", "y")]
    schedules = [EtcdBackupSchedule.model_validate({"spec": spec}) for spec in specs]
    assert default_template(schedules[:1], [backup("z")]) == schedules[0]
    assert default_template([], [backup("z")]) == backup("z")
    with pytest.raises(CommandError, match="different stores"):
        default_template(schedules, [])


def test_leader_is_preferred_unless_it_is_not_ready() -> None:
    assert candidate_pods(cluster(), pods(), None)[0].name == "a-1"
    assert candidate_pods(cluster(), [pod("a-1", ready=False), pod("a-2")], None)[0].name == "a-2"


def test_member_with_foreign_data_is_used_only_on_request() -> None:
    foreign = [pod("a-1", serving="false")]
    assert candidate_pods(cluster(), foreign, "a-1") == foreign
    with pytest.raises(CommandError, match="no running voter"):
        candidate_pods(cluster(), foreign, None)


def test_explicit_endpoints_replace_the_default() -> None:
    command = etcdctl_command(cluster(), ["defrag", "--endpoints=x"])
    assert [word for word in command if "endpoints" in word] == ["--endpoints=x"]


def test_rollback_confirmation_includes_the_writes_before_the_restore_completed() -> None:
    lines = consequences.of_rollback("back", NOW - timedelta(seconds=60), NOW, safety_snapshot=True)
    assert (
        "All writes to the restored data will be lost. It has been in use since shortly before "
        "2030-01-01 11:59:00 UTC (60s ago)."
    ) in lines


def test_restore_confirmation_shows_the_loss_and_the_risks() -> None:
    lines = consequences.of_data(cluster(), BY_REFERENCE, backup("b", of="z", warning="Corrupt"), NOW)
    text = " ".join([*lines, *consequences.of_replacing_data(safety_snapshot=False)])
    assert "All writes after 2029-12-31 12:00:00 UTC (24h ago) will be lost." in text
    assert "another cluster, team/z" in text
    assert "CORRUPT" in text
    assert "will not be backed up" in text


def test_restart_waits_until_every_pod_is_replaced() -> None:
    assert not progress.restart_progress(cluster(), pods(), cluster(), pods()).done
    assert not progress.restart_progress(cluster(), pods(), cluster(), [*pods("new")[:2], pod("a-2")]).done
    assert not progress.restart_progress(cluster(), pods(), cluster(phase="Updating"), pods("new")).done
    assert progress.restart_progress(cluster(), pods(), cluster(), pods("new")).done


def test_defrag_waits_for_its_own_request() -> None:
    def check(phase: str, accepted: str, **fields: str) -> progress.Progress:
        run = {"phase": phase, "trigger": "Request", "startedAt": days(0), "message": f"It is {phase}."}
        current = cluster(defragmentation={"run": run, "acceptedRequest": accepted, **fields})
        metadata = current.metadata.model_copy(update={"annotations": {DEFRAGMENT: "new"}})
        return progress.defragmentation_progress(current.model_copy(update={"metadata": metadata}))

    assert not check("Completed", "old").done
    assert check("Failed", "old", waitingFor="A backup is running.").message == "A backup is running."
    assert not check("Running", "new").done
    assert check("Completed", "new").done
    with pytest.raises(CommandError, match="It is Failed"):
        check("Failed", "new")


def test_restart_fails_only_for_its_own_reverted_rollout() -> None:
    reverted = cluster(phase="Blocked", conditions=[condition("Progressing", "RestartReverted", "Denied.")])
    assert not progress.restart_progress(reverted, pods(), reverted, pods()).done
    with pytest.raises(progress.OperationError, match="Denied"):
        progress.restart_progress(cluster(), pods(), reverted, pods())


def test_rotation_waits_for_a_new_ca() -> None:
    rotated = cluster(certificates=[certificate("a-peer-ca", issued=0)])
    assert not progress.rotation_progress(cluster(), "peer", cluster()).done
    assert not progress.rotation_progress(cluster(), "client", rotated).done
    assert progress.rotation_progress(cluster(), "peer", rotated).done


def test_rotation_with_an_issuer_waits_for_a_new_member_certificate() -> None:
    """The issuer's CA may stay the same."""
    spec = {"tls": {"peer": {"mode": "Issuer", "issuerRef": {"name": "corp"}}}}
    before = cluster(spec, certificates=[certificate("a-peer", issued=-5)])
    renewed = cluster(spec, certificates=[certificate("a-peer", issued=0)])
    assert not progress.rotation_progress(before, "peer", before).done
    assert progress.rotation_progress(before, "peer", renewed).done


def test_recovery_of_an_earlier_loss_does_not_count() -> None:
    earlier = {"forceFrom": "a-2", "quorumLostAt": days(-1), "phase": "Completed"}
    requested = cluster({"recovery": {"forceFrom": "a-2"}}, recovery=earlier, **lost_quorum_status())
    assert not progress.recovery_progress(NOW, requested).done
    assert "no recovery was necessary" in progress.recovery_progress(NOW, cluster(recovery=earlier)).message


def test_reverted_recovery_request_ends_the_wait() -> None:
    with pytest.raises(progress.OperationError, match="GitOps"):
        progress.recovery_progress(NOW, cluster(**lost_quorum_status()))


def test_resume_does_not_wait_for_a_repair() -> None:
    assert not progress.resume_progress(cluster(phase="Resuming")).done
    assert progress.resume_progress(cluster(phase="Degraded")).done
    with pytest.raises(progress.OperationError, match="was resumed"):
        progress.resume_progress(cluster(phase="QuorumLost"))


def test_new_quorum_loss_ends_the_wait_only_if_the_recovery_never_ran() -> None:
    completed = {"forceFrom": "a-2", "quorumLostAt": days(-1), "phase": "Completed"}
    lost_at = NOW - timedelta(days=1)
    assert not progress.recovery_progress(lost_at, cluster(recovery=completed, **lost_quorum_status())).done
    with pytest.raises(progress.OperationError, match="lost its quorum again"):
        progress.recovery_progress(lost_at, cluster(**lost_quorum_status()))


@pytest.mark.parametrize("phase", ["Failed", "Skipped"])
def test_restore_that_ends_without_the_backup_is_a_failure(phase: str) -> None:
    with pytest.raises(progress.OperationError):
        progress.restore_progress(restore(phase))


def test_hibernation_wait_ends_when_the_pods_are_gone_or_the_request_is_refused() -> None:
    requested = {"hibernation": {"enabled": True}}
    assert not progress.hibernation_progress(cluster(requested, phase="Hibernating")).done
    assert progress.hibernation_progress(cluster(requested, phase="Hibernated")).done
    refusal = condition("Progressing", "HibernationBlocked", "API servers use it.")
    with pytest.raises(progress.OperationError, match=r"API servers use it\. The request remains active"):
        progress.hibernation_progress(cluster(requested, conditions=[refusal]))
    with pytest.raises(progress.OperationError, match="GitOps"):
        progress.hibernation_progress(cluster())
