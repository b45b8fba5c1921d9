"""The versions and image names that a local cluster is made of, in one place.

A version here and the `require` line in `go/` say the same thing twice; `gobuild` refuses to build when
they differ. Nothing is built in here.
"""

from __future__ import annotations

from typing import Final

#: The default Kubernetes version of local clusters and integration tests.
KUBERNETES: Final = "1.34.3"
#: The supported range. The newest version has no package, so only its kube-apiserver is built, for API tests.
OLDEST_KUBERNETES: Final = "1.31.4"
NEWEST_KUBERNETES: Final = "1.37.1"

#: The Debian release that provides containerd (1.7), and the glibc that this build needs on the host.
CONTAINERD_SUITE: Final = "trixie"
OLDEST_GLIBC: Final = (2, 34)
#: The Debian release that provides the C library and nft in the Kubernetes images.
KUBERNETES_BASE_SUITE: Final = "bookworm"

RUNC: Final = "1.4.1"
COREDNS: Final = "1.8.4"
LOCAL_PATH_PROVISIONER: Final = "0.0.30"
PAUSE: Final = "3.10.2"

#: The etcd that the local cluster itself stores its state in, and the newest that the operator is tried with.
ETCD: Final = "3.7.3"
#: Every etcd that can be built; those other than `ETCD` only when asked for.
ETCD_VERSIONS: Final = ("3.7.3", "3.6.16", "3.5.35")

#: Kubernetes versions that a local cluster can run -> the etcd version of its control plane.
#: Before 1.34, kubeadm passes `--experimental-*` flags that etcd 3.7 has removed.
CONTROL_PLANE_ETCD: Final = {OLDEST_KUBERNETES: "3.5.35", "1.32.3": "3.5.35", "1.33.4": "3.5.35", KUBERNETES: ETCD}

#: The oldest kubectl on PATH that is used instead of the packaged one.
OLDEST_KUBECTL: Final = (1, 31)

#: Module path -> version, as `go/go.mod` must require it.
GO_MODULES: Final = {"github.com/rancher/local-path-provisioner": LOCAL_PATH_PROVISIONER}

#: The modules under `go/extra/`, built only when asked for, and what each must require.
EXTRA_GO_MODULES: Final = {
    "kube-apiserver": {"k8s.io/kubernetes": NEWEST_KUBERNETES},
    "etcd-3.7.3": {"go.etcd.io/etcd/server/v3": "3.7.3"},
    "etcd-3.6.16": {"go.etcd.io/etcd/server/v3": "3.6.16"},
    "etcd-3.5.35": {"go.etcd.io/etcd/server/v3": "3.5.35"},
    "versitygw": {"github.com/versity/versitygw": "1.8.0"},  # an S3 server, for tests of backups
}

#: Where kubeadm looks for its images; the names below are what it asks for when given these tags.
KUBERNETES_REPOSITORY: Final = "registry.k8s.io"
COREDNS_TAG: Final = f"v{COREDNS}"
PAUSE_IMAGE: Final = f"{KUBERNETES_REPOSITORY}/pause:{PAUSE}"
COREDNS_IMAGE: Final = f"{KUBERNETES_REPOSITORY}/coredns/coredns:{COREDNS_TAG}"
LOCAL_PATH_IMAGE: Final = f"docker.io/rancher/local-path-provisioner:v{LOCAL_PATH_PROVISIONER}"
#: A few megabytes with `sh` and busybox's programs: what local-path-provisioner's helper pods run.
BUSYBOX_IMAGE: Final = "docker.io/library/busybox:stable"

#: HAProxy as the official image lays it out, here of the package of that release of Debian. (2.6.12 takes a whole core
#: while a member's address is unreachable: github.com/haproxy/haproxy/issues/2491.)
HAPROXY_IMAGE: Final = "docker.io/library/haproxy:3.0"
HAPROXY_SUITE: Final = "trixie"


def kubernetes_image(program: str, version: str) -> str:
    """The image that kubeadm runs `program` (kube-apiserver, kube-proxy, ...) from."""
    return f"{KUBERNETES_REPOSITORY}/{program}:v{version}"


def kubeadm_etcd_tag(version: str) -> str:
    """Return the image tag that kubeadm uses for etcd `version`."""
    return f"{version}-0"


def etcd_image(version: str) -> str:
    """The image of etcd `version` ("3.7.3") under the name that upstream publishes it by."""
    return f"gcr.io/etcd-development/etcd:v{version}"
