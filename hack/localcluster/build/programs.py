"""The source of each program: conda-forge, Debian, PyPI, npm, or a Go build if no suitable package exists."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from localcluster import versions
from localcluster.build import conda, debian, gobuild
from localcluster.build.cache import PIP_INSTALL, digest, entry, log_file, run
from localcluster.progress import Progress

CONTAINERD_PROGRAMS = ("containerd", "containerd-shim-runc-v2", "ctr")


def kubectl(version: str, progress: Progress) -> Path:
    """Return the kubectl of a packaged Kubernetes version."""
    return conda.ensure_prefix({"kubernetes-client": version}, progress) / "bin" / "kubectl"


def helm(progress: Progress, version: str = versions.HELM) -> Path:
    """Return the Helm binary."""
    return conda.ensure_prefix({"kubernetes-helm": version}, progress) / "bin" / "helm"


def kind(progress: Progress) -> Path:
    """Return the kind binary."""
    return conda.ensure_prefix({"kubernetes-kind": versions.KIND}, progress) / "bin" / "kind"


def kubernetes(version: str, progress: Progress) -> Path:
    """Return a directory with kubeadm, kubelet, kube-proxy and the control plane of a packaged version."""
    return conda.ensure_prefix({"kubernetes-server": version, "kubernetes-node": version}, progress) / "bin"


def api_server(version: str, progress: Progress) -> Path:
    """Return the kube-apiserver of a packaged version or of `versions.NEWEST_KUBERNETES`."""
    if version == versions.NEWEST_KUBERNETES:
        return gobuild.extra_programs("kube-apiserver", progress) / "kube-apiserver"
    return kubernetes(version, progress) / "kube-apiserver"


def etcd(version: str, progress: Progress) -> Path:
    """Return a directory with etcd, etcdctl and, since 3.5, etcdutl."""
    if version == versions.OLDEST_SOURCE_ETCD:
        return conda.ensure_prefix({"etcd": version}, progress) / "bin"
    return gobuild.extra_programs(f"etcd-{version}", progress)


def etcd_robustness(progress: Progress) -> Path:
    """Return a program that runs the traffic and the checks of etcd's robustness tests (`go/extra/robustness`)."""
    return gobuild.extra_programs("robustness", progress) / "etcd-robustness"


def coredns(progress: Progress) -> Path:
    """Return the statically linked CoreDNS binary."""
    return conda.ensure_prefix({"coredns": versions.COREDNS}, progress) / "bin" / "coredns"


def traefik(progress: Progress) -> Path:
    """Return the Traefik binary."""
    return conda.ensure_prefix({"traefik": versions.TRAEFIK}, progress) / "bin" / "traefik"


def vault(progress: Progress) -> Path:
    """Return the Vault binary."""
    return conda.ensure_prefix({"vault": versions.VAULT}, progress) / "bin" / "vault"


def argocd(progress: Progress) -> Path:
    """Return Argo CD's command-line tool, which evaluates health checks without a cluster."""
    return conda.ensure_prefix({"argocd-cli": versions.ARGO_CD}, progress) / "bin" / "argocd"


def cosign(progress: Progress) -> Path:
    """Return the cosign binary."""
    return conda.ensure_prefix({"cosign": versions.COSIGN}, progress) / "bin" / "cosign"


def actionlint(progress: Progress) -> Path:
    """Return the linter for GitHub Actions workflows."""
    return conda.ensure_prefix({"actionlint": versions.ACTIONLINT}, progress) / "bin" / "actionlint"


def oci_registry(progress: Progress) -> Path:
    """Return Debian's build of the CNCF Distribution registry."""

    def extract(target: Path) -> None:
        with progress.step("Downloading an OCI registry from Debian", estimate=5):
            debian.unpack("docker-registry", target)

    return entry("oci-registry", "debian", extract) / "usr" / "bin" / "docker-registry"


def flux_health(progress: Progress) -> Path:
    """Return a program that evaluates Flux's health checks without a cluster (`go/extra/flux`)."""
    return gobuild.extra_programs("flux", progress) / "flux-health"


def prometheus(progress: Progress) -> Path:
    """Return a directory with prometheus and promtool. The packaged versions are older than Prometheus 3."""
    return gobuild.extra_programs("prometheus", progress)


def prometheus_operator(progress: Progress) -> Path:
    """Return the Prometheus Operator."""
    return gobuild.extra_programs("prometheus-operator", progress) / "operator"


def prometheus_operator_crds(progress: Progress) -> Path:
    """Return the directory with the Prometheus Operator's CRDs."""
    module = "github.com/prometheus-operator/prometheus-operator"
    return gobuild.dependency_source("prometheus-operator", module, progress) / "example" / "prometheus-operator-crd"


