"""Run Debian's Docker engine in its own namespaces, so that it changes neither the host's firewall nor its Docker.

As with Docker Desktop, the host reaches only the ports that containers publish. Containers have no outbound route, so
image builds get their Python packages from an index inside the engine's network namespace.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from localcluster import versions
from localcluster.build import cache, debian, operatorimage
from localcluster.docker import node_image
from localcluster.errors import ClusterError
from localcluster.host import cgroups
from localcluster.host.shell import run
from localcluster.progress import Progress

START_TIMEOUT_SECONDS = 60.0
LOAD_TIMEOUT_SECONDS = 300.0

_PACKAGES = ("docker.io", "docker-cli", "docker-buildx", "containerd")
_PROGRAMS = ("docker", "dockerd", "docker-buildx", "containerd", "containerd-shim-runc-v2")
_HOST_PACKAGES = debian.HOST_PACKAGES | {"socat": "socat", "make": "make"}
_BRIDGE_ADDRESS = "198.18.0.1"
_INDEX_PORT = 8000


@contextmanager
def running(group: int, progress: Progress) -> Iterator[dict[str, str]]:
    """Run an engine that has the stand-in images, and yield the environment variables for its clients.

    The engine and all its data are removed afterward. Requires root. Raises ClusterError.

    Args:
        group: ID of the group that may use the engine.
    """
    debian.ensure_packages(_HOST_PACKAGES, progress)
    programs = _programs(progress)
    index = _package_index(progress)
    archives = [node_image.ensure(progress), operatorimage.base_image(progress)]
    with ExitStack() as stack:
        # The clients may be unable to read the cache, and /tmp may be too small.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="etcd-docker-", dir="/var/tmp")))
        folder.chmod(0o755)
        shutil.copytree(programs, folder / "bin")
        variables = {
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}:/usr/sbin",
            "DOCKER_HOST": f"unix://{folder}/docker.sock",
            "BUILD_ARGS": (
                f"--build-arg PIP_INDEX_URL=http://{_BRIDGE_ADDRESS}:{_INDEX_PORT}/ "
                f"--build-arg PIP_TRUSTED_HOST={_BRIDGE_ADDRESS}"
            ),
        }
        (folder / "daemon.json").write_text(json.dumps(_daemon_settings(folder, group)))
        cgroups.create(folder.name)
        stack.callback(cgroups.remove, folder.name)
        with progress.step("Starting a private Docker engine", estimate=30):
            stack.enter_context(_daemon(folder, index, variables))
            for archive in archives:
                run(["docker", "load", "--input", archive], env=variables, timeout=LOAD_TIMEOUT_SECONDS)
        yield variables


def _daemon_settings(folder: Path, group: int) -> dict[str, object]:
    return {
        "hosts": [f"unix://{folder}/docker.sock"],
        "group": str(group),
        "data-root": str(folder / "data"),
        "exec-opts": ["native.cgroupdriver=cgroupfs"],
        "cgroup-parent": f"/{cgroups.PARENT_CGROUP}/{folder.name}",
        "bip": f"{_BRIDGE_ADDRESS}/24",
        "default-address-pools": [{"base": "198.18.16.0/20", "size": 24}],
        "dns": [_BRIDGE_ADDRESS],  # Nothing listens there, so the lookup of an external name fails at once.
        "userland-proxy-path": str(Path(__file__).with_name("publish-port.sh")),
    }


@contextmanager
def _daemon(folder: Path, index: Path, variables: Mapping[str, str]) -> Iterator[None]:
    """Start the daemon and wait until it responds. It ends with all its containers, even if this process is killed."""
    log = cache.log_file("dockerd")
    command: list[str | Path] = [
        *("setpriv", "--pdeathsig=KILL", "unshare", "--mount-proc", "--pid", "--kill-child"),
        *(Path(__file__).with_name("engine-init.sh"), folder, index, str(_INDEX_PORT), sys.executable),
    ]
    with (
        log.open("w") as sink,
        subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=sink, stderr=sink) as process,
    ):
        try:
            deadline = time.monotonic() + START_TIMEOUT_SECONDS
            while run(["docker", "version"], env=variables, check=False).returncode:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise ClusterError(f"The Docker engine did not start. See {log}.", log=log)
                time.sleep(0.2)
            yield
        finally:
            process.kill()


def _programs(progress: Progress) -> Path:
    """Return a directory with the programs. They are only extracted, because the packages would start services."""

    def extract(target: Path) -> None:
        with progress.step("Downloading Docker from Debian", estimate=30), tempfile.TemporaryDirectory() as work:
            archive = Path(work, "docker.tar")
            debian.write_root_file_system(archive, _PACKAGES, variant="extract", suite=versions.CONTAINERD_SUITE)
            patterns = [f"./usr/*[ns]/{name}" for name in _PROGRAMS]
            run(["tar", "-x", "-f", archive, "-C", target, "--transform=s|.*/||", "--wildcards", *patterns])
            # The runc of that release needs a newer C library than the host may have.
            debian.unpack("runc", Path(work))
            shutil.copy(Path(work, "usr/sbin/runc"), target)

    return cache.entry("docker", cache.digest(versions.CONTAINERD_SUITE, *_PROGRAMS), extract)


def _package_index(progress: Progress) -> Path:
    """Return a directory with the wheels of the operator's image, in the layout of a simple repository (PEP 503)."""
    requirements = sorted(operatorimage.ROOT.glob("operator/requirements*.txt"))

    def download(target: Path) -> None:
        with progress.step("Downloading the Python packages of the image", estimate=20):
            command = [sys.executable, "-m", "pip", "download", "--no-deps", "--only-binary=:all:", f"--dest={target}"]
            command += [f"--python-version={versions.OPERATOR_PYTHON}", *(f"-r{path}" for path in requirements)]
            cache.run(command, log=cache.log_file("package-index"))
        for wheel in sorted(target.iterdir()):
            project = target / wheel.name.partition("-")[0].lower().replace("_", "-").replace(".", "-")
            project.mkdir()
            wheel.rename(project / wheel.name)

    return cache.entry("package-index", cache.digest(versions.OPERATOR_PYTHON, *requirements), download, keep=1)
