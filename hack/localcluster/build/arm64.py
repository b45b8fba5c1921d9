"""The operator image's Python and dependencies for arm64, run under qemu-user."""

from __future__ import annotations

from pathlib import Path

from localcluster import versions
from localcluster.build import debian
from localcluster.build.cache import PIP_INSTALL, digest, entry, log_file, run
from localcluster.build.operatorimage import BASE_PACKAGES, ROOT
from localcluster.progress import Progress

#: The wheels that the released image can use. It has glibc 2.41.
WHEEL_PLATFORMS = (
    "--platform=manylinux2014_aarch64",
    *(f"--platform=manylinux_2_{minor}_aarch64" for minor in range(17, 42)),
)


def python_command(progress: Progress) -> list[str | Path]:
    """Return the command that runs Python for arm64 under qemu-user, with the pinned wheels of the operator image.

    The interpreter finds the operator itself only through PYTHONPATH.
    """
    requirements = ROOT / "operator" / "requirements.txt"

    def install(target: Path) -> None:
        debian.ensure_packages(debian.IMAGE_PACKAGES, progress)
        with progress.step("Downloading qemu-user, and Python and the wheels for arm64", estimate=60):
            debian.unpack("qemu-user-static", target / "qemu")
            archive, root = target / "root.tar", target / "root"
            suite = versions.OPERATOR_BASE_SUITE
            debian.write_root_file_system(archive, BASE_PACKAGES, variant="extract", suite=suite, architecture="arm64")
            root.mkdir()
            run(["tar", "-x", "-f", archive, "-C", root, "--exclude=./dev"], log=log_file("arm64-root"))
            archive.unlink()
            python = (root / "usr/bin/python3").resolve().name.removeprefix("python")
            wheels = ["--only-binary=:all:", "--no-deps", f"--python-version={python}", *WHEEL_PLATFORMS]
            packages = root / "usr/lib/python3/dist-packages"
            pinned = ["--require-hashes", "-r", str(requirements)]
            run([*PIP_INSTALL, *wheels, *pinned, "--target", packages], log=log_file("arm64"))

    folder = entry("arm64-python", digest(requirements, versions.OPERATOR_BASE_SUITE, *BASE_PACKAGES), install)
    return [folder / "qemu/usr/bin/qemu-aarch64-static", "-L", folder / "root", folder / "root/usr/bin/python3"]
