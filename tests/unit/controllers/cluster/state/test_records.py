"""Tests for reading the bootstrap record from its sources and for detecting conflicts between them."""

import pytest

from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import (
    find_bootstrap_proof,
    find_cluster_record,
    recorded_members,
    volume_records,
)
from support.builders import (
    BOOTSTRAP_TIME,
    NAMES,
    annotated,
    make_applied,
    observation,
    uninitialized,
    with_record,
    without,
    without_status,
)

ID = make_applied().cluster_id


def without_volume_records(observed: Observation) -> Observation:
    for claim in observed.objects.claims:
        observed = annotated(observed, "claims", claim, cluster_id=None)
    return observed


def with_only(source: str) -> Observation:
    """Build a bootstrapped cluster whose record exists only in this source."""
    observed = observation()
    if source != "status":
        observed = without_status(observed)
    if source != "stateful_sets":
        observed = without(observed, "stateful_sets")
    if source != "config_maps":
        observed = without(observed, "config_maps")
    if source != "claims":
        observed = without_volume_records(observed)
    return observed


@pytest.mark.parametrize("source", ["status", "stateful_sets", "config_maps", "claims"])
def test_any_single_record_proves_the_bootstrap(source: str) -> None:
    proven = find_bootstrap_proof(with_only(source))
    assert proven.cluster_id == ID
    assert proven.conflicts == ()
    assert proven.recorded_at == (BOOTSTRAP_TIME if source != "claims" else "")


def test_a_single_volume_is_enough() -> None:
    observed = with_only("claims")
    observed = annotated(observed, "claims", "data-a-0", cluster_id=None)
    observed = annotated(observed, "claims", "data-a-1", cluster_id=None)
    assert find_bootstrap_proof(observed).cluster_id == ID


def test_without_any_record_nothing_is_proved() -> None:
    assert find_bootstrap_proof(uninitialized()).cluster_id == ""
    assert find_bootstrap_proof(observation(recorded=False)).cluster_id == ""


@pytest.mark.parametrize(("kind", "name"), [("stateful_sets", "a"), ("config_maps", "a-config")])
def test_disagreeing_objects_are_a_conflict(kind: str, name: str) -> None:
    proven = find_bootstrap_proof(annotated(observation(), kind, name, cluster_id="beef"))
    assert proven.cluster_id == ""
    assert len(proven.conflicts) == 1
    assert "beef" in proven.conflicts[0]
    assert ID in proven.conflicts[0]


def test_disagreeing_volumes_are_a_conflict_without_other_records() -> None:
    observed = annotated(with_only("claims"), "claims", "data-a-2", cluster_id="beef")
    assert "PersistentVolumeClaim data-a-2 has cluster ID beef" in find_bootstrap_proof(observed).conflicts[0]


def test_foreign_volume_does_not_override_object_records() -> None:
    proven = find_bootstrap_proof(annotated(observation(), "claims", "data-a-2", cluster_id="beef"))
    assert proven.cluster_id == ID
    assert not proven.conflicts


@pytest.mark.parametrize("missing", ["cluster_id", "member_state", "data_directory"])
def test_incomplete_volume_record_is_ignored(missing: str) -> None:
    observed = annotated(observation(), "claims", "data-a-1", **{missing: None})
    assert sorted(volume_records(observed)) == ["a-0", "a-2"]


def test_volume_of_removed_member_is_ignored() -> None:
    assert "a-1" not in volume_records(annotated(observation(), "claims", "data-a-1", member_state="removed"))


def test_volumes_of_only_removed_members_block_bootstrap() -> None:
    observed = without(with_only("claims"), "claims", "data-a-0")
    for name in ("data-a-1", "data-a-2"):
        observed = annotated(observed, "claims", name, member_state="removed")
    (dispute,) = find_bootstrap_proof(observed).conflicts
    assert f"exist: data-a-1, data-a-2. They contain outdated data of etcd cluster {ID}." in dispute
    assert not find_bootstrap_proof(annotated(observed, "claims", "data-a-2", member_state="member")).conflicts


def test_volume_record_lists_members_without_volumes() -> None:
    observed = without(observation(members=5), "claims", "data-a-1", "data-a-3", "data-a-4")
    records = volume_records(observed).values()
    assert recorded_members(NAMES, records, next(iter(records)).cluster_id) == {f"a-{i}" for i in range(5)}
    assert recorded_members(NAMES, records, "beef") == set()


def test_cluster_record_prefers_bootstrapped_object_then_config_map() -> None:
    observed = with_record(observation(recorded=False), "config_maps", "a-config", bootstrapId="next")
    record = find_cluster_record(observed)
    assert record is not None
    assert record.bootstrap_id == "next"
    record = find_cluster_record(
        with_record(
            annotated(observation(), "config_maps", "a-config", cluster_id=None),
            "config_maps",
            "a-config",
            bootstrapId="next",
        )
    )
    assert record is not None
    assert record.bootstrap_id == "first"


def test_unreadable_cluster_record_is_none() -> None:
    observed = without(observation(recorded=False), "stateful_sets")
    assert find_cluster_record(with_record(observed, "config_maps", "a-config", appliedSpec="{")) is None
    assert find_cluster_record(with_record(observed, "config_maps", "a-config", bootstrapId=None)) is None


@pytest.mark.parametrize(
    ("fields", "is_readable"),
    [
        ({"appliedSpec": {"storage": {}}}, True),
        ({"appliedSpec": {"newField": 1}}, False),
        ({"appliedSpec": {"storage": {"newField": 1}}}, False),
        ({"revisions": {"r": {"newField": 1}}}, False),
        ({"members": {"a-0": {"directoryId": "x"}}}, True),
        ({"members": {"a-0": {"directoryId": ""}}}, False),
        ({"members": {"a-0": {"directoryId": "../x"}}}, False),
        ({"members": {"../a-0": {"directoryId": "x"}}}, False),
        ({"members": {"a": {"directoryId": "x"}}}, False),
    ],
)
def test_nested_record_fields_are_validated(fields: dict[str, object], is_readable: bool) -> None:
    observed = with_record(without(observation(), "stateful_sets"), "config_maps", "a-config", **fields)
    assert (find_cluster_record(observed) is not None) is is_readable
