"""Build the Go programs that have no suitable package, from unmodified sources.

The module `go/` holds pause and local-path-provisioner. Each `go/extra/NAME` is a module that is built on demand.
Builds use the user's own Go caches.
"""

from __future__ import annotations

import os
import platform
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from localcluster import versions
from localcluster.build.cache import BuildError, digest, entry, log_file, run
from localcluster.build.toolchain import ensure_go, go_version
from localcluster.progress import Progress, Step

SOURCE = Path(__file__).parents[1] / "go"

#: Compile and link times on two cores. They are used only for progress estimates.
SECONDS_PER_1000_PACKAGES = 80.0
LINK_SECONDS = 30.0

#: All programs use the same flags so that shared packages compile once. The flags disable per-program profiles (PGO),
#: debug data that the linker would strip (DWARF), gRPC tracing, and the cloud providers' SDKs in Prometheus.
FLAGS = (
    "-trimpath",
    "-buildvcs=false",
    "-pgo=off",
    "-gcflags=all=-dwarf=false",
    "-tags=grpcnotrace,remove_all_sd,enable_kubernetes_sd",
)

#: The version that a module's programs report. Kubernetes also derives its enabled features from it.
VERSION_FLAGS = {"kube-apiserver": f"-X k8s.io/component-base/version.gitVersion=v{versions.NEWEST_KUBERNETES}"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Build:
    """One `go build`: packages that are built together into one folder."""

    title: str
    packages: tuple[str, ...]
    linker_flags: str


def cluster_programs(progress: Progress) -> Path:
    """Return a directory with pause and local-path-provisioner. Raises BuildError."""
    check_versions(SOURCE, versions.GO_MODULES)
    return _module_programs("local-path-provisioner", SOURCE, progress)


def extra_programs(name: str, progress: Progress) -> Path:
    """Return a directory with the go.mod tools and main packages of the module `go/extra/NAME`.

    Raises BuildError when there is no such module.
    """
    if name not in versions.EXTRA_GO_MODULES:
        raise BuildError(f"Cannot build {name}. Use one of: {', '.join(sorted(versions.EXTRA_GO_MODULES))}.")
    module = SOURCE / "extra" / name
    check_versions(module, versions.EXTRA_GO_MODULES[name])
    return _module_programs(name, module, progress)


def dependency_source(name: str, dependency: str, progress: Progress) -> Path:
    """Download a dependency of the module `go/extra/NAME`, and return its read-only directory. Raises BuildError."""
    module = SOURCE / "extra" / name
    go = ensure_go(module, progress)
    log, env = log_file(f"go-source-{name}"), _environment(go)
    run([go, "mod", "download", dependency], log=log, cwd=module, env=env)
    lines: list[str] = []
    run([go, "list", "-m", "-f", "{{.Dir}}", dependency], log=log, cwd=module, env=env, on_line=lines.append)
    return Path(lines[-1].strip())


def _module_programs(name: str, module: Path, progress: Progress) -> Path:
    go = ensure_go(module, progress)
    mains = sorted(module.glob("*/main.go"))
    build = Build(
        title=f"Building {name}",
        packages=("tool", *(f"./{main.parent.name}" for main in mains)),
        linker_flags=f"-s -w {VERSION_FLAGS.get(name, '')}",
    )
    key = _key(go, module / "go.mod", module / "go.sum", *mains, repr(build))
    return entry(f"go-{name}", key, lambda target: go_build(go, module, build, target / "bin", progress)) / "bin"


def _key(go: Path, *parts: Path | str) -> str:
    version = ".".join(map(str, go_version(go)))
    return digest(version, platform.machine(), *FLAGS, *parts)


def _environment(go: Path) -> dict[str, str]:
    return {
        "CGO_ENABLED": "0",
        "GOTOOLCHAIN": "local",
        "GOFLAGS": "-mod=readonly",
        "GOWORK": "off",
        "GOGC": "400",  # Saves about 8% of the compiler's CPU time at the cost of memory.
        "PATH": os.pathsep.join([str(go.parent), os.environ.get("PATH", os.defpath)]),
    }


def go_build(go: Path, module: Path, build: Build, target: Path, progress: Progress) -> None:
    """Compile the packages of `build` into `target` and report progress.

    Raises BuildError with the log's last lines.
    """
    env = _environment(go)
    log = log_file("go-" + re.sub(r"\W+", "-", build.title.lower()))
    with progress.step(f"{build.title} (downloading sources)", estimate=None) as step:
        stale = _count_stale_packages([go, "list", "-deps", *FLAGS], module, build, env, log, step)
    estimate = SECONDS_PER_1000_PACKAGES * stale / 1000 + LINK_SECONDS * len(build.packages) / 10
    with progress.step(build.title, estimate=estimate) as step:
        counter = _Counter(step, stale)
        run(
            [go, "build", "-v", *FLAGS, f"-ldflags={build.linker_flags}", "-o", f"{target}/", *build.packages],
            log=log,
            cwd=module,
            env=env,
            on_line=counter.on_line,
        )


def _count_stale_packages(
    listing: Sequence[str | Path], module: Path, build: Build, env: Mapping[str, str], log: Path, step: Step
) -> int:
    """Download the sources, and return how many packages are not in Go's build cache (at least 1)."""
    command = [*listing, "-f", "{{if .Stale}}stale {{.ImportPath}}{{end}}", *build.packages]
    count = 0

    def line(text: str) -> None:
        nonlocal count
        if text.startswith("stale "):
            count += 1
        elif text.startswith("go: downloading "):
            step.set_detail(text.removeprefix("go: "))

    run(command, log=log, cwd=module, env=env, on_line=line)
    return max(count, 1)


class _Counter:
    """Turns the lines of `go build -v` (one for each package that it compiles) into progress."""

    def __init__(self, step: Step, total: int) -> None:
        self._step = step
        self._total = total
        self._done = 0

    def on_line(self, text: str) -> None:
        if " " in text or "/" not in text:
            return
        self._done = min(self._done + 1, self._total)
        self._step.set_progress(self._done, self._total)
        self._step.set_detail("linking" if self._done >= self._total - 1 else text)


def check_versions(folder: Path, modules: Mapping[str, str]) -> None:
    """Raise BuildError unless go.mod requires the given versions. A mismatch would produce mislabeled artifacts."""
    text = (folder / "go.mod").read_text()
    for module, version in modules.items():
        if not re.search(rf"^\s*(?:require )?{re.escape(module)} v{re.escape(version)}(?:\s|$)", text, re.MULTILINE):
            raise BuildError(f"{folder / 'go.mod'} does not require {module} {version}, which versions.py specifies.")
