"""The demo's cluster on a host that has Docker but cannot run the local cluster."""

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

from devtools import environment
from devtools.demo.context import DemoError
from devtools.demo.screen import Screen
from devtools.project import OPERATOR, ROOT
from localcluster import versions
from localcluster.build import artifacts, programs
from localcluster.build.toolchain import parse_version
from localcluster.host import shell
from localcluster.progress import Progress

HOST_CHANGES = f"""\
The demo adds the following to this host:
- The kind cluster {{name}}. Your own kubeconfig is not changed.
    undo: {{delete}}
- Docker images
    undo: docker rmi {versions.KIND_NODE_IMAGE} {OPERATOR}:demo
- Python packages, and kind and kubectl if they are missing or too old, in the cache directory
    undo: rm -rf {{cache}}"""


class KindCluster:
    """A kind cluster with one node. The methods raise `DemoError` and `ClusterError`."""

    def __init__(self, name: str, screen: Screen) -> None:
        # The prefix keeps the demo away from a cluster that the user has called "demo".
        self.name = f"etcd-{name}"
        self.kubeconfig = artifacts.cache_dir().absolute() / "kind" / f"{self.name}.kubeconfig"
        self._screen = screen
        self._program = _find_or_install_kind()

    @property
    def delete_command(self) -> str:
        return shlex.join([self._program, "delete", "cluster", "--name", self.name])

    def start(self) -> None:
        """Create the cluster, or reuse the one of an earlier run."""
        environment.add_kubectl_to_path(Progress())
        self.kubeconfig.parent.mkdir(parents=True, exist_ok=True)
        target = ("--name", self.name, "--kubeconfig", str(self.kubeconfig))
        if self.name not in shell.run([self._program, "get", "clusters"]).stdout.split():
            cache = shlex.quote(str(artifacts.cache_dir()))
            self._screen.output(HOST_CHANGES.format(name=self.name, delete=self.delete_command, cache=cache))
            self._run(self._program, "create", "cluster", *target, "--image", versions.KIND_NODE_IMAGE, "--wait=5m")
            return
        try:
            self._run(self._program, "export", "kubeconfig", *target)
            self._run("kubectl", "--kubeconfig", str(self.kubeconfig), "get", "nodes")
        except DemoError:
            message = f"The kind cluster {self.name} does not respond. To start over, run: {self.delete_command}"
            raise DemoError(message) from None

    def load_operator_image(self) -> str:
        """Build the operator's image, copy it to the node, and return its name there."""
        built = f"{OPERATOR}:demo"
        options = shlex.split(os.environ.get("BUILD_ARGS", ""))
        self._run("docker", "build", *options, "-f", "Containerfile", "-t", built, ".")
        # With an unchanged name, the pods of an earlier run would keep their image.
        image_id = shell.run(["docker", "image", "inspect", "--format={{.Id}}", built]).stdout.strip()
        image = f"{built}-{image_id[-12:]}"
        self._run("docker", "tag", built, image)
        self._run(self._program, "load", "docker-image", "--name", self.name, image)
        shell.run(["docker", "rmi", image])
        return image

    def _run(self, program: str, *arguments: str) -> None:
        """Print and run a command, which shows its own progress."""
        name = Path(program).name
        self._screen.command(shlex.join([name, *arguments]))
        if subprocess.run([program, *arguments], cwd=ROOT, check=False).returncode:
            raise DemoError(f"{name} {arguments[0]} failed. Its output is above.")


def _find_or_install_kind() -> str:
    """Return the kind on PATH, unless it is older than the node image and may be unable to load images into it."""
    if shutil.which("kind"):
        version = re.search(r"\d+\.\d+\.\d+", shell.run(["kind", "version"], check=False).stdout)
        if version and parse_version(version[0]) >= parse_version(versions.KIND):
            return "kind"
    try:
        return str(programs.kind(Progress()))
    except artifacts.BuildError as error:
        raise DemoError(f"{error}\nInstall kind {versions.KIND} or later yourself, and run the demo again.") from None
