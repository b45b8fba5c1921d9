"""Tests for telling the changes of an operator upgrade from those of the user, and for holding them back."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.status import OperatorRollout
from etcd_operator.controllers.cluster.state.applied.operator_rollout import must_keep_proxy_templates
from etcd_operator.controllers.cluster.state.fleet import ROLLOUT_TIMEOUT, Turn
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.conditions import find_condition
from support.builders import NOW, edited, make_state, observation, with_spec, without
from support.fakes import upgrades
from support.plans import plan_for
from support.proxies import proxied, with_proxy_config
from support.status import status_for

Upgrade = Callable[[pytest.MonkeyPatch], None]
PROXY_UPGRADES = (upgrades.change_proxy_pod, upgrades.change_proxy_config)


def started(observed: Observation, ago: timedelta = timedelta()) -> Observation:
    rollout = OperatorRollout(id="any", started_at=NOW - ago)
    status = observed.cluster.status.model_copy(update={"operator_rollout": rollout})
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))


def up_to_date(observed: Observation, turn: Turn | None = None) -> Condition:
    condition = find_condition(status_for(make_state(observed), turn=turn).conditions, "UpToDate")
    assert condition is not None
    return condition


@pytest.mark.parametrize(
    ("upgrade", "change"),
    [
        (upgrades.change_member_pod, "pod.spec.containers"),
        (upgrades.change_member_config, "config.watch-progress-notify-interval"),
        (upgrades.change_proxy_pod, "proxy"),
        (upgrades.change_proxy_config, "proxy"),
    ],
)
def test_operator_change_is_reported_and_not_applied(
    monkeypatch: pytest.MonkeyPatch, upgrade: Upgrade, change: str
) -> None:
    observed = proxied()
    upgrade(monkeypatch)
    rollout = status_for(make_state(observed)).operator_rollout
    assert rollout is not None
    assert (rollout.changes, rollout.started_at) == ((change,), None)
    assert plan_for(observed).rule == "steady_state"
    assert plan_for(started(observed)).steps


def test_spec_change_with_the_same_rendering_restarts_nothing() -> None:
    observed = observation(options={"quotaBackendBytes": "1Gi"})
    state = make_state(with_spec(observed, options={"quotaBackendBytes": "1024Mi"}))
    assert state.applied.target_hash == make_state(observed).applied.template_hash
    assert not state.pending


@pytest.mark.parametrize("upgrade", PROXY_UPGRADES)
@pytest.mark.parametrize(
    "change",
    [
        lambda observed: with_spec(observed, proxy={"enabled": True, "image": "mirror/haproxy:3.2"}),
        lambda observed: with_spec(observed, proxy={"enabled": True, "resources": {"requests": {"cpu": "1"}}}),
        lambda observed: without(observed, "deployments", "a-proxy"),
        lambda observed: without(observed, "config_maps", "a-proxy"),
        lambda observed: edited(observed, "deployments", "a-proxy", lambda live: live["spec"].update(replicas=0)),
        lambda observed: edited(observed, "config_maps", "a-proxy", lambda live: live["data"].clear()),
        lambda observed: edited(observed, "secrets", "a-proxy", lambda live: live["data"].update(password="bmV3")),
    ],
)
def test_proxy_changes_and_repairs_do_not_wait(
    monkeypatch: pytest.MonkeyPatch, upgrade: Upgrade, change: Callable[[Observation], Observation]
) -> None:
    observed = change(proxied())
    upgrade(monkeypatch)
    assert plan_for(observed).rule == "sync_proxy"
    assert up_to_date(observed).status == "True"


def test_new_labels_for_the_proxy_objects_do_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    observed = with_spec(proxied(), objectMetadata={"common": {"labels": {"team": "a"}}})
    upgrades.change_proxy_pod(monkeypatch)
    assert not must_keep_proxy_templates(observed, make_state(observed).applied)


def test_unrelated_spec_change_does_not_restart_the_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    observed = with_spec(proxied(), tls={"renewBefore": "100h"})
    upgrades.change_proxy_pod(monkeypatch)
    assert plan_for(observed).rule != "sync_proxy"
    assert up_to_date(observed).status == "False"


def test_rollout_lasts_until_the_proxy_deployment_is_updated(monkeypatch: pytest.MonkeyPatch) -> None:
    observed = started(proxied())
    upgrades.change_proxy_pod(monkeypatch)
    observed = with_proxy_config(observed)
    assert plan_for(observed).rule == "sync_proxy"
    assert up_to_date(observed).reason == "RolloutInProgress"


def test_rollout_that_does_not_end_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    observed = started(observation(), ago=ROLLOUT_TIMEOUT)
    upgrades.change_member_pod(monkeypatch)
    assert up_to_date(observed).reason == "RolloutFailed"


def test_invalid_order_defers_the_rollout(monkeypatch: pytest.MonkeyPatch) -> None:
    observed = observation()
    metadata = observed.cluster.metadata.model_copy(update={"annotations": {n.ROLLOUT_ORDER: "first"}})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"metadata": metadata}))
    upgrades.change_member_pod(monkeypatch)
    condition = up_to_date(observed, Turn(may_start=True))
    assert condition.reason == "RolloutDeferred"
    assert "Set it to an integer." in condition.message
