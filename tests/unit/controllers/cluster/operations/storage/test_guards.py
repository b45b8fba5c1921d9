"""Tests each guard against the loss of a volume on its own."""

from dataclasses import replace

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Delete, RemoveMember
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.order import RuleFunction
from etcd_operator.controllers.cluster.operations.storage.claim_template import recreate_stateful_set
from etcd_operator.controllers.cluster.operations.storage.claims import (
    record_members_on_volumes,
    record_volumes,
    retire_volumes_of_removed_members,
)
from etcd_operator.controllers.cluster.operations.storage.cluster_id import (
    finish_recording_cluster_id,
    record_new_cluster_id,
)
from etcd_operator.controllers.cluster.operations.storage.expansion import expand_volumes
from etcd_operator.controllers.cluster.operations.storage.replacement import (
    delete_unprovisioned_claims,
    holds_only_known_data,
    prepare_volumes_of_missing_members,
    replace_next_volume,
)
from etcd_operator.controllers.cluster.operations.storage.retention import delete_old_data
from etcd_operator.controllers.cluster.operations.storage.volume_change import is_changing_volumes, replacement_cause
from etcd_operator.controllers.cluster.resources.stateful_set import storage_request
from etcd_operator.controllers.cluster.state.preflight import Scope
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import REPLACE_VOLUME
from support import given
from support.builders import NAMES, NOW, etcd_cluster, make_applied, member_list, observation, with_object
from support.guards import Change, assert_causes, assert_prevents, cases, state_with, steps_of
from support.lists import without_member
from unit.controllers.cluster.operations.membership.builders import scaled_to_one, with_running_learners
from unit.controllers.cluster.operations.storage.builders import (
    OLD,
    YOUNG,
    larger,
    unexpandable,
    with_new_stateful_set,
    with_old_directories,
    with_resized_claims,
)

UNEXPANDABLE = given.cluster(unexpandable)
REMOVED = UNEXPANDABLE + given.edit(without_member, "a-1")
OLD_TEMPLATE = given.edit(with_object, "stateful_sets", observation().objects.stateful_sets["a"].raw)
REQUEST = "uid-PersistentVolumeClaim-data-a-1"
REQUESTED = given.metadata(annotations={REPLACE_VOLUME: REQUEST}) + given.placement(
    "a-1", volume="pv-a-1", retained=True
)
SMALLER = given.spec(storage={"size": "6Gi"})
CHECKED = SMALLER + given.helper(
    NAMES.volume_check,
    Purpose.VOLUME_CHECK,
    storage_request(etcd_cluster(storage={"size": "6Gi"}).spec.storage),
    phase="Succeeded",
)
SCALED_DOWN = given.cluster(scaled_to_one, "Delete") + given.missing("claims", "data-a-2")


@cases(
    expired=given.status(volume_replacement={"request": REQUEST, "expiresAt": NOW}),
    not_retained_yet=given.placement("a-1", retained=False),
    unreadable_volume=given.placement("a-1", volume=""),
    other_cluster=given.claim_record("a-1", cluster_id="abc"),
    old_data_would_be_deleted=given.spec(storage={"deletionPolicy": "Delete"})
    + given.claim_record("a-1", old_data=YOUNG),
    data_does_not_fit=SMALLER + given.reports(db_size=3 * 2**30),
    member_is_missing=given.spec(members=5),
    member_is_joining=given.cluster(with_running_learners) + REQUESTED,
)
def test_member_is_not_removed_for_a_requested_volume(change: Change) -> None:
    assert_prevents(change, lambda state: steps_of(replace_next_volume(state), RemoveMember), REQUESTED)


@cases(old_template=OLD_TEMPLATE, only_member=given.cluster(unexpandable, 1) + given.placement("a-0", retained=False))
def test_volume_replacement_does_not_begin(change: Change) -> None:
    assert_prevents(change, replace_next_volume, UNEXPANDABLE)


