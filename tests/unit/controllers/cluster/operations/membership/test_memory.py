"""Tests for memory storage, where a member loses its data with its pod and must be replaced."""

from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.api.base import Condition
from etcd_operator.controllers.cluster.operations.common.steps import (
    AddMember,
    Annotate,
    Apply,
    Delete,
    MoveLeader,
    RemoveMember,
)
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.members import read_member_records
from etcd_operator.core.etcd.errors import ErrorKind
from etcd_operator.core.etcd.model import Member, MemberList
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    EARLIER,
    NAMES,
    claim,
    down,
    edited,
    live,
    make_applied,
    make_state,
    no_response,
    observation,
    terminated,
    uninitialized,
    with_answer,
    with_object,
    with_pod,
    with_spec,
    without,
)
from support.plans import only_step, plan, plan_for
from support.status import available_condition, progressing_condition, status_for, with_reported_status
from unit.controllers.cluster.operations.membership.builders import MEMORY, in_memory

GUARD_ERROR = '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: no answer"}'
NEW_ID = 0xABC


def with_new_pods(observed: Observation, *members: str) -> Observation:
    """Replace these members' pods with new pods that are still starting."""
    for member in members:
        observed = with_pod(
            observed, member, uid=f"uid-new-{member}", ready=False, state={"waiting": {}}, annotations={}
        )
        observed = with_answer(observed, member, None)
    return observed


def with_members(observed: Observation, members: tuple[Member, ...]) -> Observation:
    answers = {
        name: replace(response, members=MemberList(cluster_id=response.members.cluster_id, members=members))
        if response.members
        else response
        for name, response in observed.answers.items()
    }
    return replace(observed, answers=answers)


def without_member(observed: Observation, name: str) -> Observation:
    return with_members(observed, tuple(member for member in reported_members(observed) if member.name != name))


def reported_members(observed: Observation) -> tuple[Member, ...]:
    return next(response.members.members for response in observed.answers.values() if response.members)


def with_learner(observed: Observation, name: str) -> Observation:
    """Replace the member with a learner in etcd's member list."""
    new = Member(id=NEW_ID, name="", peer_urls=(make_applied().peer_url(name),), client_urls=(), is_learner=True)
    return with_members(without_member(observed, name), (*reported_members(without_member(observed, name)), new))


def progressing_of(observed: Observation) -> Condition:
    state = make_state(observed)
    return progressing_condition(state)


def test_memory_storage_uses_sized_tmpfs_and_no_claims() -> None:
    manifest = stateful_set(make_applied(storage=MEMORY))
    assert "volumeClaimTemplates" not in manifest["spec"]
    volumes = {volume["name"]: volume for volume in manifest["spec"]["template"]["spec"]["volumes"]}
    assert volumes["data"]["emptyDir"] == {"medium": "Memory", "sizeLimit": "512Mi"}


def test_client_service_is_created_without_volume_record() -> None:
    observed = without(in_memory(), "services", "a")
    assert only_step(observed).manifest["kind"] == "Service"


def test_pod_uids_are_recorded_only_for_memory_storage() -> None:
    for kind, name in (("config_maps", "a-config"), ("stateful_sets", "a")):
        member_records = read_member_records(getattr(in_memory().objects, kind)[name])
        assert {member: member_record.pod for member, member_record in member_records.items()} == {
            m: f"uid-Pod-{m}" for m in NAMES.members(3)
        }
    assert not any(member_record.pod for member_record in make_state(observation()).applied.member_records.values()), (
        "volumes outlive their pods"
    )


# --- pod loss ---------------------------------------------------------------------------------------------------------


def mark_terminating(pod: Manifest) -> None:
    pod["metadata"]["deletionTimestamp"] = EARLIER


def mark_failed(pod: Manifest) -> None:
    pod["status"]["phase"] = "Failed"


@pytest.mark.parametrize(
    "gone",
    [
        lambda seen: with_new_pods(seen, "a-1"),
        lambda seen: down(seen, "a-1"),
        lambda seen: edited(seen, "pods", "a-1", mark_terminating),
        lambda seen: edited(with_answer(seen, "a-1", no_response(ErrorKind.REFUSED)), "pods", "a-1", mark_failed),
    ],
)
def test_member_is_removed_when_its_pod_is_lost(gone: Any) -> None:
    step = only_step(gone(in_memory()))
    assert isinstance(step, RemoveMember)
    assert step.member == "a-1"
    assert "Its data" in step.reason
    assert "memory" in step.reason


def test_removed_member_is_readded() -> None:
    observed = with_new_pods(in_memory(), "a-1")
    step = only_step(without_member(observed, "a-1"))
    assert isinstance(step, AddMember)
    assert step.member == "a-1"


def test_container_restart_does_not_remove_member() -> None:
    observed = with_answer(
        with_pod(in_memory(), "a-1", state=terminated(), ready=False), "a-1", no_response(ErrorKind.REFUSED)
    )
    assert not [step for step in plan_for(observed).steps if isinstance(step, RemoveMember)]


def test_guard_error_after_node_reboot_removes_member() -> None:
    observed = with_pod(in_memory(), "a-1", state=terminated(GUARD_ERROR), ready=False)
    step = only_step(with_answer(observed, "a-1", no_response(ErrorKind.REFUSED)))
    assert isinstance(step, RemoveMember)


