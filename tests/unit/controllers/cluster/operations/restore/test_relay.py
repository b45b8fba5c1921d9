"""Tests for the temporary relay pod that serves a backup volume to staging pods on any node."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Delete
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.warning_events import WarningEvent
from support.builders import NOW, observation, with_object, with_spec, without
from support.encryption import containers_with_secret
from support.helpers import agent_error, agent_result, status_with_sidecar
from support.merge_patch import merged
from support.plans import only_step, plan_for
from unit.controllers.cluster.operations.restore.builders import (
    FETCH_RESULT,
    LOCATION,
    READY,
    RELAY,
    STAGING_PODS,
    apply_objects,
    apply_record,
    progress,
    staging_in_progress,
    with_pod_result,
    with_restore_request,
)


def with_relay(**differs: Any) -> Observation:
    """Build a restore whose relay pod exists, with the arguments merged into that pod."""
    observed = staging_in_progress(location=LOCATION)
    return with_object(observed, "other_pods", merged(observed.objects.other_pods[RELAY].raw, differs))


def download_in_progress() -> Observation:
    return apply_objects(with_relay(status=READY), "other_pods")


def planned_deletions(observed: Observation) -> list[str]:
    return [f"{step.kind} {step.name}" for step in plan_for(observed).steps if isinstance(step, Delete)]


def test_only_download_containers_receive_the_private_keys() -> None:
    observed = staging_in_progress(location=LOCATION, decryption={"identityRef": {"name": "age-keys"}})
    observed = with_object(observed, "other_pods", merged(observed.objects.other_pods[RELAY].raw, {"status": READY}))
    pods = apply_objects(observed, "other_pods").objects.other_pods
    assert "age-keys" not in json.dumps(pods[RELAY].raw)
    assert [containers_with_secret(pods[name].spec, "age-keys") for name in STAGING_PODS] == [["fetch"]] * 3


def test_only_relay_mounts_backup_volume() -> None:
    pods = download_in_progress().objects.other_pods
    assert [name for name, pod in pods.items() if '"claimName": "backups"' in json.dumps(pod.raw)] == [RELAY]
    assert "nodeName" not in pods[RELAY].spec
    assert all(mount["readOnly"] for mount in pods[RELAY].spec["containers"][0]["volumeMounts"])
    for name in STAGING_PODS:
        env = {item["name"]: item["value"] for item in pods[name].spec["initContainers"][0]["env"]}
        result = json.loads(env["BACKUP_RELAY"])
        assert (result["address"], result["token"]) == ("10.0.9.9", pods[RELAY].uid)
        assert result["certificate"]


def test_unmountable_volume_is_reported_and_blocks_staging() -> None:
    words = 'persistentvolumeclaim "backups" not found'
    unscheduled = {"type": "PodScheduled", "status": "False", "message": f"0/3 nodes are available: {words}"}
    observed = with_relay(status={"conditions": [unscheduled]})
    assert progress(observed).error == (
        f"Pod {RELAY} cannot read the backup's volume. The pod cannot be scheduled: {unscheduled['message']}."
    )
    assert words in progress(observed).message
    assert progress(with_relay(metadata={"creationTimestamp": NOW.isoformat()})).error is None
    assert not plan_for(observed).steps


def test_network_policy_connects_staging_pods_and_relay() -> None:
    objects = download_in_progress().objects
    policy = objects.network_policies["a-restore"].spec

    def selected(peer: n.Manifest) -> list[str]:
        labels = peer["podSelector"]["matchLabels"].items()
        return sorted(name for name, pod in objects.other_pods.items() if labels <= pod.labels.items())

    ingress, from_operator = policy["ingress"]
    assert from_operator["ports"] == [{"protocol": "TCP", "port": PROGRESS_PORT}]
    assert selected(*ingress["from"]) == list(STAGING_PODS)
    assert selected(*policy["egress"][0]["to"]) == [RELAY]
    (purposes,) = policy["podSelector"]["matchExpressions"]
    assert {pod.labels[purposes["key"]] for pod in objects.other_pods.values()} == set(purposes["values"])


def test_network_policy_is_deleted_after_the_restore() -> None:
    policy = download_in_progress().objects.network_policies["a-restore"]
    assert planned_deletions(with_object(observation(), "network_policies", policy.raw)) == ["NetworkPolicy a-restore"]


def test_relay_is_kept_during_downloads_and_recreated_for_retry() -> None:
    observed = with_pod_result(
        with_pod_result(download_in_progress(), STAGING_PODS[0], agent_result(FETCH_RESULT)),
        STAGING_PODS[1],
        agent_error("no"),
        code=1,
    )
    assert not planned_deletions(observed)
    observed = with_pod_result(observed, STAGING_PODS[2], agent_result(FETCH_RESULT))
    assert planned_deletions(observed) == [f"Pod {RELAY}"]
    observed = without(observed, "other_pods", RELAY)
    assert not plan_for(observed).steps
    assert planned_deletions(replace(observed, at=NOW + timedelta(minutes=1))) == [f"Pod {STAGING_PODS[1]}"]
    assert RELAY in apply_objects(without(observed, "other_pods", STAGING_PODS[1]), "other_pods").objects.other_pods


@pytest.mark.parametrize(
    "differs",
    [
        {"status": {"phase": "Failed"}},
        {"status": {"phase": "Succeeded"}},
        {"metadata": {"deletionTimestamp": "2026-11-21T11:59:00Z", "deletionGracePeriodSeconds": 1}},
        {"metadata": {"annotations": {n.TASK_ANNOTATION: "another"}}},
    ],
    ids=["evicted", "its node was shut down", "on a dead node", "of another backup"],
)
def test_unusable_relay_is_force_deleted(differs: dict[str, Any]) -> None:
    step = only_step(with_relay(**differs))
    assert isinstance(step, Delete)
    assert (step.name, step.grace_seconds) == (RELAY, 0)


def test_relay_is_deleted_when_restore_is_canceled() -> None:
    assert f"Pod {RELAY}" in planned_deletions(apply_record(with_restore_request(download_in_progress(), text="")))


def test_relay_on_unresponsive_node_is_deleted() -> None:
    unready = {"type": "Ready", "status": "False", "lastTransitionTime": f"{NOW:%Y-%m-%dT%H:%M:%SZ}"}
    container = {"name": "relay", "started": True, "ready": True}
    observed = with_relay(status={**READY, "conditions": [unready], "containerStatuses": [container]})
    assert not planned_deletions(observed)
    assert planned_deletions(replace(observed, at=NOW + timedelta(minutes=2))) == [f"Pod {RELAY}"]


def test_relay_that_started_late_is_kept_until_its_first_readiness_probe() -> None:
    unready = {"type": "Ready", "status": "False", "lastTransitionTime": f"{NOW:%Y-%m-%dT%H:%M:%SZ}"}
    container = {"name": "relay", "started": True, "ready": False}
    observed = with_relay(status={**READY, "conditions": [unready], "containerStatuses": [container]})
    assert not planned_deletions(replace(observed, at=NOW + timedelta(minutes=2)))


def test_idle_relay_is_deleted_while_paused() -> None:
    assert planned_deletions(with_spec(with_relay(status=READY), paused=True)) == [f"Pod {RELAY}"]
    assert not planned_deletions(with_spec(download_in_progress(), paused=True))


def test_relay_with_unready_sidecar_is_used() -> None:
    relay = with_relay().objects.other_pods[RELAY]
    observed = with_relay(status=status_with_sidecar(relay.raw))
    assert tuple(apply_objects(observed, "other_pods").objects.other_pods) == (RELAY, *STAGING_PODS)


def test_failed_staging_pod_with_running_sidecar_is_retried() -> None:
    observed = download_in_progress()
    pod = observed.objects.other_pods["a-0-restore"].raw
    observed = with_object(observed, "other_pods", {**pod, "status": status_with_sidecar(pod, agent_error("I/O"))})
    assert planned_deletions(replace(observed, at=NOW + timedelta(hours=1))) == ["Pod a-0-restore"]


def test_changed_settings_replace_only_pods_that_have_not_started() -> None:
    helpers = {"podTemplate": {"spec": {"tolerations": [{"operator": "Exists"}]}}}
    pending = with_relay(status={"phase": "Pending"})
    running = with_relay(status=status_with_sidecar(pending.objects.other_pods[RELAY].raw))
    assert planned_deletions(pending) == []
    assert planned_deletions(with_spec(pending, helpers=helpers)) == [f"Pod {RELAY}"]
    assert planned_deletions(with_spec(running, helpers=helpers)) == []


def test_terminating_pod_with_old_settings_does_not_block_other_rules() -> None:
    terminating = with_relay(status={"phase": "Pending"}, metadata={"deletionTimestamp": "2026-11-21T11:59:59Z"})
    changed = with_spec(terminating, helpers={"podTemplate": {"spec": {"tolerations": [{"operator": "Exists"}]}}})
    assert plan_for(changed).rule != "delete_outdated_helper_pods"


def test_mount_failure_is_reported_from_events() -> None:
    event = WarningEvent(kind="Pod", name=RELAY, reason="FailedAttachVolume", message="Multi-Attach error")
    observed = replace(with_relay(status={"phase": "Pending"}), warning_events=(event,))
    assert "(FailedAttachVolume): Multi-Attach error." in (progress(observed).error or "")
