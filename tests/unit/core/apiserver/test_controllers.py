"""Which pods a restart of the controllers replaces, and how."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from etcd_operator.core.apiserver.controllers import Controllers, describe_restart, may_be_controller, restart_steps
from etcd_operator.core.helper.pod import Purpose, purpose_labels
from etcd_operator.core.kube.names import KUBECTL_RESTARTED_AT, Manifest, proxy_selector, selector_labels
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import KubeObject, Pod, Workload

SINCE = datetime(2026, 1, 1, tzinfo=UTC)
NOW = SINCE + timedelta(seconds=5)
RESTARTED = {"annotations": {KUBECTL_RESTARTED_AT: timestamp(SINCE)}}


def pod(**metadata: Any) -> Pod:
    defaults = {"name": "p", "namespace": "ns", "uid": "p", "creationTimestamp": timestamp(SINCE)}
    return Pod({"metadata": {**defaults, "ownerReferences": [{"kind": "ReplicaSet", "controller": True}], **metadata}})


def controllers(selected: Pod, **fields: Any) -> list[Controllers]:
    binding = KubeObject({"spec": {"controllerSelector": {"matchLabels": {"app": "a"}}}})
    return [Controllers(binding=binding, is_bound=True, pods=(selected,), **fields)]


def in_api_server(selected: Pod, kind: str = "Deployment", **spec: Any) -> list[Controllers]:
    raw = {
        "kind": kind,
        "metadata": {"name": "api", "namespace": "ns"},
        "spec": {"replicas": 1, "template": {}, **spec},
    }
    return controllers(selected, workload=Workload(raw), api_server_uids=frozenset([selected.uid]))


def actions(groups: list[Controllers]) -> list[str]:
    return [step.action() for step in restart_steps(groups, SINCE, NOW)]


def rolling(**limits: int | str) -> Manifest:
    return {"strategy": {"type": "RollingUpdate", "rollingUpdate": limits}}


@pytest.mark.parametrize(
    ("metadata", "is_selectable"),
    [
        ({}, True),
        ({"labels": selector_labels("other")}, False),
        ({"labels": proxy_selector("other")}, False),
        ({"labels": purpose_labels(Purpose.STORE)}, False),
        ({"ownerReferences": []}, False),
        ({"ownerReferences": [{"kind": "Job", "controller": True}]}, False),
    ],
)
def test_only_a_tenants_replaceable_pods_are_selected(metadata: Manifest, is_selectable: bool) -> None:
    assert may_be_controller(pod(**metadata)) is is_selectable


def test_replacement_is_not_deleted() -> None:
    assert actions(controllers(pod())) == ["delete Pod ns/p"]
    assert actions(controllers(pod(creationTimestamp=timestamp(NOW)))) == []


def test_long_grace_period_is_shortened_and_not_awaited() -> None:
    groups = controllers(pod(deletionTimestamp=timestamp(NOW + timedelta(days=1)), deletionGracePeriodSeconds=86400))
    assert actions(groups) == ["delete Pod ns/p"]
    assert describe_restart(groups, SINCE, NOW) is None


@pytest.mark.parametrize(
    ("kind", "spec", "is_rolled_out"),
    [
        ("Deployment", rolling(maxUnavailable="25%", maxSurge="25%"), True),
        ("Deployment", rolling(maxUnavailable=1, maxSurge=1), False),
        ("Deployment", rolling(maxUnavailable="25%", maxSurge=0), False),
        ("Deployment", {**rolling(maxUnavailable=1, maxSurge=0), "replicas": 2}, True),
        ("Deployment", {**rolling(maxUnavailable="100%", maxSurge=1), "replicas": 2}, False),
        ("Deployment", {"strategy": {"type": "Recreate"}, "replicas": 2}, False),
        ("Deployment", {"paused": True}, False),
        ("StatefulSet", {}, False),
        ("StatefulSet", {"replicas": 2}, True),
        ("StatefulSet", {"replicas": 2, "updateStrategy": {"type": "OnDelete"}}, False),
        ("StatefulSet", {"replicas": 2, "updateStrategy": {"rollingUpdate": {"partition": 1}}}, False),
    ],
)
def test_api_server_restarts_only_without_an_outage(kind: str, spec: Manifest, is_rolled_out: bool) -> None:
    assert actions(in_api_server(pod(), kind, **spec)) == ([f"patch {kind} api"] if is_rolled_out else [])


def test_rollout_ends_with_a_new_pod_from_the_same_second() -> None:
    assert describe_restart(in_api_server(pod(**RESTARTED)), SINCE, NOW) is None


def test_later_rollout_is_awaited_instead_of_undone() -> None:
    groups = in_api_server(pod(), template={"metadata": {"annotations": {KUBECTL_RESTARTED_AT: timestamp(NOW)}}})
    assert actions(groups) == []
    assert describe_restart(groups, SINCE, NOW)
