"""Tests for the temporary relay pod that serves a backup volume to staging pods on any node."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import Apply, Delete
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube import names as n
from support.builders import NOW, live, with_object, with_spec, without
from support.merge_patch import merged
from support.plans import planned, the_step
from unit.controllers.cluster.plan.restore.test_staging import FACTS, applied, asking, ended, filling, progress

LOCATION = {"store": {"volume": {"claimName": "backups"}}, "name": "old"}
RELAY, FILLERS = "a-restore-relay", ("a-0-restore", "a-1-restore", "a-2-restore")
READY = {"phase": "Running", "podIP": "10.0.9.9", "conditions": [{"type": "Ready", "status": "True"}]}


def relayed(**differs: Any) -> Observation:
    """Build a restore whose relay pod exists, with the arguments merged into that pod."""
    observed = filling(location=LOCATION)
    return with_object(observed, "other_pods", merged(observed.objects.other_pods[RELAY], differs))


def made(seen: Observation, kind: str) -> Observation:
    """Apply the current plan, whose objects must all be of this kind."""
    for step in planned(seen).steps:
        assert isinstance(step, Apply)
        seen = with_object(seen, kind, live(step.manifest))
    return seen


def reading() -> Observation:
    return made(made(relayed(status=READY), "other_pods"), "network_policies")


def deleted(seen: Observation) -> list[str]:
    return [f"{step.kind} {step.name}" for step in planned(seen).steps if isinstance(step, Delete)]


def test_only_relay_mounts_backup_volume() -> None:
    pods = reading().objects.other_pods
    assert [name for name, pod in pods.items() if '"claimName": "backups"' in json.dumps(pod)] == [RELAY]
    assert "nodeName" not in pods[RELAY]["spec"]
    assert all(mount["readOnly"] for mount in pods[RELAY]["spec"]["containers"][0]["volumeMounts"])
    for name in FILLERS:
        env = {item["name"]: item["value"] for item in pods[name]["spec"]["initContainers"][0]["env"]}
        result = json.loads(env["BACKUP_RELAY"])
        assert (result["address"], result["token"]) == ("10.0.9.9", pods[RELAY]["metadata"]["uid"])
        assert result["certificate"]


def test_unmountable_volume_is_reported_and_blocks_staging() -> None:
    words = 'persistentvolumeclaim "backups" not found'
    unscheduled = {"type": "PodScheduled", "status": "False", "message": f"0/3 nodes are available: {words}"}
    observed = relayed(status={"conditions": [unscheduled]})
    assert progress(observed).trouble == f"the backup's volume: {words} (pod {RELAY})"
    assert words in progress(observed).message
    assert progress(relayed(metadata={"creationTimestamp": NOW.isoformat()})).trouble is None
    assert not planned(made(observed, "network_policies")).steps


def test_network_policy_admits_staging_pods_and_is_deleted_after_relay() -> None:
    observed = reading()
    policy, pods = observed.objects.network_policies[RELAY]["spec"], observed.objects.other_pods
    assert policy["podSelector"]["matchLabels"] == pods[RELAY]["metadata"]["labels"]
    assert [rule["from"] for rule in policy["ingress"]] == [
        [{"podSelector": {"matchLabels": pods[FILLERS[0]]["metadata"]["labels"]}}]
    ]
    assert deleted(without(observed, "other_pods", RELAY)) == [f"NetworkPolicy {RELAY}"]


def test_relay_is_kept_during_downloads_and_recreated_for_retry() -> None:
    observed = ended(ended(reading(), FILLERS[0], {"done": FACTS}), FILLERS[1], {"error": "no", "final": False}, code=1)
    assert not deleted(observed)
    observed = ended(observed, FILLERS[2], {"done": FACTS})
    assert deleted(observed) == [f"Pod {RELAY}"]
    observed = without(without(observed, "other_pods", RELAY), "network_policies", RELAY)
    assert not planned(observed).steps
    assert deleted(replace(observed, at=NOW + timedelta(minutes=1))) == [f"Pod {FILLERS[1]}"]
    assert RELAY in made(without(observed, "other_pods", FILLERS[1]), "other_pods").objects.other_pods


@pytest.mark.parametrize(
    "differs",
    [
        {"status": {"phase": "Failed"}},
        {"status": {"phase": "Succeeded"}},
        {"metadata": {"deletionTimestamp": "2026-11-21T11:59:00Z", "deletionGracePeriodSeconds": 1}},
        {"metadata": {"annotations": {n.RELAYS: "another"}}},
    ],
    ids=["evicted", "its node was shut down", "on a dead node", "of another backup"],
)
def test_unusable_relay_is_force_deleted(differs: dict[str, Any]) -> None:
    step = the_step(relayed(**differs))
    assert isinstance(step, Delete)
    assert (step.name, step.grace) == (RELAY, 0)


def test_relay_is_deleted_when_restore_is_canceled() -> None:
    assert f"Pod {RELAY}" in deleted(applied(asking(reading(), text="")))


def test_relay_on_unresponsive_node_is_deleted() -> None:
    unready = {"type": "Ready", "status": "False", "lastTransitionTime": f"{NOW:%Y-%m-%dT%H:%M:%SZ}"}
    observed = relayed(
        status={**READY, "conditions": [unready], "containerStatuses": [{"name": "relay", "started": True}]}
    )
    assert not deleted(observed)
    assert deleted(replace(observed, at=NOW + timedelta(minutes=2))) == [f"Pod {RELAY}"]


def test_idle_relay_is_deleted_while_paused() -> None:
    assert deleted(with_spec(relayed(status=READY), paused=True)) == [f"Pod {RELAY}"]
    assert not deleted(with_spec(reading(), paused=True))
