"""Builds and runs the linearizability checker, the Porcupine-based Go program in this directory."""

import json
import platform
import subprocess
from dataclasses import dataclass
from pathlib import Path

from localcluster.build import gobuild
from localcluster.build.cache import digest, entry
from localcluster.build.toolchain import ensure_go, go_version
from localcluster.progress import Progress

MODULE = Path(__file__).parent
PORCUPINE = {"github.com/anishathalye/porcupine": "1.3.1"}
BUILD = gobuild.Build(title="Building the linearizability checker", packages=(".",), linker_flags="-s -w")
#: After this time the verdict is Undecided, which does not count as a pass.
CHECK_TIMEOUT_SECONDS = 300.0


class InvalidHistory(Exception):  # noqa: N818 - the name says what is wrong
    """The file is not a valid history. The message comes from the checker."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """The checker's result. See `report` in main.go.

    Attributes:
        verdict: Linearizable, NotLinearizable, or Undecided.
        operations: Number of operations checked.
        unknown: Number of checked operations with an unknown outcome.
        pictures: Paths of HTML visualizations, one for each of the first keys that are not linearizable.
    """

    verdict: str
    operations: int
    unknown: int
    keys: int
    seconds: float
    reasons: tuple[str, ...]
    pictures: tuple[str, ...]

    @property
    def linearizable(self) -> bool:
        """Whether the history was proven linearizable. False after a timeout."""
        return self.verdict == "Linearizable"


def program(progress: Progress) -> Path:
    """Return the checker binary, building it if it is not cached. Raises BuildError."""
    gobuild.check_versions(MODULE, PORCUPINE)
    go = ensure_go(MODULE, progress)
    sources = [MODULE / "go.mod", MODULE / "go.sum", *sorted(MODULE.glob("*.go"))]
    version = ".".join(map(str, go_version(go)))
    key = digest(version, platform.machine(), *gobuild.FLAGS, repr(BUILD), *sources)
    folder = entry("linearizability", key, lambda target: gobuild.go_build(go, MODULE, BUILD, target, progress), keep=4)
    return folder / "linearizability"


def check_history(checker: Path, history: Path, *, html_dir: Path, timeout: float = CHECK_TIMEOUT_SECONDS) -> Verdict:
    """Check a history file for up to `timeout` seconds. Raises InvalidHistory if the file is malformed."""
    argv = [str(checker), f"-timeout={timeout:f}s", f"-html={html_dir}", str(history)]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if not result.stdout:
        raise InvalidHistory(result.stderr.strip())
    report = json.loads(result.stdout)
    return Verdict(**{**report, "reasons": tuple(report["reasons"]), "pictures": tuple(report["pictures"])})
