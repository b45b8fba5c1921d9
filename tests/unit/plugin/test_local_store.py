"""Which computers can install the plugin and run `--local`."""

import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from devtools.project import ROOT
from kubectl_etcd.errors import CommandError
from kubectl_etcd.local_store import local_environment


def test_windows_is_told_to_use_wsl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch, pytest.raises(CommandError, match="WSL"):  # noqa: PT012
        patch.setattr(sys, "platform", "win32")
        local_environment(tmp_path)


@pytest.mark.parametrize(
    ("system", "machine", "has_wheel"),
    [("darwin", "x86_64", False), ("darwin", "arm64", True), ("linux", "x86_64", True)],
)
def test_cryptography_49_is_allowed_only_where_it_has_a_wheel(system: str, machine: str, has_wheel: bool) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    requirements = map(Requirement, project["dependencies"] + project["optional-dependencies"]["cli"])
    platform = {"sys_platform": system, "platform_machine": machine}
    active = [item for item in requirements if item.marker is None or item.marker.evaluate(platform)]
    assert all("49.0.0" in item.specifier for item in active if item.name == "cryptography") == has_wheel


def test_variables_are_taken_as_other_tools_set_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (store := tmp_path / "store.yaml").write_text("azure: {account: dummy, container: etcd}")
    monkeypatch.setenv("AZURE_STORAGE_KEY", "dummy")
    monkeypatch.setenv("SSL_CERT_FILE", "")
    environment, _ = local_environment(store)
    assert (environment["AZURE_STORAGE_ACCOUNT_KEY"], "SSL_CERT_FILE" in environment) == ("dummy", False)
    monkeypatch.setenv("SSL_CERT_FILE", str(store))
    with pytest.raises(CommandError, match=r"no certificate in PEM format\. Check the value of SSL_CERT_FILE"):
        local_environment(store)
