"""Tests for the generated reference and for the lists that the concept pages repeat from the code."""

import re
from typing import get_args

import pytest

from devtools.docs.api import render_pages
from devtools.docs.configuration import render_values
from devtools.docs.markup import escape
from devtools.project import ROOT
from etcd_operator.api.cluster.status import ClusterPhase
from etcd_operator.core.kube.annotations import USER_ANNOTATIONS
from etcd_operator.core.kube.names import GROUP


def test_markup_is_escaped_outside_code_spans() -> None:
    assert escape("<name>-client\nat 0 * *\n\n`<a> *`") == r"&lt;name&gt;-client at 0 \* \*<br>`<a> *`"


def test_chart_value_has_its_path_comment_and_default() -> None:
    table = render_values('image:\n  # -- First.\n  # Second.\n  tag: ""\n')
    assert table.endswith('| `image.tag` | First. Second.<br>**Default:** `""` |')


def test_undocumented_chart_value_is_rejected() -> None:
    with pytest.raises(ValueError, match=r"image\.digest"):
        render_values("image:\n  # -- Tag.\n  tag: a\n  digest: b\n")


@pytest.mark.merge
def test_api_reference_omits_the_internal_status() -> None:
    page = render_pages()["etcdbackupschedule"]
    assert "`lastBackup`" in page
    assert "checkedStore" not in page


def test_every_phase_is_explained() -> None:
    page = (ROOT / "docs" / "content" / "concepts" / "status.md").read_text()
    section = page.split("## Phases")[1].split("\n## ")[0]
    assert set(re.findall(r"^\| `(\w+)`", section, re.MULTILINE)) == set(get_args(ClusterPhase))


def test_documented_annotations_match_those_that_the_operator_accepts() -> None:
    page = (ROOT / "docs" / "content" / "reference" / "annotations.md").read_text()
    section = page.split("## Annotations that you set")[1].split("\n## ")[0]
    cells = re.findall(r"^\| (`.+?`) \|", section, re.MULTILINE)
    assert {f"{GROUP}/{key.strip('`')}" for cell in cells for key in cell.split(", ")} == set(USER_ANNOTATIONS)