def test_member_with_volume_survives_pod_loss() -> None:
    for observed in (with_new_pods(observation(), "a-1"), down(observation(), "a-1")):
        assert not [step for step in plan_for(observed).steps if isinstance(step, RemoveMember)]


def test_no_member_is_removed_without_quorum() -> None:
    assert not [step for step in plan_for(down(in_memory(), "a-1", "a-2")).steps if isinstance(step, RemoveMember)]


# --- restarts ---------------------------------------------------------------------------------------------------------


def with_changed_option() -> Observation:
    return with_spec(in_memory(), options={"snapshotCount": 5000})


def test_restart_replaces_member() -> None:
    step = only_step(with_changed_option())
    assert isinstance(step, RemoveMember)
    assert (step.member, step.reason) == (
        "a-1",
        "The member must restart. The spec changed (spec.options.snapshotCount).",
    )


def test_replacement_runs_target_revision() -> None:
    observed = with_learner(with_answer(with_changed_option(), "a-1", no_response()), "a-1")
    step = only_step(observed)
    assert isinstance(step, Apply)
    assert "snapshot-count: 5000" in step.manifest["data"]["a-1.yaml"]
    assert "snapshot-count: 2000" in step.manifest["data"]["a-0.yaml"]
    observed = with_object(observed, "config_maps", live(step.manifest))
    template = only_step(observed).manifest
    assert template["kind"] == "StatefulSet"
    assert (
        template["spec"]["template"]["metadata"]["annotations"][n.TEMPLATE_HASH]
        == make_state(observed).applied.target_hash
    )
    observed = with_object(observed, "stateful_sets", live(template))
    step = only_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Pod", "a-1")


def test_unverified_change_does_not_reach_other_members() -> None:
    observed = with_learner(with_answer(with_changed_option(), "a-1", no_response()), "a-1")
    observed = with_object(observed, "config_maps", live(only_step(observed).manifest))
    applied = make_state(observed).applied
    assert applied.hash_of("a-1") == applied.target_hash
    broken = with_answer(with_answer(observed, "a-1", no_response(ErrorKind.REFUSED)), "a-2", no_response())
    again = with_members(
        broken,
        (*(m for m in reported_members(broken) if m.name != "a-2"), replace(reported_members(observed)[-1], id=0xDEF)),
    )
    assert make_state(again).applied.hash_of("a-2") == applied.template_hash


def test_leader_transfers_leadership_before_removal() -> None:
    step = only_step(with_followers_restarted(with_changed_option()))
    assert isinstance(step, MoveLeader)
    assert "a-0 is removed next. The member must restart." in step.reason


def with_followers_restarted(observed: Observation) -> Observation:
    """Move both followers to the target revision."""
    applied = make_state(observed).applied
    target = applied.target_hash
    moved = {name: replace(applied.member_record(name), template_hash=target) for name in ("a-1", "a-2")}
    applied = replace(applied, member_records={**applied.member_records, **moved})
    observed = with_object(observed, "config_maps", live(with_hash(config_map(applied))))
    observed = with_object(observed, "stateful_sets", live(with_hash(stateful_set(applied))))
    for name in ("a-1", "a-2"):
        carried = {**observed.objects.pods[name].annotations, n.TEMPLATE_HASH: target}
        observed = with_pod(observed, name, annotations=carried)
    return observed


def test_size_increase_replaces_members() -> None:
    assert isinstance(only_step(with_spec(in_memory(), storage={**MEMORY, "size": "1Gi"})), RemoveMember)


def test_lost_ca_deletes_no_pods() -> None:
    observed = in_memory()
    for member in NAMES.members(3):
        observed = with_answer(
            with_pod(observed, member, annotations={n.PEER_CA_DIGEST: "old"}), member, no_response(ErrorKind.TLS)
        )
    assert not [step for step in plan_for(observed).steps if isinstance(step, Delete)]


# --- data loss --------------------------------------------------------------------------------------------------------


def test_losing_all_pods_reports_data_loss_without_new_bootstrap() -> None:
    state = make_state(with_new_pods(with_reported_status(in_memory()), "a-0", "a-1", "a-2"))
    files = config_map(state.applied)["data"].values()
    assert not any('"new"' in file for file in files)
    assert {step.kind for step in plan(state).steps if isinstance(step, Annotate)} == {"Pod"}
    condition = available_condition(state)
    assert (condition.status, condition.reason) == ("False", "DataLost")
    assert "delete the EtcdCluster and apply it again" in condition.message
    assert status_for(state).phase == "QuorumLost"


def test_last_member_with_data_is_reported() -> None:
    state = make_state(down(with_reported_status(in_memory()), "a-1", "a-2"))
    condition = available_condition(state)
    assert (condition.status, condition.reason) == ("False", "QuorumLost")
    assert "The data remains only in a-0" in condition.message


def test_retained_volumes_block_bootstrap() -> None:
    observed = with_object(uninitialized(storage=MEMORY), "claims", claim(make_applied(), "a-0"))
    assert plan_for(observed).rule == "halt_on_conflicting_records"
    assert "data-a-0 has cluster ID" in progressing_of(observed).message
    assert progressing_of(observed).reason == "ConflictingRecords"
