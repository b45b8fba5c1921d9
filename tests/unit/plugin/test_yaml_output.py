"""The fast YAML writer gives the same text as `yaml.dump`, whole and item by item."""

import io
import json
import sys
from contextlib import redirect_stdout
from typing import Any

import pytest
import yaml
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kubectl_etcd import terminal
from kubectl_etcd.model.arguments import Output
from kubectl_etcd.model.yaml_output import _Dumper, to_yaml

TRAPS = ["on", "y", "N", "null", "~", "", "0o17", "1e3", "08", "1:20", "2026-01-01", "=", "<<", ".inf", "---", "..."]
PIECES = [*" \n\t\r\0\x1b\x7f\x85\xa0\u2028\ufeffä😀#:-?,[]{}&*!|>'\"%@`\\a1.", "\n\n", "a" * 60, "\ud800", *TRAPS]
TEXTS = st.lists(st.sampled_from(PIECES), max_size=5).map("".join)
SCALARS = TEXTS | st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False)
VALUES = st.recursive(
    SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3), max_leaves=6
)
OBJECTS = st.dictionaries(st.sampled_from(["a", "b"]) | TEXTS, VALUES, min_size=1, max_size=2)


def dump(document: Any, **options: Any) -> str:
    text: str = yaml.dump(document, Dumper=_Dumper, width=sys.maxsize, **options)
    return text.removesuffix("\n")


@pytest.mark.merge
@settings(max_examples=300, derandomize=True, deadline=None, database=None)
@given(OBJECTS, st.booleans())
@example({"a": [0.0, -0.0, 1, True, 1.0, "1"]}, False)
@example({"a": "text\n\n", "b": "c"}, False)
def test_text_is_that_of_pyyaml(document: Any, is_for_diff: bool) -> None:
    document = json.loads(json.dumps(document))  # For a shared list, yaml.dump would write an anchor.
    options = {"sort_keys": is_for_diff, "allow_unicode": is_for_diff}
    assert to_yaml(document, **options) == dump(document, **options)


@pytest.mark.merge
@settings(max_examples=100, derandomize=True, deadline=None, database=None)
@given(st.lists(OBJECTS, min_size=1, max_size=3), st.sampled_from(["json", "yaml"]))
@example([{"items": "text\n\n"}, {"a": "text\n..."}, {"a": "text\n\n"}], "yaml")
def test_list_is_the_same_item_by_item(items: list[Any], output: Output) -> None:
    pending = terminal.PendingList(output)
    with redirect_stdout(io.StringIO()) as printed:
        for item in items:
            pending.append(item)
        assert printed.getvalue() == ""
        pending.print()
    assert printed.getvalue() == terminal.serialize({"apiVersion": "v1", "kind": "List", "items": items}, output) + "\n"


@pytest.mark.parametrize("length", range(119, 131))
def test_long_key_is_written_as_by_pyyaml(length: int) -> None:
    assert to_yaml({"k" * length: 1}) == dump({"k" * length: 1})
