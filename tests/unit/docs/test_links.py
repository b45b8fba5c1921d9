"""Checks the references that MkDocs does not: links outside the site, and paths of repository files."""

import re
from pathlib import Path

import pytest

from devtools.project import ROOT
from support.docs import PAGES, page_id, section


def linked_files(page: Path) -> list[Path]:
    links = re.findall(r"\]\((?!\w+://)([^)#]+)", page.read_text())
    return [(page.parent / link).resolve() for link in links]


@pytest.mark.parametrize(
    "page", sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/*.md"), ROOT / "tests/README.md"]), ids=page_id
)
def test_linked_files_exist(page: Path) -> None:
    assert [file for file in linked_files(page) if not file.exists()] == []


@pytest.mark.parametrize("page", sorted(set(PAGES).intersection(linked_files(ROOT / "README.md"))), ids=page_id)
def test_page_that_the_readme_links_has_no_link_to_a_generated_page(page: Path) -> None:
    """Generated pages exist only in the built site, so a reader of the repository cannot open them."""
    assert [file for file in linked_files(page) if not file.exists()] == []


def test_mentioned_paths_exist() -> None:
    pattern = re.compile(r"(?<![\w/-])(?:deploy|docs|crds|hack|tests|operator)/[\w./-]*\w")
    mentions = [(page_id(page), path) for page in PAGES for path in pattern.findall(page.read_text())]
    assert [(page, path) for page, path in mentions if not (ROOT / path).exists()] == []


def test_paths_in_the_table_of_features_exist() -> None:
    package = ROOT / "operator" / "etcd_operator"
    features = section((ROOT / "docs" / "extending.md").read_text(), "Features")
    _header, *rows = re.findall(r"^\| [^|]+\|([^|]+)\|([^|]+)\|$", features, re.MULTILINE)
    paths = []
    for in_cluster, elsewhere in rows:
        paths += [package / "controllers" / "cluster" / path for path in re.findall(r"`(.+?)`", in_cluster)]
        paths += [package / path for path in re.findall(r"`(.+?)`", elsewhere)]
    assert paths
    assert [path for path in paths if not path.exists()] == []


def test_no_placeholders_remain() -> None:
    assert [page_id(page) for page in PAGES if "@@" in page.read_text()] == []
