"""`hack/test`: run the project's checks layer by layer.

The tiers `quick` and `merge` stop at the first layer that fails. `all` takes long, so it runs every layer.
The last line is always `N passed, N failed, N skipped`. It counts tests, plus one for each lint or type check.
"""

import argparse
import os
import platform
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from xml.etree import ElementTree

from devtools import environment
from devtools.areas import AREAS
from devtools.project import ROOT
from localcluster.build import debian
from localcluster.host import host_changes, prerequisites
from localcluster.progress import Progress

STATIC_CHECKS = {
    "lint": (
        ["ruff", "check"],
        ["ruff", "format", "--check"],
        ["lint-imports"],
        ["hack/generate", "--check"],
        ["mkdocs", "build", "--strict", "--config-file=docs/mkdocs.yml"],
    ),
    "types": (["mypy", "--strict", "operator", "hack"],),
}
#: Each is a directory of `tests`.
TEST_LAYERS = ("unit", "model", "integration", "e2e")
LAYERS = (*STATIC_CHECKS, *TEST_LAYERS)
#: The directory and the area of the tests with Docker and kind. They share nothing with the others.
KIND = "kind"

#: Each e2e worker has its own local cluster. With less than two cores for each, etcd's requests time out.
E2E_WORKERS = 2 if (os.cpu_count() or 1) >= 4 else 1
E2E_CLUSTER = "test"
#: `loadfile` keeps the tests of a file together, because they share servers or clusters. A hanging test ends its
#: process. If that is a worker, pytest still reports the earlier results, so even one e2e process is a worker.
LAYER_OPTIONS = {
    "integration": ["--numprocesses=2", "--dist=loadfile"],
    "e2e": [f"--numprocesses={E2E_WORKERS}", "--dist=loadfile", "--no-loadscope-reorder"],
    KIND: ["--capture=no", "--exitfirst"],  # Each test needs the previous ones, and takes minutes.
}
PYTEST = (sys.executable, "-m", "pytest")
#: pytest's exit code when it selects no test.
NO_TESTS_COLLECTED = 5

#: The `pytest -m` expression of each tier. tests/conftest.py adds the markers.
TIERS = {"quick": "quick", "merge": "merge and not slow", "all": ""}
#: The directory in the checkout for the JUnit report of each layer's last run.
REPORTS = Path("build/test-results")

SOAK_MINUTES = 60.0
#: Time that a soak may take beyond `--minutes`, to create the cluster, let it recover, and check the history.
SOAK_MARGIN_SECONDS = 1200

EXAMPLES = """examples:
  hack/test                       lint, types and the quick tests
  hack/test merge                 the other tests that must pass before a merge
  hack/test all restore           every test of one area, including the slow ones
  hack/test all model tls         the same in one layer
  hack/test all kind              follow the documentation with Docker and kind
  hack/test unit -- -k quorum -x  pass arguments to pytest
  hack/test soak --minutes 60     check linearizability under random faults
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class Options:
    """What the command line selects.

    Attributes:
        layers: Layers in the order in which they run.
        markers: Expression for `pytest -m`.
        filtered: Whether the tier, areas or pytest arguments narrow the selection, which can leave a layer empty.
        arguments: Additional pytest arguments.
        variables: Environment variables for the tests.
        keep: Whether the local clusters stay up after the run.
        may_skip: Whether a layer that this host cannot run is skipped. Otherwise it fails.
        keep_going: Whether the later layers run after a failure.
    """

    layers: Sequence[str]
    markers: str
    filtered: bool
    arguments: Sequence[str]
    variables: dict[str, str]
    keep: bool
    may_skip: bool
    keep_going: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class Tally:
    """The number of checks with each result."""

    passed: int = 0
    failed: int = 0
    skipped: int = 0

    def __add__(self, other: "Tally") -> "Tally":
        return Tally(
            passed=self.passed + other.passed,
            failed=self.failed + other.failed,
            skipped=self.skipped + other.skipped,
        )

    def __str__(self) -> str:
        return f"{self.passed} passed, {self.failed} failed, {self.skipped} skipped"


def run(argv: Sequence[str]) -> int:
    """Run a program in the repository root with the current environment, and return its exit code."""
    sys.stdout.flush()
    return subprocess.run(argv, cwd=ROOT, check=False).returncode


def run_checks(*commands: Sequence[str]) -> Tally:
    """Run each command as one check. Continue after a failure, so that all findings can be fixed together."""
    tally = Tally()
    for command in commands:
        print("$", " ".join(command), flush=True)
        tally += Tally(failed=1) if run(command) else Tally(passed=1)
    return tally


def names_test_files(arguments: Sequence[str]) -> bool:
    """Return whether the pytest arguments include a path of tests to run."""
    pairs = pairwise(["", *arguments])
    return any(path.startswith("tests/") and flag not in ("--ignore", "--deselect") for flag, path in pairs)


def pytest_command(layer: str, options: Options) -> list[str]:
    """Return the pytest command that selects the layer's tests."""
    paths = [] if names_test_files(options.arguments) else [f"tests/{layer}"]
    return [*PYTEST, "-m", options.markers, *paths, *options.arguments]


