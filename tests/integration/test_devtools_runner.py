"""hack/test: selection, counting, skipping and cleanup. Most tests run real pytest on a miniature project."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from unittest import mock

import pytest

from devtools import environment, runner
from devtools.areas import AREAS
from devtools.project import ROOT
from devtools.runner import Tally
from localcluster.host import prerequisites

pytestmark = pytest.mark.merge

SAMPLED_TEST = """
import pytest

@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("case", range(4))
def test_case(case): ...
"""
TIERED_TESTS = """
import pytest

@pytest.mark.slow
def test_slow(): ...
def test_first(): ...
def test_second(): ...
@pytest.mark.merge
def test_merge(): ...
@pytest.mark.merge
@pytest.mark.slow
def test_both(): ...
"""
#: The last test ends its process, as pytest's time limit for a hanging test does.
FATAL_TEST = """
import os

def test_good(): ...
def test_bad(): assert 6 * 7 == 41
def test_fatal(): os._exit(1)
"""
#: The first test spoils a fixture, whose teardown then fails with the second test.
SPOILED_FIXTURE = """
import pytest

@pytest.fixture(scope="module")
def leftovers():
    items = []
    yield items
    assert not items

def test_first(leftovers): leftovers.append(1)
def test_second(leftovers): ...
"""


def test_arguments_after_the_dashes_go_to_pytest() -> None:
    options = runner.parse(["unit", "--", "-k", "quorum", "--", "x"])
    assert (options.layers, options.arguments) == (["unit"], ["-k", "quorum", "--", "x"])


def test_failed_check_does_not_stop_other_checks() -> None:
    good, bad = [sys.executable, "-c", ""], [sys.executable, "-c", "exit(3)"]
    assert runner.run_checks(bad, good, good) == Tally(passed=2, failed=1)


@pytest.fixture
def project(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Path]:
    """Return the `tests` directory of an empty project that has the real pytest configuration."""
    for layer in runner.TEST_LAYERS:
        (tmp_path / "tests" / layer).mkdir(parents=True)
    (tmp_path / "tests/model/scenarios").mkdir()
    monkeypatch.setenv("PYTEST_XDIST_AUTO_NUM_WORKERS", "0")
    for name in ("pyproject.toml", "tests/conftest.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "hack").symlink_to(ROOT / "hack")
    monkeypatch.setattr(runner, "ROOT", tmp_path)
    with mock.patch.dict(os.environ):
        yield tmp_path / "tests"


def run_pytest(project: Path, *arguments: str) -> str:
    return subprocess.check_output([*runner.PYTEST, *arguments], cwd=project.parent, text=True, timeout=120)


def collect(project: Path, *arguments: str) -> str:
    """Return the names of the selected tests without their prefix, separated by spaces."""
    return " ".join(re.findall(r"::test_(\w+)", run_pytest(project, "--collect-only", "-q", *arguments)))


@pytest.mark.parametrize(
    ("directory", "argv", "expected"),
    [
        ("unit", [], "first second"),
        ("unit", ["merge"], "merge"),
        ("model/scenarios", [], "first"),
        ("model/scenarios", ["merge"], "second merge"),
        ("model/scenarios", ["all", "tls"], "slow first second merge both"),
    ],
)
def test_tier_selects_its_tests(project: Path, directory: str, argv: list[str], expected: str) -> None:
    (project / directory / "test_pki.py").write_text(TIERED_TESTS)
    assert collect(project, "-m", runner.parse(argv).markers) == expected


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], "first"),
        (["-k", "second"], "second"),
        (["tests/model/scenarios/test_a.py"], "first second merge"),
        (["-m", "merge", "tests/model/scenarios/test_a.py::test_second"], "second"),
    ],
)
def test_plain_pytest_includes_merge_tests_only_on_request(project: Path, arguments: list[str], expected: str) -> None:
    (project / "model/scenarios/test_a.py").write_text(TIERED_TESTS)
    assert collect(project, *arguments) == expected


@pytest.mark.parametrize(
    ("arguments", "is_parallel"), [([], True), (["-s"], False), (["tests"], False), (["tests/unit/test_a.py"], False)]
)
def test_plain_pytest_starts_workers_only_for_independent_layers(
    project: Path, arguments: list[str], is_parallel: bool
) -> None:
    os.environ["PYTEST_XDIST_AUTO_NUM_WORKERS"] = "2"
    (project / "unit/test_a.py").write_text("def test_good(): ...")
    assert ("2 workers" in run_pytest(project, *arguments)) == is_parallel


@pytest.mark.parametrize(("argv", "count"), [([], 4), (["tls"], 2), (["all", "tls", "backup"], 4)])
def test_areas_select_tests(project: Path, argv: list[str], count: int) -> None:
    (project / "unit/test_pki.py").write_text(SAMPLED_TEST)
    (project / "unit/test_other.py").write_text(SAMPLED_TEST)
    assert runner.count_tests("unit", runner.parse(argv)) == count


def test_each_test_of_this_project_is_in_exactly_one_area() -> None:
    in_one_area = (" and not ".join([area, *(other for other in AREAS if other != area)]) for area in AREAS)
    command = [*runner.PYTEST, "--collect-only", "-q", "tests", "-m", f"not ({' or '.join(in_one_area)})"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=600, check=False)
    assert result.returncode == runner.NO_TESTS_COLLECTED, f"See hack/devtools/areas.py.\n{result.stdout}"
    assert "deselected" in result.stdout


def test_hanging_e2e_test_does_not_hide_earlier_results(project: Path, capfd: pytest.CaptureFixture[str]) -> None:
    (project / "e2e/test_a.py").write_text(FATAL_TEST)
    assert runner.run_pytest("e2e", runner.parse([])) == Tally(passed=1, failed=2)
    assert "assert 6 * 7 == 41" in capfd.readouterr().out


def test_crashed_run_does_not_count_the_results_of_the_previous_one(project: Path) -> None:
    (project / "unit/test_a.py").write_text("def test_good(): ...")
    assert runner.run_pytest("unit", runner.parse([])) == Tally(passed=1)
    (project / "unit/test_a.py").write_text(FATAL_TEST)
    assert runner.run_pytest("unit", runner.parse([])) == Tally(failed=1)


def test_failed_teardown_fails_the_test(project: Path) -> None:
    (project / "unit/test_a.py").write_text(SPOILED_FIXTURE)
    assert runner.run_pytest("unit", runner.parse([])) == Tally(passed=1, failed=1)


def test_run_stops_at_first_failed_layer_and_ends_with_summary(
    project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (project / "unit/test_a.py").write_text(SAMPLED_TEST + "def test_failure(): assert False")
    (project / "model/test_b.py").write_text(SAMPLED_TEST)
    assert runner.main(["model", "unit"]) == 1
    assert capsys.readouterr().out.splitlines()[-1] == "2 passed, 1 failed, 0 skipped"


def test_full_tier_reports_the_failures_of_all_layers(project: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for layer in ("unit", "model"):
        (project / layer / "test_a.py").write_text("def test_failure(): assert False")
    assert runner.main(["all", "model", "unit"]) == 1
    assert capsys.readouterr().out.splitlines()[-1] == "0 passed, 2 failed, 0 skipped"


def test_import_error_does_not_hide_other_results_in_the_full_tier(project: Path) -> None:
    (project / "unit/test_a.py").write_text("import missing_module")
    (project / "unit/test_b.py").write_text("def test_good(): ...")
    assert runner.run_layers(runner.parse(["all", "unit"])) == Tally(passed=1, failed=1)


def test_empty_layer_fails(project: Path) -> None:
    assert runner.run_layer("model", runner.parse([])) == Tally(failed=1)


def test_selection_without_tests_fails(project: Path) -> None:
    assert runner.main(["model", "tls"]) == 1


def test_collection_error_is_not_mistaken_for_an_empty_selection(project: Path) -> None:
    (project / "unit/test_pki.py").write_text("import missing_module")
    assert runner.run_layer("unit", runner.parse(["tls"])) == Tally(failed=1)


@pytest.mark.parametrize(
    ("argv", "expected"),
    [([], Tally(skipped=2)), *((argv, Tally(failed=1)) for argv in (["e2e"], ["--no-skip"], ["all", "tls"]))],
)
def test_unavailable_layer_is_skipped_unless_required(
    project: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], argv: list[str], expected: Tally
) -> None:
    (project / "e2e/test_pki.py").write_text(SAMPLED_TEST)
    monkeypatch.setattr(prerequisites, "problems", lambda: ["Root is required."])
    assert runner.run_layer("e2e", runner.parse(argv)) == expected
    assert "The e2e tests did NOT run. Root is required." in capsys.readouterr().out


@pytest.fixture
def cluster_commands(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the calls of hack/cluster, and interrupt the run when pytest starts."""
    commands: list[str] = []

    def run(argv: Sequence[str]) -> int:
        if argv[0] != "hack/cluster":
            raise KeyboardInterrupt
        commands.append(f"{argv[1]} {argv[3]}")
        return 0

    monkeypatch.delenv("E2E_CLUSTER", raising=False)
    monkeypatch.setattr(environment, "start_image_builds", lambda progress: None)
    monkeypatch.setattr(runner, "run", run)
    return commands


