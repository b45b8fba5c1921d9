"""Tests for the checks of JSON and YAML before parsing."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcd_operator.core.budget import (
    KIB,
    Budget,
    BudgetError,
    blank_strings,
    check_json,
    check_yaml,
    end_of_container,
    parse_json,
)
from support.memory import allocates_at_most

BUDGET = Budget(max_bytes=64 * KIB, max_values=100, max_depth=8)
TRICKY_TEXT = st.text(alphabet='"\\[]{},:é', max_size=6)
DOCUMENTS = st.recursive(
    st.none() | st.integers() | TRICKY_TEXT,
    lambda children: st.lists(children, max_size=3) | st.dictionaries(TRICKY_TEXT, children, max_size=3),
    max_leaves=12,
)


def count_values(value: Any) -> int:
    if not isinstance(value, dict | list):
        return 0
    return max(1, len(value)) + sum(map(count_values, value.values() if isinstance(value, dict) else value))


@pytest.mark.merge
@given(DOCUMENTS, st.sampled_from([0, 16 * KIB - 9]))
@settings(max_examples=100, deadline=None, derandomize=True)
def test_scan_agrees_with_the_parser(value: Any, padding: int) -> None:
    """The padding moves the value to the boundary between two chunks."""
    document = ["x" * padding, value]
    content = json.dumps(document, ensure_ascii=False).encode()
    assert check_json(content, Budget(max_bytes=64 * KIB, max_values=1000)) == count_values(document)
    assert end_of_container(blank_strings(content + b", []"), 0) == len(content)


@pytest.mark.parametrize(
    ("largest", "too_large", "problem"),
    [
        (f'"{"x" * (64 * KIB - 2)}"', f'"{"x" * (64 * KIB - 1)}"', "larger than 64 KiB"),
        (json.dumps([1] * 100), json.dumps([1] * 101), "more than 100 values"),
        ("[" * 8 + "]" * 8, "[" * 9 + "]" * 9, "more than 8 levels"),
    ],
    ids=["bytes", "values", "depth"],
)
def test_json_limits(largest: str, too_large: str, problem: str) -> None:
    assert parse_json(largest, BUDGET) == json.loads(largest)
    with pytest.raises(BudgetError, match=problem):
        parse_json(too_large, BUDGET)


def test_json_in_another_encoding_is_rejected() -> None:
    with pytest.raises(ValueError, match="Expecting"):
        parse_json("[1]".encode("utf-16-le"), BUDGET)


@pytest.mark.parametrize("item", [b"{},", b'"ab",', b"["])
def test_rejected_json_is_not_expanded(item: bytes) -> None:
    content = item * (1024 * KIB // len(item))
    with allocates_at_most(4), pytest.raises(BudgetError):
        parse_json(content, Budget(max_bytes=1024 * KIB, max_values=1000))


@pytest.mark.parametrize(
    ("largest", "too_large", "problem"),
    [
        ("x" * 64 * KIB, "x" * (64 * KIB + 1), "larger than 64 KiB"),
        ("- x\n" * 99, "- x\n" * 100, "more than 100 values"),
        ("[" * 8 + "]" * 8, "[" * 30_000, "more than 8 levels"),
        ("- &a [x, x]\n" + "- *a\n" * 32, "- &a [x, x]\n" + "- *a\n" * 33, "more than 100 values"),
        (f"- &a {'x' * 32 * KIB}\n- *a", f"- &a {'x' * 32 * KIB}\n- *a\n- *a", "larger than 64 KiB"),
        ("- &a [x]\n- [*a]", "&a [*a]", "contains itself"),
    ],
    ids=["bytes", "values", "depth", "aliased values", "aliased text", "cycle"],
)
def test_yaml_limits(largest: str, too_large: str, problem: str) -> None:
    check_yaml(largest.encode(), BUDGET, allow_aliases=True)
    with pytest.raises(BudgetError, match=problem):
        check_yaml(too_large.encode(), BUDGET, allow_aliases=True)
