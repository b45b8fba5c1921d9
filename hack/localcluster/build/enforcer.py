"""Build the image of kube-router, whose firewall controller enforces NetworkPolicies with iptables and ipset.

Neither Debian nor conda-forge packages an enforcer. kube-network-policies needs the nftables `queue` expression, which
small kernels omit.
"""

from __future__ import annotations

from pathlib import Path

from localcluster import versions
from localcluster.build import debian, gobuild, images
from localcluster.build.cache import digest, entry
from localcluster.build.pack import Image, Layer, write_archive
from localcluster.progress import Progress

_PACKAGES = ("iptables", "ipset", "netbase")


def ensure_image(progress: Progress) -> Path:
    """Return a docker-archive of `versions.KUBE_ROUTER_IMAGE`."""
    program = gobuild.extra_programs("kube-router", progress) / "kube-router"
    key = digest(images.LAYOUT_VERSION, str(program), Path(__file__), Path(images.__file__))
    return entry("kube-router-image", key, lambda folder: _write_image(folder, program, progress)) / "images.tar"


def _write_image(folder: Path, program: Path, progress: Progress) -> None:
    debian.ensure_packages(debian.IMAGE_PACKAGES, progress)
    with progress.step("Building the kube-router image", estimate=10):
        root = folder / "root.tar"
        suite = versions.KUBERNETES_BASE_SUITE
        debian.write_root_file_system(root, _PACKAGES, variant="extract", suite=suite, drop=images.EXCLUDED_PATHS)
        files: Layer = {"/usr/local/bin/kube-router": program}
        image = Image(
            names=(versions.KUBE_ROUTER_IMAGE,),
            layers=(root, images.BASE_FILES, images.IPTABLES_LINKS, files),
            entrypoint=("kube-router",),
        )
        write_archive(folder / "images.tar", [image])
        root.unlink()