def age_and_zstd(progress: Progress) -> Path:
    """Return a directory with Debian's age, age-keygen and zstd."""

    def extract(target: Path) -> None:
        with progress.step("Downloading age and zstd from Debian", estimate=5):
            for package in ("age", "zstd"):
                debian.unpack(package, target)

    return entry("age-and-zstd", "debian", extract) / "usr" / "bin"


def patroni(progress: Progress) -> Path:
    """Return a directory for PYTHONPATH with Patroni and its dependencies, for the running Python version."""
    # Patroni's etcd client imports a PostgreSQL driver.
    requirement = f"patroni[etcd3,psycopg2-binary]=={versions.PATRONI}"

    def install(target: Path) -> None:
        with progress.step(f"Installing Patroni {versions.PATRONI} from PyPI", estimate=20):
            run([*PIP_INSTALL, "--target", target, requirement], log=log_file("patroni"))

    return entry("patroni", digest(requirement, sys.version), install)


def seaweedfs(progress: Progress) -> Path:
    """Return the binary of SeaweedFS."""
    return conda.ensure_prefix({"seaweedfs": versions.SEAWEEDFS}, progress) / "bin" / "weed"


def python_etcd_clients(progress: Progress) -> Path:
    """Return a directory for PYTHONPATH with etcd3gw and python-etcd3, for the running Python version."""

    def install(target: Path) -> None:
        with progress.step("Installing etcd3gw and python-etcd3 from PyPI", estimate=20):
            run([*PIP_INSTALL, "--target", target, *versions.PYTHON_ETCD_CLIENTS], log=log_file("python-etcd-clients"))

    return entry("python-etcd-clients", digest(*versions.PYTHON_ETCD_CLIENTS, sys.version), install)


def nodejs(progress: Progress) -> Path:
    """Return the Node.js binary."""
    return conda.ensure_prefix({"nodejs": versions.NODEJS}, progress) / "bin" / "node"


def node_modules(package: str, version: str, progress: Progress) -> Path:
    """Return a directory for NODE_PATH with an npm package and its dependencies."""
    program = nodejs(progress)

    def install(target: Path) -> None:
        with progress.step(f"Installing {package} {version} from npm", estimate=60):
            npm = [
                str(program),
                str(program.with_name("npm")),
                "install",
                "--ignore-scripts",
                "--no-audit",
                "--no-fund",
            ]
            run([*npm, "--prefix", target, f"{package}@{version}"], log=log_file(package))

    return entry(package, version, install) / "node_modules"


def azurite(progress: Progress) -> list[Path]:
    """Return the command that starts Azurite's Blob service."""
    return [nodejs(progress), node_modules("azurite", versions.AZURITE, progress) / ".bin" / "azurite-blob"]


def containerd(progress: Progress) -> Path:
    """Return a directory with `CONTAINERD_PROGRAMS`.

    The package is only extracted. Installing it would start a service and conflict with Docker's containerd.
    """

    def extract(target: Path) -> None:
        debian.ensure_packages(debian.IMAGE_PACKAGES, progress)
        with progress.step("Downloading containerd from Debian", estimate=10):
            archive = target / "containerd.tar"
            debian.write_root_file_system(archive, ["containerd"], variant="extract", suite=versions.CONTAINERD_SUITE)
            members = [f"./usr/bin/{name}" for name in CONTAINERD_PROGRAMS]
            run(["tar", "-x", "-f", archive, "-C", target, *members], log=log_file("containerd"))
            archive.unlink()

    return entry("containerd", versions.CONTAINERD_SUITE, extract) / "usr" / "bin"


def node(kubernetes_version: str, progress: Progress) -> Path:
    """Return the directory that a node mounts at `conda.RUNTIME_PREFIX` and has on its PATH."""
    server = kubernetes(kubernetes_version, progress)
    runc = conda.ensure_prefix({"runc": versions.RUNC}, progress)
    binaries = [
        server / "kubeadm",
        server / "kubelet",
        kubectl(kubernetes_version, progress),
        runc / "bin" / "runc",
        *sorted(containerd(progress).iterdir()),
        *sorted(etcd(versions.ETCD, progress).iterdir()),
    ]

    def collect(target: Path) -> None:
        # Symbolic links would break if the cache is below /var or /tmp, which a node replaces with its own.
        for binary in binaries:
            (target / binary.name).hardlink_to(binary)
        shutil.copytree(runc / "lib", target / "lib", symlinks=True)

    return entry("node-programs", digest(*map(str, binaries)), collect)
