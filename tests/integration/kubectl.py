"""kubectl against the API server of the tests, and what its refusals must look like."""

import json
import subprocess
from pathlib import Path
from typing import Any

from localcluster.build.artifacts import ensure_kubectl
from localcluster.progress import Progress

Done = subprocess.CompletedProcess[str]


class Kubectl:
    """kubectl as an administrator, in one namespace."""

    def __init__(self, kubeconfig: Path, namespace: str) -> None:
        self._kubeconfig = kubeconfig
        self.namespace = namespace
        self._program = ensure_kubectl(Progress())

    def __call__(self, *arguments: str, stdin: dict[str, Any] | None = None) -> Done:
        """What kubectl answered; a refusal is no error."""
        head = [str(self._program), "--kubeconfig", str(self._kubeconfig), "--namespace", self.namespace]
        text = None if stdin is None else json.dumps(stdin)
        return subprocess.run([*head, *arguments], input=text, capture_output=True, text=True, timeout=60, check=False)

    def ok(self, *arguments: str, stdin: dict[str, Any] | None = None) -> str:
        """The output of a call that succeeds without a warning."""
        done = self(*arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr
        assert done.stderr == ""
        return done.stdout

    def apply(self, manifest: dict[str, Any]) -> Done:
        return self("apply", "-f", "-", stdin=manifest)


def refused(done: Done, field: str, message: str) -> None:
    """The call failed for that field with that message, and for nothing else."""
    assert done.returncode != 0, done.stdout
    assert f"{field}:" in done.stderr
    assert message in done.stderr
    assert "rule evaluation error" not in done.stderr
    assert "is invalid: [" not in done.stderr, "more than one complaint"
