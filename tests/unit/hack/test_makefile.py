"""Tests of the command that `make docker-build` runs."""

import re
import shutil
import subprocess

import pytest

from devtools.project import ROOT


@pytest.mark.skipif(shutil.which("make") is None, reason="make is not installed")
@pytest.mark.parametrize(
    ("variables", "platforms"),
    [
        ([], []),
        (["IMG=localhost:5001/operator:1"], []),
        (["IMG=registry.example/operator:1"], ["linux/amd64"]),
        (["IMG=registry.example/operator:1", "PLATFORM=linux/arm64"], ["linux/arm64"]),
    ],
)
def test_only_a_local_image_is_built_for_the_processor_of_the_host(variables: list[str], platforms: list[str]) -> None:
    command = subprocess.check_output(["make", "--dry-run", "docker-build", *variables], cwd=ROOT, text=True)
    assert re.findall(r"--platform (\S+)", command) == platforms