@pytest.mark.parametrize(
    ("workers", "argv", "expected"),
    [
        (2, [], ["up test-gw0", "up test-gw1", "down test-gw0", "down test-gw1"]),
        (1, [], ["up test", "down test"]),
        (2, ["--", "-x"], ["up test", "down test"]),
        (2, ["--keep"], ["up test-gw0", "up test-gw1"]),
    ],
)
def test_clusters_are_removed_after_an_interrupt_unless_kept(
    cluster_commands: list[str], monkeypatch: pytest.MonkeyPatch, workers: int, argv: list[str], expected: list[str]
) -> None:
    monkeypatch.setattr(runner, "E2E_WORKERS", workers)
    with pytest.raises(KeyboardInterrupt):
        runner.run_e2e(runner.parse(argv))
    assert cluster_commands == expected


def test_cluster_named_by_the_user_is_kept(cluster_commands: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("E2E_CLUSTER", "dev")
    with pytest.raises(KeyboardInterrupt):
        runner.run_e2e(runner.parse(["--", "-x"]))
    assert cluster_commands == ["up dev"]


@pytest.mark.usefixtures("cluster_commands")
def test_e2e_fails_if_a_cluster_does_not_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "run", lambda argv: 1 if argv[0] == "hack/cluster" else pytest.fail("pytest started"))
    assert runner.run_e2e(runner.parse([])) == Tally(failed=1)