@cases(
    invalid_spec=given.INVALID_SPEC,
    unbound=given.claim_phase("a-1", "Pending"),
    corruption_alarm=given.CORRUPT,
    not_retained_yet=given.placement("a-1", retained=False),
    old_template=OLD_TEMPLATE,
    learner=given.member("a-2", list_entry=member_list(make_applied(), learners=["a-2"]).members[2]),
    unknown_member=given.membership(
        list=replace(member_list(make_applied()), members=member_list(make_applied(members=5)).members[::2])
    ),
)
def test_claim_of_missing_member_is_kept(change: Change) -> None:
    assert_prevents(change, lambda state: steps_of(prepare_volumes_of_missing_members(state), Delete), REMOVED)


def test_claim_of_missing_member_is_not_expanded_without_a_quorum() -> None:
    base = given.cluster(larger) + given.edit(without_member, "a-1")
    assert_prevents(given.UNCONFIRMED, prepare_volumes_of_missing_members, base)


def test_data_of_other_cluster_is_not_known_data() -> None:
    assert_prevents(
        given.claim_record("a-1", cluster_id="abc"), lambda state: holds_only_known_data(state, "a-1", "11")
    )


@cases(
    has_volume=given.patch("claims", "data-a-1", spec={"volumeName": "pv"}),
    member_has_started=given.member_record("a-1", joining=False),
    old_template=OLD_TEMPLATE,
    invalid_spec=given.INVALID_SPEC,
)
def test_claim_is_not_deleted_as_unprovisioned(change: Change) -> None:
    base = (
        given.spec(storage={"storageClassName": "fast"})
        + given.edit(with_new_stateful_set)
        + given.patch("claims", "data-a-1", spec={"volumeName": None})
        + given.member_record("a-1", joining=True)
    )
    assert_prevents(change, delete_unprovisioned_claims, base)


@cases(
    unchecked=given.missing("other_pods"),
    check_failed=given.patch("other_pods", NAMES.volume_check, status={"phase": "Failed"}),
    other_size_was_checked=given.spec(storage={"size": "7Gi"}),
    only_member=given.spec(members=1),
    data_does_not_fit=given.reports(db_size=3 * 2**30),
)
def test_volume_change_is_not_approved(change: Change) -> None:
    assert_prevents(change, lambda state: replacement_cause(state, "a-0"), CHECKED)
    assert_prevents(change, recreate_stateful_set, CHECKED)


@cases(invalid_spec=given.INVALID_SPEC, restart=given.active(OperationName.RESTART))
def test_stateful_set_is_not_recreated(change: Change) -> None:
    assert_prevents(change, recreate_stateful_set, CHECKED)


@cases(
    invalid_spec=given.INVALID_SPEC,
    removed_member=given.edit(without_member, "a-1"),
    deleted_claim=given.deleted_claim("a-1"),
)
def test_claim_is_not_expanded(change: Change) -> None:
    base = given.cluster(larger) + given.edit(with_resized_claims, "a-0", "a-2")
    assert_prevents(change, expand_volumes, base)


@pytest.mark.parametrize("rule", [record_volumes, record_members_on_volumes])
@cases(
    unconfirmed=given.UNCONFIRMED,
    deleted_claim=given.deleted_claim("a-1"),
    other_cluster=given.claim_record("a-1", cluster_id="abc"),
    unreadable=given.claim_record("a-1", old_data="?"),
)
def test_volume_record_is_not_overwritten(change: Change, rule: RuleFunction) -> None:
    assert_prevents(change, rule, given.claim_record("a-1", member_id=None))


@cases(
    unconfirmed=given.UNCONFIRMED,
    member_is_missing=given.member("a-0", list_entry=None),
    other_cluster=given.claim_record("a-1", cluster_id="abc"),
    already_deleted=given.deleted_claim("a-1")
    + given.claim_record("a-1", member_state="removed", old_data="first=1970-01-01T00:00:00Z"),
)
def test_claim_is_kept_after_scale_down(change: Change) -> None:
    assert_prevents(change, retire_volumes_of_removed_members, SCALED_DOWN)


