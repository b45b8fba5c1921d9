"""The command line of `hack/demo`, and the check that this host can run what it requests.

`hack/demo` runs this before it installs anything, so the module uses only the standard library of Python 3.9.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
from pathlib import Path

from localcluster import versions
from localcluster.host import prerequisites

ALTERNATIVES = """\
To run the demo on an existing cluster that has a default StorageClass:

  make docker-build docker-push IMG=registry.example/external-etcd-operator:demo
  hack/demo --kubeconfig ~/.kube/config --image registry.example/external-etcd-operator:demo
"""


def parse(argv: list[str] | None = None) -> argparse.Namespace:
    """Return the options. Exits with status 2 if they are invalid, and with 1 if a prerequisite is not met."""
    parser = argparse.ArgumentParser(
        prog="hack/demo",
        description="Demonstrate the operator on the local cluster (as root on Debian), or else on kind (with Docker).",
        epilog=ALTERNATIVES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("--kubeconfig", type=Path, help="use this cluster instead of a local one")
    parser.add_argument("--image", help="operator image that is available to the cluster")
    parser.add_argument("--name", default="demo", help="name of the new cluster (default: %(default)s)")
    parser.add_argument("--nodes", type=int, help="number of nodes in the local cluster (default: 3)")
    parser.add_argument(
        "--kubernetes",
        metavar="VERSION",
        help=f"the local cluster's version, {versions.OLDEST_KUBERNETES} to {versions.KUBERNETES} (default)",
    )
    parser.set_defaults(use_kind=False)
    options = parser.parse_args(argv)
    if options.kubeconfig:
        if options.kubernetes or options.nodes:
            parser.error("--kubernetes and --nodes apply only to the local cluster")
        if not options.kubeconfig.is_file():
            parser.error(f"the kubeconfig {options.kubeconfig} does not exist or is not a file")
        if shutil.which("kubectl") is None:
            parser.error("kubectl is not on PATH")
    elif options.image:
        parser.error("--image requires --kubeconfig, because the demo builds the image for its own cluster")
    elif problems := prerequisites.problems():
        if options.kubernetes or options.nodes:
            parser.error(" ".join(["--kubernetes and --nodes apply only to the local cluster.", *problems]))
        if docker_problem := _docker_problem():
            lines = ["The demo needs either kind or the local cluster.", docker_problem, *problems, "", ALTERNATIVES]
            parser.exit(1, "\n".join(lines))
        options.use_kind = True
    return options


def _docker_problem() -> str:
    """Return why this user cannot use Docker, or "" if its engine responds."""
    try:
        result = subprocess.run(["docker", "version"], capture_output=True, text=True, check=False, timeout=30)
    except OSError:
        return "kind requires Docker, and docker is not on PATH."
    except subprocess.TimeoutExpired:
        return "kind requires Docker, and its engine does not respond."
    return f"kind requires Docker: {result.stderr.strip()}" if result.returncode else ""


if __name__ == "__main__":
    parse()
