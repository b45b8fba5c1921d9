"""hack/test: selection, counting, skipping and cleanup. Most tests run real pytest on a miniature project."""

import os
import shutil
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from unittest import mock

import pytest

from devtools import environment, results, runner
from devtools.areas import areas_of
from devtools.project import ROOT
from devtools.runner import Tally
from localcluster.host import prerequisites

SAMPLED_TEST = """
import pytest

@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("case", range(4))
def test_case(case): ...
"""
#: Each test appends its name to the file `ran`, and the second one fails until the file `fixed` exists.
RESUMED_TESTS = """
from pathlib import Path
import pytest

@pytest.fixture(autouse=True)
def log(request):
    with open("ran", "a") as file:
        print(request.node.name, file=file)

def test_good(): ...
def test_bad(): assert Path("fixed").exists()
"""
#: Ends pytest as its time limit for a hanging test does, until the file `fixed` exists.
FATAL_TEST = """
import os

def test_good(): ...
def test_fatal(): os.path.exists("fixed") or os._exit(1)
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
        monkeypatch.setitem(runner.PARALLEL, layer, [])
    for name in ("pyproject.toml", "tests/conftest.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "hack").symlink_to(ROOT / "hack")
    monkeypatch.setattr(runner, "ROOT", tmp_path)
    monkeypatch.setenv("EXTERNAL_ETCD_CACHE", str(tmp_path / "cache"))
    with mock.patch.dict(os.environ):
        yield tmp_path / "tests"


@pytest.mark.parametrize(("argv", "count"), [([], 4), (["all"], 8), (["tls"], 2), (["all", "tls", "backup"], 4)])
def test_tier_and_areas_select_tests(project: Path, argv: list[str], count: int) -> None:
    (project / "unit/test_pki.py").write_text(SAMPLED_TEST)
    (project / "unit/test_other.py").write_text(SAMPLED_TEST)
    assert runner.count_tests("unit", runner.parse(argv)) == count


@pytest.mark.parametrize(
    ("name", "areas"),
    [("test_backup_relay.py", ["backup", "restore"]), ("test_kubeadm.py", ["binding"]), ("test_new.py", ["core"])],
)
def test_areas_match_whole_words_of_the_file_name(name: str, areas: list[str]) -> None:
    assert areas_of(Path(name)) == areas


def test_run_stops_at_first_failed_layer_and_ends_with_summary(
    project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (project / "unit/test_a.py").write_text(SAMPLED_TEST + "def test_failure(): assert False")
    (project / "model/test_b.py").write_text(SAMPLED_TEST)
    assert runner.main(["model", "unit"]) == 1
    assert capsys.readouterr().out.splitlines()[-1] == "2 passed, 1 failed, 0 skipped"


@pytest.mark.parametrize(("tier", "count"), [([], 2), (["all"], 4), (["platforms"], 1)])
def test_platform_tests_run_only_in_their_tier(project: Path, tier: list[str], count: int) -> None:
    (project / "unit/test_a.py").write_text(SAMPLED_TEST + "@pytest.mark.platform\ndef test_platform(): ...")
    assert runner.count_tests("unit", runner.parse(tier)) == count


def test_full_tier_reports_the_failures_of_all_layers(project: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for layer in ("unit", "model"):
        (project / layer / "test_a.py").write_text("def test_failure(): assert False")
    assert runner.main(["all", "model", "unit"]) == 1
    assert capsys.readouterr().out.splitlines()[-1] == "0 passed, 2 failed, 0 skipped"


@pytest.mark.parametrize(
    ("header", "repeated"),
    [("", ["test_bad"]), ("pytestmark = pytest.mark.journey", ["test_good", "test_bad"])],
    ids=["independent tests", "journey"],
)
def test_resumed_run_repeats_only_what_has_not_passed(project: Path, header: str, repeated: list[str]) -> None:
    (project / "unit/test_a.py").write_text(RESUMED_TESTS + header)
    assert runner.main(["all", "unit"]) == 1
    (project.parent / "ran").unlink()
    (project.parent / "fixed").touch()
    assert runner.main(["all", "unit", "--resume"]) == 0
    assert runner.main(["all", "unit", "--resume"]) == 0
    assert (project.parent / "ran").read_text().split() == repeated


@pytest.mark.parametrize(("changed", "outdated"), [("README.md", 0), ("tests/support.py", 1)])
def test_resumed_run_reports_results_from_other_code(
    project: Path, capsys: pytest.CaptureFixture[str], changed: str, outdated: int
) -> None:
    (project / "unit/test_a.py").write_text("def test_good(): ...")
    assert runner.main(["unit"]) == 0
    (project.parent / changed).write_text("# changed")
    assert runner.main(["unit", "--resume"]) == 0
    assert f"1 tests have passed, {outdated} of them before" in capsys.readouterr().out.splitlines()[-2]


@pytest.mark.parametrize("parallel", [[], runner.PARALLEL["integration"]], ids=["one process", "workers"])
def test_full_tier_continues_after_a_test_that_ends_pytest(
    project: Path, capsys: pytest.CaptureFixture[str], parallel: list[str]
) -> None:
    runner.PARALLEL["unit"] = parallel
    (project / "unit/test_a.py").write_text(FATAL_TEST + "import pytest\npytestmark = pytest.mark.journey")
    (project / "unit/test_b.py").write_text(RESUMED_TESTS)
    assert runner.main(["all", "unit"]) == 1
    output = capsys.readouterr()
    assert output.out.splitlines()[-1] == "2 passed, 2 failed, 0 skipped"
    assert "pytest ended during tests/unit/test_a.py::test_fatal" in output.err
    assert (project.parent / "ran").read_text().split() == ["test_good", "test_bad"]


def test_earlier_pass_does_not_count_after_the_test_ends_pytest(project: Path) -> None:
    options = runner.parse(["all", "unit"])
    (project / "unit/test_a.py").write_text(FATAL_TEST)
    (project.parent / "fixed").touch()
    assert runner.run_layers(options) == Tally(passed=2)
    (project.parent / "fixed").unlink()
    # The new step makes the journey run again.
    journey = "import pytest\npytestmark = pytest.mark.journey\ndef test_new(): ..."
    (project / "unit/test_a.py").write_text(FATAL_TEST + journey)
    assert runner.main(["all", "unit", "--resume"]) == 1
    assert list(results.read_passed(options.record)) == ["tests/unit/test_a.py::test_good"]


def test_resumed_run_repeats_the_file_of_a_failed_teardown(project: Path) -> None:
    (project / "unit/test_a.py").write_text(SPOILED_FIXTURE)
    assert runner.main(["all", "unit"]) == 1
    assert runner.main(["all", "unit", "--resume"]) == 1


def test_run_is_resumed_after_it_was_killed_while_recording(project: Path) -> None:
    (project / "unit/test_a.py").write_text("def test_first(): ...\ndef test_second(): ...")
    options = runner.parse(["all", "unit", "--resume"])
    assert runner.run_layers(options) == Tally(passed=2)
    options.record.write_text(options.record.read_text()[:-10])
    assert runner.run_layers(options) == Tally(passed=1)


def test_results_of_another_simulator_profile_are_not_resumed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MODEL_PROFILE", "short")
    short_record = runner.parse(["all", "model"]).record
    monkeypatch.delenv("MODEL_PROFILE")
    assert runner.parse(["all", "model"]).record != short_record


def test_import_error_does_not_hide_other_results_in_the_full_tier(project: Path) -> None:
    (project / "unit/test_a.py").write_text("import missing_module")
    (project / "unit/test_b.py").write_text("def test_good(): ...")
    assert runner.run_layers(runner.parse(["all", "unit"])) == Tally(passed=1, failed=1)


def test_run_that_reaches_its_time_limit_fails_and_can_be_resumed(project: Path) -> None:
    (project / "unit/test_a.py").write_text(RESUMED_TESTS)
    (project.parent / "fixed").touch()
    options = runner.parse(["all", "unit", "--minutes", "0"])
    assert runner.run_layers(options) == Tally(failed=1, skipped=2)
    assert runner.run_pytest("unit", options) == Tally(skipped=2)
    assert runner.run_layers(runner.parse(["all", "unit", "--resume"])) == Tally(passed=2)


def test_record_has_the_report_of_a_failed_test(project: Path) -> None:
    (project / "unit/test_a.py").write_text("def test_bad():\n    print(6 * 7, 'pods')\n    assert 1 + 1 == 3")
    assert runner.main(["unit"]) == 1
    failure = results.read_results(runner.parse(["unit"]).record)[-1].failure
    assert "assert 1 + 1 == 3" in failure
    assert "42 pods" in failure


def test_empty_layer_fails(project: Path) -> None:
    assert runner.run_layer("model", runner.parse([])) == Tally(failed=1)


def test_selection_without_tests_fails(project: Path) -> None:
    assert runner.main(["model", "tls"]) == 1


def test_collection_error_is_not_mistaken_for_an_empty_selection(project: Path) -> None:
    (project / "unit/test_pki.py").write_text("import missing_module")
    assert runner.run_layer("unit", runner.parse(["tls"])) == Tally(failed=1)


@pytest.mark.parametrize(
    ("argv", "expected"),
    [([], Tally(skipped=2)), *(([word], Tally(failed=1)) for word in ("e2e", "--no-skip", "all", "--resume"))],
)
def test_unavailable_layer_is_skipped_unless_required(
    project: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], argv: list[str], expected: Tally
) -> None:
    (project / "e2e/test_a.py").write_text(SAMPLED_TEST)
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
    assert runner.parse(["all"]).variables == {"MODEL_PROFILE": "full"}
    assert runner.parse([]).variables == {}


def test_soak_passes_duration_and_seed_to_the_tests(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "run_layer", lambda layer, options: Tally(passed=int(layer == "e2e")))
    assert runner.main(["soak", "--minutes", "8.5", "--seed", "a1"]) == 0
    assert (os.environ["STORM_MINUTES"], os.environ["STORM_SEED"]) == ("8.5", "a1")


def test_time_limit_of_a_soak_exceeds_its_duration() -> None:
    assert "--override-ini=faulthandler_timeout=4800" in runner.parse(["soak", "--minutes", "60"]).arguments


@pytest.mark.parametrize(
    "argv", [["soak", "e2e"], ["all", "platforms"], ["restor"], ["--", "tests/unit/core/test_pki.py"]]
)
def test_invalid_selection_is_rejected(argv: list[str]) -> None:
    with pytest.raises(SystemExit):
        runner.parse(argv)
