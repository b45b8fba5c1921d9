"""Tests the syntax of --etcd-servers-overrides."""

import pytest

from etcd_operator.core.apiserver.overrides import container_overrides, format_overrides, parse_overrides


def test_flag_has_groups_first_and_separates_servers_with_semicolons() -> None:
    servers = {"leases.coordination.k8s.io": ("https://b:2379",), "events": ("https://a:1", "https://[::1]:2")}
    value = format_overrides(servers)
    assert value == "/events#https://a:1;https://[::1]:2,coordination.k8s.io/leases#https://b:2379"
    assert parse_overrides(value) == servers


def test_no_resource_means_no_flag() -> None:
    assert (format_overrides({}), parse_overrides(None), parse_overrides("")) == (None, {}, {})


def test_repeated_flags_accumulate_and_the_last_entry_wins() -> None:
    arguments = ["--etcd-servers-overrides=/events#a,/pods#b", "--etcd_servers_overrides", "/events#c"]
    assert container_overrides({"command": ["kube-apiserver"], "args": arguments}) == {"events": ("c",), "pods": ("b",)}


@pytest.mark.parametrize("value", ["$(OVERRIDES)", "/registry/events#a", "apps/*#a", "#"])
def test_unusual_entry_is_neither_dropped_nor_taken_for_events(value: str) -> None:
    (resource,) = parse_overrides(value)
    assert resource != "events"
