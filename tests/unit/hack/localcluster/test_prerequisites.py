"""Tests of the checks and notices that precede any change to the host by `hack/demo`."""

import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from devtools.demo import options
from devtools.project import ROOT
from localcluster.build import debian
from localcluster.host import host_changes, prerequisites


@pytest.mark.parametrize(
    ("module", "function", "result", "expected"),
    [
        (platform, "system", "Darwin", "requires Linux"),
        (platform, "machine", "aarch64", "requires x86_64"),
        (platform, "libc_ver", ("glibc", "2.4"), "requires glibc 2.34"),
        (shutil, "which", None, "requires Debian"),
        (os, "geteuid", 1000, "requires root"),
        (prerequisites, "_can_create_namespaces", False, "requires new namespaces"),
    ],
)
def test_unmet_prerequisite_is_reported(
    monkeypatch: pytest.MonkeyPatch, module: object, function: str, result: object, expected: str
) -> None:
    monkeypatch.setattr(platform, "system", lambda: "Linux")
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    monkeypatch.setattr(platform, "libc_ver", lambda: ("glibc", "2.36"))
    monkeypatch.setattr(shutil, "which", lambda name: name)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(prerequisites, "_can_create_namespaces", lambda: True)
    assert prerequisites.problems() == []

    monkeypatch.setattr(module, function, lambda *_: result)
    (problem,) = prerequisites.problems()
    assert expected in problem


@pytest.mark.parametrize(("arguments", "status"), [([], 1), (["--help"], 0)])
def test_demo_prints_alternatives_before_installing_anything(tmp_path: Path, arguments: list[str], status: int) -> None:
    # This host has no apt-get, and its Python has no packages.
    for name in ("bash", "dirname"):
        (tmp_path / name).symlink_to(str(shutil.which(name)))
    python = tmp_path / "python3"
    python.write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "$@"\n')
    python.chmod(0o755)
    cache = tmp_path / "cache"
    env = {"PATH": str(tmp_path), "EXTERNAL_ETCD_CACHE": str(cache)}

    result = subprocess.run([ROOT / "hack" / "demo", *arguments], env=env, capture_output=True, text=True, check=False)

    assert result.returncode == status
    assert options.ALTERNATIVES in result.stdout + result.stderr
    assert not cache.exists()


def test_existing_cluster_needs_no_local_prerequisites(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    monkeypatch.setattr(shutil, "which", lambda name: name)
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.touch()
    assert options.parse(["--kubeconfig", str(kubeconfig)]).kubeconfig == kubeconfig


def test_undo_command_removes_only_packages_that_were_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(debian, "present", lambda proof: proof != "buildah")
    assert host_changes.describe("demo").endswith("undo: apt-get autoremove buildah")
    monkeypatch.setattr(debian, "present", lambda proof: True)
    assert "apt-get" not in host_changes.describe("demo")


def test_demo_uses_kind_only_if_the_docker_engine_responds(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    docker = tmp_path / "docker"
    docker.touch(0o755)
    docker.write_text("#!/bin/sh\n")
    assert options.parse([]).use_kind

    docker.write_text("#!/bin/sh\necho permission denied >&2\nexit 1")
    with pytest.raises(SystemExit):
        options.parse([])
    assert "kind requires Docker: permission denied" in capsys.readouterr().err
