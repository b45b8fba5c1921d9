"""A build cache outside the checkout, keyed by artifact kind and build inputs.

An entry is built in a temporary directory and renamed, so it appears atomically. A lock prevents duplicate builds.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from localcluster.errors import ClusterError

#: Entries unused for this many seconds are removed when another entry of their kind is built.
UNUSED_FOR = 14 * 24 * 3600.0

#: How many lines of a failed program's log go into the error message.
TAIL_LINES = 20

#: The start of a command that installs Python packages into a cache entry.
PIP_INSTALL = (sys.executable, "-m", "pip", "install", "--disable-pip-version-check", "--no-input", "--no-compile")


class BuildError(ClusterError):
    """A download or build failed. The message names the log or the fix."""


def cache_dir() -> Path:
    """Return EXTERNAL_ETCD_CACHE if set, otherwise external-etcd-operator in XDG_CACHE_HOME or ~/.cache."""
    if override := os.environ.get("EXTERNAL_ETCD_CACHE"):
        return Path(override)
    if xdg_cache := os.environ.get("XDG_CACHE_HOME"):
        return Path(xdg_cache) / "external-etcd-operator"
    return Path.home() / ".cache" / "external-etcd-operator"


def digest(*parts: str | bytes | Path) -> str:
    """Hash `parts` to 16 hex digits. A Path contributes the content of its file or directory tree."""
    hasher = hashlib.sha256()
    for part in parts:
        for chunk in _chunks(part):
            hasher.update(len(chunk).to_bytes(8, "big"))
            hasher.update(chunk)
    return hasher.hexdigest()[:16]


def _chunks(part: str | bytes | Path) -> Iterator[bytes]:
    match part:
        case str():
            yield part.encode()
        case bytes():
            yield part
        case Path() if part.is_dir():
            for path in sorted(part.rglob("*")):
                if path.is_file() and "__pycache__" not in path.parts:
                    yield str(path.relative_to(part)).encode()
                    yield b"x" if path.stat().st_mode & 0o100 else b"-"
                    yield path.read_bytes()
        case Path():
            yield part.read_bytes()


def entry(kind: str, key: str, build: Callable[[Path], None], *, keep: int | None = None) -> Path:
    """Return the cache directory `kind/key`, building it if needed. Builds of the same kind run one at a time.

    Args:
        build: Populates an empty directory. If it raises, the error propagates and nothing is cached.
        keep: How many of the most recently used entries of this kind to retain. None evicts by age only.
    """
    target = cache_dir() / "lab" / kind / key
    if not target.is_dir():
        target.parent.mkdir(parents=True, exist_ok=True)
        with lock(target.parent / ".lock"):
            if not target.is_dir():
                _build(target, build)
                _remove_unused(target.parent, keep)
    os.utime(target)  # Record the last use, for eviction.
    return target


def _build(target: Path, build: Callable[[Path], None]) -> None:
    for left_over in target.parent.glob(".building-*"):  # We hold the lock, so these belong to killed builds.
        shutil.rmtree(left_over)
    work = Path(tempfile.mkdtemp(prefix=".building-", dir=target.parent))
    work.chmod(0o755)
    try:
        build(work)
        work.rename(target)
    except BaseException:
        shutil.rmtree(work, ignore_errors=True)
        raise


def _remove_unused(folder: Path, keep: int | None) -> None:
    entries = sorted((path for path in folder.iterdir() if path.is_dir()), key=lambda path: -path.stat().st_mtime)
    for index, path in enumerate(entries):
        if time.time() - path.stat().st_mtime > UNUSED_FOR or (keep is not None and index >= keep):
            shutil.rmtree(path, ignore_errors=True)


@contextlib.contextmanager
def lock(path: Path) -> Iterator[None]:
    """Lock `path` exclusively, creating it if needed. The kernel releases the lock if the process dies."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def log_file(name: str) -> Path:
    """Return the log path for the program or build `name`. Each run overwrites the log."""
    folder = cache_dir() / "lab" / "logs"
    folder.mkdir(parents=True, exist_ok=True)
    return folder / f"{name}.log"


def run(
    command: Sequence[str | Path],
    *,
    log: Path,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    on_line: Callable[[str], None] | None = None,
) -> None:
    """Run `command`, write its output to `log`, and pass each line to `on_line`.

    `env` extends the current environment. Raises BuildError with the last lines of the log if the command fails.
    """
    argv = [str(arg) for arg in command]
    with log.open("w") as out:
        out.write(f"$ {' '.join(argv)}\n")
        out.flush()
        try:
            child = subprocess.Popen(
                argv,
                cwd=cwd,
                env={**os.environ, **(env or {})},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
            )
        except FileNotFoundError as error:
            raise BuildError(f"{argv[0]} is not installed.") from error
        try:
            assert child.stdout is not None
            for line in child.stdout:
                out.write(line)
                if on_line:
                    on_line(line.rstrip("\n"))
            status = child.wait()
        except BaseException:  # Do not leave a compiler running after Ctrl-C.
            child.terminate()
            child.wait()
            raise
    if status:
        raise BuildError(f"{argv[0]} failed with status {status}. Last lines of {log}:\n{tail(log)}")


def tail(log: Path, lines: int = TAIL_LINES) -> str:
    """Return the last lines of a log, indented for an error message."""
    return "\n".join(f"  {line}" for line in log.read_text(errors="replace").splitlines()[-lines:])
