"""Tests of the division of the test suite into areas."""

from pathlib import Path

import pytest
import yaml

from devtools.areas import AREAS, find_area
from devtools.project import ROOT
from devtools.runner import KIND


@pytest.mark.parametrize(
    ("path", "area"),
    [
        ("unit/test_backup_relay.py", "restore"),
        ("model/migration/test_deletion.py", "migration"),
        ("unit/test_cache.py", None),
    ],
)
def test_first_area_with_a_whole_word_of_the_path_wins(path: str, area: str | None) -> None:
    assert find_area(Path(path)) == area


def test_area_of_kind_is_its_directory() -> None:
    """`hack/test` collects that directory only for that area, and no other directory with it."""
    files = [path.relative_to(ROOT / "tests") for path in (ROOT / "tests").rglob("test_*.py")]
    assert [path for path in files if find_area(path) == KIND] == [path for path in files if path.parts[0] == KIND]


def test_weekly_workflow_runs_every_area() -> None:
    jobs = yaml.safe_load((ROOT / ".github/workflows/test.yaml").read_text())["jobs"]
    assert {*jobs["all"]["strategy"]["matrix"]["area"], KIND} == set(AREAS)
    assert jobs[KIND]["steps"][-1]["run"] == f"hack/test all {KIND}"