def test_only_the_full_tier_uses_the_full_simulator_profile(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("MODEL_PROFILE", raising=False)
    assert runner.parse(["all", "tls"]).variables == {"MODEL_PROFILE": "full"}
    assert runner.parse([]).variables == {}


def test_soak_passes_duration_and_seed_to_the_tests(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "run_layer", lambda layer, options: Tally(passed=int(layer == "e2e")))
    assert runner.main(["soak", "--minutes", "8.5", "--seed", "a1"]) == 0
    assert (os.environ["STORM_MINUTES"], os.environ["STORM_SEED"]) == ("8.5", "a1")


def test_time_limit_of_a_soak_exceeds_its_duration() -> None:
    assert "--override-ini=faulthandler_timeout=4800" in runner.parse(["soak", "--minutes", "60"]).arguments


@pytest.mark.parametrize(
    "argv",
    [
        ["soak", "e2e"],
        ["all"],
        ["all", "merge"],
        ["all", "kind", "tls"],
        ["--minutes", "5"],
        ["restor"],
        ["--", "tests/unit/core/test_pki.py"],
    ],
)
def test_invalid_selection_is_rejected(argv: list[str]) -> None:
    with pytest.raises(SystemExit):
        runner.parse(argv)


@pytest.mark.parametrize("flag", ["--ignore", "--deselect"])
def test_excluded_path_does_not_replace_the_layer(flag: str) -> None:
    options = runner.parse(["e2e", "--", flag, "tests/e2e/test_a.py"])
    assert "tests/e2e" in runner.pytest_command("e2e", options)
