"""The shell of a new user: not root, with an empty home directory and a fresh checkout."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from devtools.project import ROOT

#: If the tests run as root, the commands run with this user and group ID, which has no account.
USER_ID = 61234
SCRIPT_TIMEOUT_SECONDS = 900
WAIT_TIMEOUT_SECONDS = 420


@dataclass(frozen=True, kw_only=True)
class Docker:
    """How the user reaches a Docker engine: environment variables, and the group of its socket."""

    variables: Mapping[str, str] = field(default_factory=dict)
    group: int = USER_ID
    has_stand_ins: bool = False


class Workstation:
    """Runs shell scripts in a copy of the checkout. `home` must be empty, and other users must be able to reach it."""

    def __init__(self, home: Path, docker: Docker) -> None:
        self.checkout = home / "checkout"
        #: The first directory on the user's PATH.
        self.programs = home / "bin"
        self.programs.mkdir()
        shutil.copytree(ROOT, self.checkout, ignore=shutil.ignore_patterns(".git", ".venv", "__pycache__", ".*_cache"))
        personal = ("KUBECONFIG", "EXTERNAL_ETCD_CACHE", "XDG_", "PYTHON", "VIRTUAL_ENV")
        self._variables = {name: value for name, value in os.environ.items() if not name.startswith(personal)}
        self._variables |= {**docker.variables, "HOME": str(home)}
        self._variables["PATH"] = f"{self.programs}:{self._variables['PATH']}"
        self._shell = ["bash", "-o", "pipefail", "-ec"]
        if os.geteuid() == 0:
            subprocess.run(["chown", "-R", f"{USER_ID}:{USER_ID}", home], check=True)
            identity = [f"--reuid={USER_ID}", f"--regid={USER_ID}", f"--groups={docker.group}"]
            self._shell = ["setpriv", *identity, *self._shell]
        else:
            self._variables.setdefault("DOCKER_CONFIG", str(Path.home() / ".docker"))  # It selects the engine.

    def add_program(self, name: str, script: str) -> None:
        """Put a shell script on the user's PATH."""
        (self.programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.programs / name).chmod(0o755)

    def try_run(self, script: str, *, typed: str = "") -> tuple[int, str]:
        """Return the exit code and all output of a script. Its input is a terminal on which the user has `typed`."""
        activate = "[ ! -e .venv ] || . .venv/bin/activate"
        keyboard, terminal = os.openpty()
        os.write(keyboard, typed.encode())
        with tempfile.TemporaryFile("w+") as output:
            process = subprocess.Popen(
                [*self._shell, f"{activate}\n{script}"],
                cwd=self.checkout,
                env=self._variables,
                stdin=terminal,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
            try:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(SCRIPT_TIMEOUT_SECONDS)
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)
                os.close(keyboard)
                os.close(terminal)
            output.seek(0)
            return process.wait(), output.read()

    def run(self, script: str, *, typed: str = "") -> str:
        """Print a script and its output, and return the output. Raises AssertionError if a command fails."""
        print(f"$ {script.strip()}", flush=True)
        code, output = self.try_run(script, typed=typed)
        print(output, flush=True)
        assert code == 0, f"Exit code {code}: {script}"
        return output

    def wait_until(self, script: str) -> None:
        """Repeat a script until it succeeds. Raises AssertionError after `WAIT_TIMEOUT_SECONDS`."""
        deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
        while (result := self.try_run(script))[0]:
            assert time.monotonic() < deadline, f"Still failing: {script}\n{result[1]}"
            time.sleep(2)
