"""Stands in for operator upgrades by changing what the builders generate."""

from typing import Any

import pytest

from etcd_operator.controllers.cluster.resources import haproxy, proxy, stateful_set
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.core.etcd import config
from etcd_operator.core.kube.names import Manifest


def change_member_pod(monkeypatch: pytest.MonkeyPatch, **fields: Any) -> None:
    """Set fields of the etcd container. By default, the change is harmless."""
    build = stateful_set._etcd_container

    def build_changed(applied: AppliedCluster) -> Manifest:
        return build(applied) | (fields or {"terminationMessagePath": "/new"})

    monkeypatch.setattr(stateful_set, "_etcd_container", build_changed)


def break_member_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make etcd exit at every start."""
    change_member_pod(monkeypatch, command=["/usr/local/bin/etcd", "--config-file=/missing.yaml"])


def change_member_config(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(config, "WATCH_PROGRESS_INTERVAL", "6s")


def change_proxy_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(proxy, "PRE_STOP_SECONDS", 4)


def change_proxy_config(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(haproxy, "DNS_HOLD_PERIOD", "2h")
