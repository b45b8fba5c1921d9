"""The stand-in images refuse what the published ones refuse, and our pods run on them."""

import os
import subprocess
from pathlib import Path

import pytest

from devtools import hosted
from localcluster import versions
from localcluster.build import artifacts, images, pack
from localcluster.progress import Progress

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="chroot requires root.")]


def run_in(root: Path, *command: str, capabilities: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
    """Run a command as an unprivileged container does that drops all other capabilities."""
    # chroot needs the first three, and loses them when it changes the user.
    kept = ",".join(f"+{name.lower()}" for name in ("SYS_CHROOT", "SETUID", "SETGID", *capabilities))
    prefix = ["setpriv", "--no-new-privs", f"--bounding-set=-all,{kept}", "chroot", "--userspec=65532:65532", str(root)]
    environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
    return subprocess.run([*prefix, *command], env=environment, capture_output=True, text=True, timeout=60, check=False)


def unpack_component(program: str, root: Path) -> None:
    archive = images.kubernetes_images(versions.KUBERNETES, Progress())
    pack.unpack_image(archive, versions.kubernetes_image(program, versions.KUBERNETES), root)


def test_hosted_api_server_keeps_the_capability_that_its_image_requires(tmp_path: Path) -> None:
    unpack_component("kube-apiserver", tmp_path)
    (container,) = hosted.api_server_pod("image", ())["containers"]
    command = [*container["command"], "--version"]
    assert "Operation not permitted" in run_in(tmp_path, *command).stderr
    added = tuple(container["securityContext"]["capabilities"].get("add", ()))
    result = run_in(tmp_path, *command, capabilities=added)
    assert versions.KUBERNETES in result.stdout, result.stderr


@pytest.mark.parametrize("program", hosted.CONTROLLERS)
def test_controller_image_needs_no_capability_and_has_no_other_program(tmp_path: Path, program: str) -> None:
    unpack_component(program, tmp_path)
    assert versions.KUBERNETES in run_in(tmp_path, program, "--version").stdout
    assert [path.name for path in tmp_path.glob("**/*bin/*")] == [program]


def test_kube_proxy_image_has_the_programs_of_both_modes(tmp_path: Path) -> None:
    unpack_component("kube-proxy", tmp_path)
    for program in ("kube-proxy", "nft", "iptables", "iptables-save", "ip6tables-restore"):
        result = run_in(tmp_path, program, "--version")
        assert result.returncode == 0, result.stderr


def test_operator_image_has_no_account_but_has_time_zones_and_public_cas(tmp_path: Path) -> None:
    name, archive = artifacts.ensure_operator_image(Progress())
    pack.unpack_image(archive, name, tmp_path)
    assert "uid not found" in run_in(tmp_path, "python3", "-c", "import pwd; pwd.getpwuid(65532)").stderr
    assert not (tmp_path / "usr/bin/python3").is_symlink()
    # Debian 13 has moved names such as US/Eastern to a package that the official image lacks.
    program = (
        "import sys; sys.path.append('/opt/dependencies'); import ssl, zoneinfo; zoneinfo.ZoneInfo('US/Eastern'); "
        "assert ssl.create_default_context().get_ca_certs()"
    )
    result = run_in(tmp_path, "python3", "-c", program)
    assert result.returncode == 0, result.stderr