def count_tests(layer: str, options: Options) -> int | None:
    """Return the number of selected tests in the layer, or None if pytest cannot collect them."""
    command = [*pytest_command(layer, options), "--collect-only", "--verbosity=-1", "--no-summary"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if result.returncode not in (0, NO_TESTS_COLLECTED):
        return None
    return sum("::" in line for line in result.stdout.splitlines())


def read_tally(report: Path) -> Tally:
    """Count the results in a JUnit report. A missing report has none."""
    tally = Tally()
    cases = ElementTree.parse(report).iterfind(".//testcase[@name]") if report.exists() else ()
    for case in cases:
        outcomes = {child.tag for child in case}
        if outcomes & {"failure", "error"}:
            tally += Tally(failed=1)
        elif "skipped" in outcomes:
            tally += Tally(skipped=1)
        else:
            tally += Tally(passed=1)
    return tally


def run_pytest(layer: str, options: Options) -> Tally:
    """Run the layer's tests. The user's pytest arguments replace the `LAYER_OPTIONS`."""
    report = ROOT / REPORTS / f"{layer}.xml"
    report.unlink(missing_ok=True)
    command = [*pytest_command(layer, options), f"--junit-xml={report}"]
    if options.keep_going:
        command.append("--continue-on-collection-errors")
    if not options.arguments:
        command += [*LAYER_OPTIONS.get(layer, ()), "--durations=10"]
    code = run(command)
    tally = read_tally(report)
    if code and not tally.failed:
        # pytest found no tests, crashed, was interrupted, or rejected its arguments.
        print(f"hack/test: pytest ended with exit code {code}", file=sys.stderr, flush=True)
        return tally + Tally(failed=1)
    return tally


def e2e_cluster(worker: str | None) -> str:
    """Return the name of a pytest-xdist worker's local cluster. `worker` is None if one process runs all tests."""
    name = os.environ.get("E2E_CLUSTER", E2E_CLUSTER)
    return f"{name}-{worker}" if worker else name


def run_e2e(options: Options) -> Tally:
    """Start the local clusters, run the e2e tests, and remove the clusters unless the user keeps or named them."""
    workers = [None] if options.arguments or E2E_WORKERS == 1 else [f"gw{index}" for index in range(E2E_WORKERS)]
    clusters = [e2e_cluster(worker) for worker in workers]
    try:
        # The image builds install packages, and start before `hack/cluster up` prints this notice.
        if debian.missing_packages(debian.HOST_PACKAGES):
            print(host_changes.describe(clusters[0]), flush=True)
        environment.start_image_builds(Progress())
        # The fixtures could start the clusters, but pytest would hide the progress of downloads and builds.
        for name in clusters:
            if run(["hack/cluster", "up", "--name", name, "--nodes", str(environment.NODES)]):
                return Tally(failed=1)
        return run_pytest("e2e", options)
    finally:
        if not options.keep and "E2E_CLUSTER" not in os.environ:
            for name in clusters:
                run(["hack/cluster", "down", "--name", name])


def unmet_prerequisites(layer: str) -> list[str]:
    """Return the reasons why this host cannot run the layer."""
    if layer == "e2e":
        return prerequisites.problems()
    if layer == "integration" and (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        return ["The kube-apiserver for the integration tests requires Linux on x86_64."]
    return []


def run_layer(layer: str, options: Options) -> Tally:
    """Run one layer, or report why it cannot run."""
    if layer in STATIC_CHECKS:
        return run_checks(*STATIC_CHECKS[layer])
    if options.filtered and count_tests(layer, options) == 0:
        print("No test in this layer is selected.")
        return Tally()
    if problems := unmet_prerequisites(layer):
        print(f"The {layer} tests did NOT run.", *problems)
        if options.may_skip:
            return Tally(skipped=count_tests(layer, options) or 1)
        return Tally(failed=1)
    return run_e2e(options) if layer == "e2e" else run_pytest(layer, options)


def run_layers(options: Options) -> Tally:
    """Run the layers. A run in which nothing passed is a failure."""
    total = Tally()
    for layer in options.layers:
        print(f"--- {layer}", flush=True)
        started = time.monotonic()
        tally = run_layer(layer, options)
        print(f"--- {layer}: {tally}, {time.monotonic() - started:.0f} s", flush=True)
        total += tally
        if tally.failed and not options.keep_going:
            return total
    if not (total.passed or total.failed):
        print("hack/test: no test ran. To include slow tests, use `hack/test all AREA`.", file=sys.stderr)
        return total + Tally(failed=1)
    return total


def build_parser() -> argparse.ArgumentParser:
    """Return the parser for the arguments before `--`."""
    parser = argparse.ArgumentParser(
        prog="hack/test",
        description="Run the project's checks layer by layer.",
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    selectors = f"a tier ({', '.join(TIERS)}); soak; a layer ({', '.join(LAYERS)}); or an area ({', '.join(AREAS)})"
    parser.add_argument("selectors", nargs="*", metavar="SELECTOR", help=selectors)
    parser.add_argument("--keep", action="store_true", help="keep the local clusters of the e2e tests running")
    parser.add_argument("--no-skip", action="store_true", help="fail if this host cannot run a layer")
    parser.add_argument("--minutes", type=float, help=f"the duration of a soak (default: {SOAK_MINUTES:g})")
    parser.add_argument("--seed", help="repeat the faults of an earlier soak (default: random)")
    return parser


def marker_expression(tier: str, areas: Sequence[str]) -> str:
    """Return the `pytest -m` expression for the areas. Without areas, it selects every area."""
    terms = [TIERS[tier]]
    if areas:
        terms.append(f"({' or '.join(areas)})")
    return " and ".join(filter(None, terms))


def find_selector_error(selectors: set[str]) -> str | None:
    """Return why the selectors are invalid, if they are."""
    if unknown := selectors - {"soak", *TIERS, *LAYERS, *AREAS}:
        return f"unknown tier, layer or area: {', '.join(sorted(unknown))}. See --help."
    if len(selectors & TIERS.keys()) > 1:
        return "select only one tier"
    if selectors == {"all"}:
        return f"all areas together take about seven hours. Add one of them: {', '.join(AREAS)}"
    if "soak" in selectors and len(selectors) > 1:
        return "soak cannot be combined with other selectors"
    if KIND in selectors and selectors != {"all", KIND}:
        return "the tests with Docker and kind run alone. Use: hack/test all kind"
    return None


def parse(argv: Sequence[str]) -> Options:
    """Parse the command line. Everything after `--` goes to pytest. Raises SystemExit for invalid arguments."""
    separator = argv.index("--") if "--" in argv else len(argv)
    arguments = list(argv[separator + 1 :])
    parser = build_parser()
    flags = parser.parse_intermixed_args(argv[:separator])
    selectors = set(flags.selectors)
    if error := find_selector_error(selectors):
        parser.error(error)
    if "soak" not in selectors and (flags.minutes is not None or flags.seed):
        parser.error("--minutes and --seed apply only to soak")

    variables = {}
    if "all" in selectors:
        variables["MODEL_PROFILE"] = os.environ.get("MODEL_PROFILE", "full")
    if "soak" in selectors:
        selectors = {"all", "e2e"}
        minutes = flags.minutes or SOAK_MINUTES
        time_limit = f"--override-ini=faulthandler_timeout={minutes * 60 + SOAK_MARGIN_SECONDS:.0f}"
        arguments = ["tests/e2e/faults/test_storm.py", "-s", time_limit, *arguments]
        variables["STORM_MINUTES"] = str(minutes)
        if flags.seed:
            variables["STORM_SEED"] = flags.seed

    layers = [layer for layer in (*LAYERS, KIND) if layer in selectors]
    if names_test_files(arguments) and len(layers) != 1:
        parser.error(
            "a test path requires exactly one layer, for example: hack/test unit -- tests/unit/core/test_pki.py"
        )
    areas = [area for area in AREAS if area in selectors]
    tier = next((tier for tier in TIERS if tier in selectors), "quick")
    filtered = bool(areas or arguments) or tier == "merge"
    return Options(
        layers=layers or (TEST_LAYERS if filtered else LAYERS),
        markers=marker_expression(tier, areas),
        filtered=filtered,
        arguments=arguments,
        variables=variables,
        keep=flags.keep,
        may_skip=tier != "all" and not (layers or flags.no_skip),
        keep_going=tier == "all",
    )


def main(argv: Sequence[str]) -> int:
    """Run the selected checks. Return 0 if none failed."""
    options = parse(argv)
    os.environ.update(options.variables)
    try:
        total = run_layers(options)
    except KeyboardInterrupt:
        total = Tally(failed=1)
        print("hack/test: interrupted", file=sys.stderr, flush=True)
    sys.stderr.flush()
    print(total, flush=True)
    return 1 if total.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
