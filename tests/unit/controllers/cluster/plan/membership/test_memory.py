"""Tests for memory storage, where a member loses its data with its pod and must be replaced."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.controllers.cluster.plan.common.steps import (
    AddMember,
    Annotate,
    Apply,
    Delete,
    MoveLeader,
    Outcome,
    Plan,
    RemoveMember,
)
from etcd_operator.controllers.cluster.plan.phases import plan
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.members import seats_on
from etcd_operator.controllers.cluster.status.available import available
from etcd_operator.controllers.cluster.status.degraded import degraded
from etcd_operator.controllers.cluster.status.progressing import progressing
from etcd_operator.controllers.cluster.status.summary import summary
from etcd_operator.core.etcd.model import Member, MemberList
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.conditions import ConditionState
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    NAMES,
    blueprint,
    claim,
    down,
    edited,
    judged,
    live,
    observation,
    silent,
    terminated,
    unfounded,
    with_answer,
    with_object,
    with_pod,
    with_spec,
    without,
)
from support.plans import planned, the_step

MEMORY = {"medium": "Memory", "size": "512Mi"}
EMPTY = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: no answer"}'
NEW_ID = 0xABC


def in_memory(**spec: Any) -> Observation:
    """Build a cluster in steady state whose member records hold the pod UIDs."""
    observed = without(observation(storage=MEMORY, **spec), "claims")
    for step in planned(observed).steps:
        assert isinstance(step, Apply)
        observed = with_object(observed, "config_maps", live(step.manifest))
    for step in planned(observed).steps:
        assert isinstance(step, Apply)
        observed = with_object(observed, "stateful_sets", live(step.manifest))
    assert planned(observed).rule == "at_rest"
    return observed


def killed(observed: Observation, *members: str) -> Observation:
    """Replace these members' pods with new pods that are still starting."""
    for member in members:
        observed = with_pod(
            observed, member, uid=f"uid-new-{member}", ready=False, state={"waiting": {}}, annotations={}
        )
        observed = with_answer(observed, member, None)
    return observed


def listed(observed: Observation, members: tuple[Member, ...]) -> Observation:
    answers = {
        name: replace(response, members=MemberList(cluster_id=response.members.cluster_id, members=members))
        if response.members
        else response
        for name, response in observed.answers.items()
    }
    return replace(observed, answers=answers)


def removed(observed: Observation, name: str) -> Observation:
    return listed(observed, tuple(member for member in the_list(observed) if member.name != name))


def the_list(observed: Observation) -> tuple[Member, ...]:
    return next(response.members.members for response in observed.answers.values() if response.members)


def added(observed: Observation, name: str) -> Observation:
    """Replace the member with a learner in etcd's member list."""
    new = Member(id=NEW_ID, name="", peer_urls=(blueprint().peer_url(name),), client_urls=(), is_learner=True)
    return listed(removed(observed, name), (*the_list(removed(observed, name)), new))


def told(observed: Observation) -> ConditionState:
    state = judged(observed)
    return progressing(state, Outcome(plan=plan(state)))


def test_memory_storage_uses_sized_tmpfs_and_no_claims() -> None:
    manifest = stateful_set(blueprint(storage=MEMORY))
    assert "volumeClaimTemplates" not in manifest["spec"]
    volumes = {volume["name"]: volume for volume in manifest["spec"]["template"]["spec"]["volumes"]}
    assert volumes["data"]["emptyDir"] == {"medium": "Memory", "sizeLimit": "512Mi"}


def test_client_service_is_created_without_volume_record() -> None:
    observed = without(in_memory(), "services", "a")
    assert the_step(observed).manifest["kind"] == "Service"


def test_pod_uids_are_recorded_only_for_memory_storage() -> None:
    for kind, name in (("config_maps", "a-config"), ("stateful_sets", "a")):
        member_records = seats_on(getattr(in_memory().objects, kind)[name])
        assert {member: member_record.pod for member, member_record in member_records.items()} == {
            m: f"uid-Pod-{m}" for m in NAMES.members(3)
        }
    assert not any(member_record.pod for member_record in judged(observation()).desired.member_records.values()), (
        "volumes outlive their pods"
    )


# --- pod loss ---------------------------------------------------------------------------------------------------------


def going(pod: Manifest) -> None:
    pod["metadata"]["deletionTimestamp"] = EARLIER


def ended(pod: Manifest) -> None:
    pod["status"]["phase"] = "Failed"


@pytest.mark.parametrize(
    "gone",
    [
        lambda seen: killed(seen, "a-1"),
        lambda seen: down(seen, "a-1"),
        lambda seen: edited(seen, "pods", "a-1", going),
        lambda seen: edited(with_answer(seen, "a-1", silent("refused")), "pods", "a-1", ended),
    ],
)
def test_member_is_removed_when_its_pod_is_lost(gone: Any) -> None:
    step = the_step(gone(in_memory()))
    assert isinstance(step, RemoveMember)
    assert step.member == "a-1"
    assert "its data" in step.reason
    assert "memory" in step.reason


def test_removed_member_is_readded() -> None:
    observed = killed(in_memory(), "a-1")
    step = the_step(removed(observed, "a-1"))
    assert isinstance(step, AddMember)
    assert step.member == "a-1"


def test_container_restart_does_not_remove_member() -> None:
    observed = with_answer(with_pod(in_memory(), "a-1", state=terminated(), ready=False), "a-1", silent("refused"))
    assert not [step for step in planned(observed).steps if isinstance(step, RemoveMember)]