@cases(
    other_cluster=given.claim_record("a-1", cluster_id="abc"),
    unknown_state=given.claim_record("a-1", member_state=None),
)
def test_claim_with_expired_data_is_kept(change: Change) -> None:
    base = SCALED_DOWN + given.claim_record("a-1", member_state="removed", data_directory="before", old_data=OLD)
    assert_prevents(change, retire_volumes_of_removed_members, base)


def test_retained_claim_is_not_marked_for_cleanup() -> None:
    (step,) = steps_of(
        retire_volumes_of_removed_members(state_with(SCALED_DOWN + given.spec(storage={"deletionPolicy": "Retain"})))
    )
    assert step.annotations == {n.MEMBER_STATE: "removed"}


@cases(
    records_disagree=given.member_record("a-1", directory_id="other"),
    unreadable_record=given.blocked(Scope.DATA_OPERATIONS),
    member_is_joining=given.member_record("a-2", joining=True),
)
def test_old_data_is_kept(change: Change) -> None:
    base = given.edit(with_old_directories, OLD)
    assert_prevents(change, delete_old_data, base)


@cases(
    config_map=given.missing("config_maps"),
    claim=given.claim_record("a-1", cluster_id=None),
    no_status=given.status(bootstrap=None),
    old_status=given.status(bootstrap={"clusterID": "abc", "id": "old"})
    + given.claim_record("a-0", previous_cluster_id="abc"),
    volume_in_use=given.helper("reader", Purpose.RESTORE, "task"),
)
def test_members_do_not_start_before_the_new_cluster_id_is_recorded(change: Change) -> None:
    base = given.missing("pods")
    assert_prevents(change, lambda state: record_new_cluster_id(state, "") is None, base)


REPLACED_ID = given.claim_record("a-0", previous_cluster_id="abc") + given.claim_record("a-1", cluster_id="abc")


@cases(
    other_cluster=given.claim_record("a-1", cluster_id="def"),
    unrecorded=given.claim_record("a-1", cluster_id=None),
    deleted_claim=given.deleted_claim("a-1"),
    switching=given.RESTORED + given.record("restored", phase="Switching"),
)
def test_claim_does_not_get_the_new_cluster_id(change: Change) -> None:
    assert_prevents(change, finish_recording_cluster_id, REPLACED_ID)


@cases(not_a_member=given.applied(members=("a-0",)), joined_later=given.member_record("a-1", directory_id="later"))
def test_claim_without_the_restored_data_is_marked_as_removed(change: Change) -> None:
    assert_causes(
        change,
        lambda state: steps_of(finish_recording_cluster_id(state))[0].annotations[n.MEMBER_STATE] == "removed",
        REPLACED_ID,
    )


@cases(
    requested=REQUESTED,
    unsuitable_claim=given.spec(storage={"size": "8Gi"}) + given.claim_record("a-1", storage_request=f"{2**40}/"),
    old_template=given.cluster(larger) + given.edit(with_resized_claims, "a-0", "a-1", "a-2"),
)
def test_volume_change_is_active(change: Change) -> None:
    assert_causes(change, is_changing_volumes)


@cases(
    no_class_in_spec=given.spec(storage={}),
    changed_by_a_webhook=given.claim_record("a-1", storage_request="1/fast"),
    class_is_unproven=given.claim_phase("a-0", "Pending"),
)
def test_claim_of_another_class_is_not_replaced(change: Change) -> None:
    base = (
        given.spec(storage={"storageClassName": "fast"})
        + given.patch("claims", "data-a-0", spec={"storageClassName": "fast"})
        + given.patch("claims", "data-a-1", spec={"storageClassName": "slow"})
    )
    assert_prevents(change, lambda state: replacement_cause(state, "a-1"), base)


def test_members_claims_get_the_new_cluster_id_first() -> None:
    state = state_with(
        REPLACED_ID + given.claim_record("a-2", cluster_id="abc") + given.applied(members=("a-0", "a-1"))
    )
    assert [step.name for step in steps_of(finish_recording_cluster_id(state))] == ["data-a-1"]
