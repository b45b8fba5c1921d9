"""Tests the syntax of --etcd-servers-overrides."""

import pytest

from etcd_operator.core.apiserver.overrides import container_overrides, format_events_override, parse_overrides


def test_servers_are_separated_with_semicolons() -> None:
    servers = ("https://a:1", "https://[::1]:2")
    value = format_events_override(servers)
    assert value == "/events#https://a:1;https://[::1]:2"
    assert parse_overrides(value) == {"/events": servers}


def test_empty_flag_has_no_overrides() -> None:
    assert (parse_overrides(None), parse_overrides("")) == ({}, {})


def test_repeated_flags_accumulate_and_the_last_entry_wins() -> None:
    arguments = ["--etcd-servers-overrides=/events#a,/pods#b", "--etcd_servers_overrides", "/events#c"]
    assert container_overrides({"command": ["kube-apiserver"], "args": arguments}) == {
        "/events": ("c",),
        "/pods": ("b",),
    }


@pytest.mark.parametrize("value", ["$(OVERRIDES)", "/registry/events#a", "apps/*#a", "#", "/events#$(URL)", "events#a"])
def test_unusual_entry_is_neither_dropped_nor_taken_for_events(value: str) -> None:
    (resource,) = parse_overrides(value)
    assert resource != "/events"
