"""Install Debian packages on the host, or unpack them into a directory.

On other distributions, missing packages are reported under their Debian names.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from localcluster.build.cache import BuildError, lock, log_file, run
from localcluster.progress import Progress

#: Host packages that nodes use -> a program or file that shows, on any distribution, that the package is installed.
NODE_PACKAGES = {
    "iproute2": "ip",
    "nftables": "nft",
    "iptables": "iptables",  # required by the CNI portmap plugin
    "containernetworking-plugins": "/usr/lib/cni/bridge",
    "conntrack": "conntrack",
    "util-linux": "nsenter",
    "mount": "mount",
    "kmod": "modprobe",
    "procps": "pgrep",
}

#: Host packages that image builds use.
IMAGE_PACKAGES = {
    "buildah": "buildah",
    "mmdebstrap": "mmdebstrap",
    "debian-archive-keyring": "/usr/share/keyrings/debian-archive-keyring.gpg",
}
#: Everything that a local cluster may install on the host.
HOST_PACKAGES = NODE_PACKAGES | IMAGE_PACKAGES


def present(marker: str) -> bool:
    """Return whether an absolute path exists, or a program is on PATH or in an sbin directory."""
    if marker.startswith("/"):
        return Path(marker).exists()
    path = os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"])
    return shutil.which(marker, path=path) is not None


def missing_packages(packages: dict[str, str]) -> list[str]:
    """Return the names of `packages` (name -> program or file) that are not installed."""
    return [name for name, marker in packages.items() if not present(marker)]


def ensure_packages(packages: dict[str, str], progress: Progress) -> None:
    """Install the missing `packages` (name -> program or file).

    Raises BuildError if apt-get is unavailable or fails, or if the user is not root.
    """
    missing = missing_packages(packages)
    if not missing:
        return
    if not shutil.which("apt-get"):
        raise BuildError(
            f"Required Debian packages are missing: {', '.join(missing)}. This host has no apt-get. Install the "
            "equivalent packages of your distribution."
        )
    if os.geteuid() != 0:
        raise BuildError(
            f"Required packages are missing. Run: sudo apt-get install --no-install-recommends {' '.join(missing)}"
        )
    with progress.step(f"Installing Debian packages: {', '.join(missing)}", estimate=15):
        apt(["install", "--yes", "--no-install-recommends", *missing])


def apt(arguments: Sequence[str], *, cwd: Path | None = None) -> None:
    """Run apt-get. Retry once after `apt-get update`, because stale package lists cause most failures."""
    env = {"DEBIAN_FRONTEND": "noninteractive"}
    # By default, apt-get fails immediately if another process holds its lock.
    command = ["apt-get", "-o", "DPkg::Lock::Timeout=300", "-o", "Acquire::Retries=3"]
    with lock(log_file("apt").with_suffix(".lock")):
        try:
            run([*command, *arguments], log=log_file("apt"), env=env, cwd=cwd)
        except BuildError:
            run([*command, "update"], log=log_file("apt-update"), env=env)
            run([*command, *arguments], log=log_file("apt"), env=env, cwd=cwd)


def unpack(package: str, folder: Path) -> None:
    """Extract a Debian package into `folder` without installing it."""
    archives = folder / ".archives"
    archives.mkdir(parents=True)
    archives.chmod(0o777)  # apt downloads as an unprivileged user.
    apt(["download", package], cwd=archives)
    for archive in archives.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", archive, folder], check=True)
    shutil.rmtree(archives)


def write_root_file_system(
    archive: Path,
    packages: Iterable[str],
    *,
    variant: str,
    suite: str = "",
    architecture: str = "",
    drop: Iterable[str] = (),
) -> None:
    """Write a tar of a Debian root file system with `packages` and their dependencies.

    Args:
        variant: The mmdebstrap variant. "extract" only unpacks, without maintainer scripts or dpkg.
            "custom" installs exactly the named packages.
        suite: The Debian release, or "" for that of the host.
        architecture: The Debian architecture, or "" for that of the host. Another one requires the variant "extract".
        drop: Globs of paths to exclude.
    """
    excluded = [
        "/usr/share/doc/*",
        "/usr/share/man/*",
        "/usr/share/info/*",
        "/usr/share/locale/*",
        "/usr/share/lintian/*",
        "/usr/share/bash-completion/*",
        *drop,
    ]
    run(
        [
            "mmdebstrap",
            "--mode=root" if os.geteuid() == 0 else "--mode=auto",
            f"--variant={variant}",
            *([f"--architectures={architecture}"] if architecture else []),
            f"--include={','.join(packages)}",
            *[f"--dpkgopt=path-exclude={glob}" for glob in excluded],
            "--aptopt=Acquire::Retries 3",
            suite or _suite(),
            archive,
        ],
        log=log_file(f"mmdebstrap-{archive.stem}"),
        # mmdebstrap clamps file times to SOURCE_DATE_EPOCH, which makes the tar reproducible.
        env={"SOURCE_DATE_EPOCH": "1700000000", "DEBIAN_FRONTEND": "noninteractive"},
    )


def _suite() -> str:
    """Return the host's Debian release, or "stable" on other distributions."""
    release = dict(line.split("=", 1) for line in Path("/etc/os-release").read_text().splitlines() if "=" in line)
    if release.get("ID") == "debian":
        return release.get("VERSION_CODENAME", "stable").strip('"')
    return "stable"