def test_guard_error_after_node_reboot_removes_member() -> None:
    observed = with_pod(in_memory(), "a-1", state=terminated(EMPTY), ready=False)
    step = the_step(with_answer(observed, "a-1", silent("refused")))
    assert isinstance(step, RemoveMember)


def test_member_with_volume_survives_pod_loss() -> None:
    for observed in (killed(observation(), "a-1"), down(observation(), "a-1")):
        assert not [step for step in planned(observed).steps if isinstance(step, RemoveMember)]


def test_no_member_is_removed_without_quorum() -> None:
    assert not [step for step in planned(down(in_memory(), "a-1", "a-2")).steps if isinstance(step, RemoveMember)]


# --- restarts ---------------------------------------------------------------------------------------------------------


def changed() -> Observation:
    return with_spec(in_memory(), options={"snapshotCount": 5000})


def test_restart_replaces_member() -> None:
    step = the_step(changed())
    assert isinstance(step, RemoveMember)
    assert (step.member, step.reason) == ("a-1", "it restarts: spec.options.snapshotCount changed")


def test_replacement_runs_target_revision() -> None:
    observed = added(with_answer(changed(), "a-1", silent()), "a-1")
    step = the_step(observed)
    assert isinstance(step, Apply)
    assert "snapshot-count: 5000" in step.manifest["data"]["a-1.yaml"]
    assert "snapshot-count: 10000" in step.manifest["data"]["a-0.yaml"]
    observed = with_object(observed, "config_maps", live(step.manifest))
    template = the_step(observed).manifest
    assert template["kind"] == "StatefulSet"
    assert (
        template["spec"]["template"]["metadata"]["annotations"][n.REVISION] == judged(observed).desired.target_revision
    )
    observed = with_object(observed, "stateful_sets", live(template))
    step = the_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-1")


def test_unverified_change_does_not_reach_other_members() -> None:
    observed = added(with_answer(changed(), "a-1", silent()), "a-1")
    observed = with_object(observed, "config_maps", live(the_step(observed).manifest))
    desired = judged(observed).desired
    assert desired.revision_of("a-1") == desired.target_revision
    broken = with_answer(with_answer(observed, "a-1", silent("refused")), "a-2", silent())
    again = listed(
        broken, (*(m for m in the_list(broken) if m.name != "a-2"), replace(the_list(observed)[-1], id=0xDEF))
    )
    assert judged(again).desired.revision_of("a-2") == desired.revision


def test_leader_transfers_leadership_before_removal() -> None:
    step = the_step(with_followers_restarted(changed()))
    assert isinstance(step, MoveLeader)
    assert "a-0 is to be removed: it restarts" in step.reason


def with_followers_restarted(observed: Observation) -> Observation:
    """Move both followers to the target revision."""
    desired = judged(observed).desired
    target = desired.target_revision
    moved = {name: replace(desired.member_record(name), revision=target) for name in ("a-1", "a-2")}
    desired = replace(desired, member_records={**desired.member_records, **moved})
    observed = with_object(observed, "config_maps", live(with_hash(config_map(desired))))
    observed = with_object(observed, "stateful_sets", live(with_hash(stateful_set(desired))))
    for name in ("a-1", "a-2"):
        carried = {**observed.objects.pods[name]["metadata"]["annotations"], n.REVISION: target}
        observed = with_pod(observed, name, annotations=carried)
    return observed


def test_size_increase_replaces_members() -> None:
    assert isinstance(the_step(with_spec(in_memory(), storage={**MEMORY, "size": "1Gi"})), RemoveMember)


def test_lost_ca_deletes_no_pods() -> None:
    observed = in_memory()
    for member in NAMES.members(3):
        observed = with_answer(with_pod(observed, member, annotations={n.PEER_AUTHORITY: "old"}), member, silent("tls"))
    assert not [step for step in planned(observed).steps if isinstance(step, Delete)]


# --- data loss --------------------------------------------------------------------------------------------------------


def test_losing_all_pods_reports_data_loss_without_new_bootstrap() -> None:
    state = judged(killed(in_memory(), "a-0", "a-1", "a-2"))
    files = config_map(state.desired)["data"].values()
    assert not any('"new"' in file for file in files)
    assert {step.kind for step in plan(state).steps if isinstance(step, Annotate)} == {"Pod"}
    condition = available(replace(state, published=True))
    assert (condition.status, condition.reason) == ("False", "DataLost")
    assert "delete the EtcdCluster and apply it again" in condition.message
    short = summary(replace(state, published=True), Outcome(plan=plan(state)))
    assert short == "Data lost with the pods of a-0, a-1, a-2"


def test_last_member_with_data_is_reported() -> None:
    state = judged(down(in_memory(), "a-1", "a-2"))
    condition = available(replace(state, published=True))
    assert (condition.status, condition.reason) == ("False", "QuorumLost")
    assert "what is left is in a-0 alone" in condition.message


def test_retained_volumes_block_bootstrap() -> None:
    observed = with_object(unfounded(storage=MEMORY), "claims", claim(blueprint(), "a-0"))
    assert planned(observed).rule == "refuse_disputed_records"
    assert "data-a-0 holds etcd cluster" in told(observed).message
    assert told(observed).reason == "RecordsDisagree"


def test_memory_limit_below_storage_size_is_reported() -> None:
    observed = in_memory(resources={"limits": {"memory": "256Mi"}})
    condition = degraded(judged(observed), Outcome(plan=Plan()))
    assert (condition.status, condition.reason) == ("False", "MemoryLimit")
    assert (
        degraded(judged(in_memory(resources={"limits": {"memory": "2Gi"}})), Outcome(plan=Plan())).reason
        == "AllHealthy"
    )
