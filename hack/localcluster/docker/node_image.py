"""Build the stand-in for kind's node image from the local cluster's programs and images."""

from __future__ import annotations

import json
from pathlib import Path

import yaml

from localcluster import versions
from localcluster.build import debian, enforcer, images, programs
from localcluster.build.cache import digest, entry
from localcluster.build.pack import Image, write_archive
from localcluster.kubernetes import addons
from localcluster.nodes.node_init import KUBELET_TUNABLES
from localcluster.progress import Progress

_PACKAGES = ("containerd", "containernetworking-plugins", "iproute2", "iptables", "mount")
#: kind's default address ranges, for Services and for the pods of the first node.
_SERVICES = "10.96.0.0/16"
_PODS = "10.244.0.0/24"

_CONTAINERD_TOML = f"""\
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{versions.PAUSE_IMAGE}"
  disable_apparmor = true
  restrict_oom_score_adj = true
  cni.bin_dir = "/usr/lib/cni"
"""

#: CoreDNS 1.8 rejects the cache options in kubeadm's Corefile.
_COREFILE = """\
.:53 {
    errors
    health
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa {
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
        ttl 30
    }
    forward . /etc/resolv.conf
    loadbalance
}
"""


def ensure(progress: Progress) -> Path:
    """Return a docker-archive of `versions.KIND_NODE_IMAGE`. Its nodes also have the etcd and HAProxy images."""
    root = _root_file_system(progress)
    artifacts = _programs_and_images(progress)
    configuration = _configuration()

    def write(folder: Path) -> None:
        with progress.step("Building the image for kind's nodes", estimate=15):
            layers = (root, artifacts, configuration)
            image = Image(names=(versions.KIND_NODE_IMAGE,), layers=layers, entrypoint=("bash", "/kind/init.sh"))
            write_archive(folder / "image.tar", [image])

    key = digest(str(root), repr(artifacts), repr(configuration))
    return entry("kind-node-image", key, write, keep=1) / "image.tar"


def _root_file_system(progress: Progress) -> Path:
    def write(folder: Path) -> None:
        debian.ensure_packages(debian.IMAGE_PACKAGES, progress)
        with progress.step("Installing Debian for kind's nodes", estimate=40):
            suite = versions.CONTAINERD_SUITE
            debian.write_root_file_system(folder / "node.tar", _PACKAGES, variant="essential", suite=suite)

    return entry("kind-node-root", digest(versions.CONTAINERD_SUITE, *_PACKAGES), write) / "node.tar"


def _programs_and_images(progress: Progress) -> dict[str, Path]:
    node = programs.node(versions.KUBERNETES, progress)
    binaries = [node / "kubeadm", node / "kubelet", node / "kubectl", programs.coredns(progress)]
    archives = [
        *images.node_images(versions.KUBERNETES, progress),
        images.haproxy_image(progress),
        enforcer.ensure_image(progress),
    ]
    return {
        **{f"/usr/bin/{binary.name}": binary for binary in binaries},
        **{f"/kind/images/{number}.tar": archive for number, archive in enumerate(archives)},
    }


def _configuration() -> dict[str, bytes]:
    ipam = {"type": "host-local", "dataDir": "/run/cni-ipam", "subnet": _PODS, "routes": [{"dst": "0.0.0.0/0"}]}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipMasq": True, "ipam": ipam}]}
    corefile = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "coredns", "namespace": "kube-system"},
        "data": {"Corefile": _COREFILE},
    }
    values = {"@API_ADDRESS@": "10.96.0.1", "@API_PORT@": "443", "@SERVICES@": _SERVICES}
    storage = addons.render(["local-path.yaml"], values)
    files = {
        "/etc/containerd/config.toml": _CONTAINERD_TOML,
        "/etc/cni/net.d/10-pods.conflist": json.dumps(network),
        "/kind/init.sh": Path(__file__).with_name("node-init.sh").read_text(),
        "/kind/version": f"v{versions.KUBERNETES}",
        # kind's own network plugin enforces NetworkPolicies, so the stand-in must do that too.
        "/kind/manifests/default-cni.yaml": addons.render(["kube-router.yaml"], values),
        # kind uses `kubectl apply` only for this manifest, so only this one can replace kubeadm's ConfigMap.
        "/kind/manifests/default-storage.yaml": f"{yaml.safe_dump(corefile)}---\n{storage}",
        **{f"/kind/sysctl/{name}": f"{value}\n" for name, value in KUBELET_TUNABLES.items()},
    }
    return {path: text.encode() for path, text in files.items()}
