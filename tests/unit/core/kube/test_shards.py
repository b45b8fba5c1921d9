"""Tests for the choice of a shard, and for keeping the assignment out of the controllers' statuses."""

from typing import Any

import pytest

from etcd_operator.api.backup import EtcdBackupStatus
from etcd_operator.core.kube.conditions import has_changed, status_manifest
from etcd_operator.core.kube.shards import Shard, referenced_cluster, select_shard


def shard(name: str, **selector: Any) -> Shard:
    return Shard.model_validate({"name": name, "selector": selector})


@pytest.mark.parametrize(
    ("operator", "values", "matching"),
    [
        ("In", ["x", ""], ["x", ""]),
        ("NotIn", ["x"], ["y", "", None]),
        ("Exists", [], ["x", "y", ""]),
        ("DoesNotExist", [], [None]),
    ],
)
def test_expressions_match_like_in_kubernetes(operator: str, values: list[str], matching: list[str | None]) -> None:
    shards = [shard("a", matchExpressions=[{"key": "k", "operator": operator, "values": values}])]
    clusters: dict[str | None, Any] = {value: {"metadata": {"labels": {"k": value}}} for value in ("x", "y", "")}
    clusters[None] = {"metadata": {}}
    assert [value for value, cluster in clusters.items() if select_shard(cluster, shards) == "a"] == matching


@pytest.mark.parametrize(
    ("labels", "expected"),
    [({"k": "x", "other": ""}, "a"), ({"k": "x"}, "b"), ({"other": ""}, "default")],
)
def test_first_shard_with_a_complete_match_is_selected(labels: dict[str, str], expected: str) -> None:
    shards = [
        shard("a", matchLabels={"k": "x"}, matchExpressions=[{"key": "other", "operator": "Exists"}]),
        shard("b", matchLabels={"k": "x"}),
    ]
    assert select_shard({"metadata": {"labels": labels}}, shards) == expected


def test_restore_refers_to_the_cluster_that_it_creates() -> None:
    assert referenced_cluster({"metadata": {"namespace": "ns"}, "spec": {"newCluster": {"name": "b"}}}) == ("ns", "b")


def test_controllers_neither_compare_nor_write_the_assignment() -> None:
    status = {"phase": "Running", "shard": {"name": "a", "state": "Active"}}
    raw = {"apiVersion": "v", "kind": "k", "metadata": {"name": "a", "namespace": "ns", "uid": "u"}, "status": status}
    assert not has_changed(raw, EtcdBackupStatus(phase="Running"))
    assert status_manifest(raw, status)["status"] == {"phase": "Running"}
