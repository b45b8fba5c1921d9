"""Build the Kubernetes, add-on, etcd and HAProxy images.

Names and tags match those that kubeadm and upstream manifests request, so the cluster needs no registry.
An image may be stricter than the published one, but never more permissive. ../README.md lists the differences.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

from localcluster import versions
from localcluster.build import debian, gobuild, programs
from localcluster.build.cache import digest, entry
from localcluster.build.pack import Content, Folder, Image, Layer, Link, ProgramWithCapability, write_archive
from localcluster.progress import Progress

#: Increment to invalidate cached archives when the output of this module or `pack` changes.
LAYOUT_VERSION = "1"

_CAP_NET_BIND_SERVICE = 10
_ROOT_USER = b"root:x:0:0:root:/root:/sbin/nologin\n"
_ROOT_GROUP = b"root:x:0:\n"

#: What the distroless, Debian, Alpine and BusyBox images have in common. Only distroless has an account for UID 65532.
BASE_FILES: Layer = {
    "/etc/passwd": _ROOT_USER,
    "/etc/group": _ROOT_GROUP,
    "/etc/nsswitch.conf": b"hosts: files dns\n",
    "/root": Folder(0o700),
    "/tmp": Folder(0o1777),
}
#: Extracting the package does not create these links to the nftables backend of iptables.
IPTABLES_LINKS: Layer = {
    f"/usr/sbin/{name}{suffix}": Link("xtables-nft-multi")
    for name in ("iptables", "ip6tables")
    for suffix in ("", "-save", "-restore")
}

#: kube-proxy reads its rules back at startup and every hour. Without netbase, nft prints protocol numbers instead of
#: names, and kube-proxy deletes all Service rules as stale (observed in an experiment).
#: kube-proxy 1.31 also runs conntrack, and kind uses the iptables mode.
KUBE_PROXY_PACKAGES = ("nftables", "netbase", "conntrack", "iptables")
#: Paths excluded from Debian's packages. Character sets account for most of the C library's size.
EXCLUDED_PATHS = ("/usr/lib/*/gconv/*", "/usr/share/zoneinfo/*", "/usr/share/perl*", "/var/cache/*")
#: The package's dependencies include many programs, and its configuration is not part of the official image.
HAPROXY_EXCLUDED_PATHS = (*EXCLUDED_PATHS, "/usr/bin/*", "/var/lib/dpkg/info/*", "/etc/haproxy*")


def node_images(kubernetes_version: str, progress: Progress) -> list[Path]:
    """Return docker-archives of the images that a new node needs to run pods."""
    etcd_versions = sorted({versions.ETCD, versions.CONTROL_PLANE_ETCD[kubernetes_version]})
    return [
        kubernetes_images(kubernetes_version, progress),
        _addon_images(progress),
        *(etcd_image(version, progress) for version in etcd_versions),
    ]


def etcd_image(version: str, progress: Progress) -> Path:
    """Return a docker-archive of etcd `version` with upstream's layout, under upstream's and kubeadm's names."""
    binaries = programs.etcd(version, progress)
    key = f"etcd-{version}-{_key(binaries)}"
    return entry("images", key, lambda folder: _write_etcd(folder, version, binaries, progress)) / "images.tar"


def kubernetes_images(version: str, progress: Progress) -> Path:
    """Return a docker-archive of the control plane and kube-proxy."""
    binaries = programs.kubernetes(version, progress)
    key = f"kubernetes-{versions.KUBERNETES_BASE_SUITE}-{_key(binaries)}"
    return entry("images", key, lambda folder: _write_kubernetes(folder, version, binaries, progress)) / "images.tar"


def _addon_images(progress: Progress) -> Path:
    coredns = programs.coredns(progress)
    binaries = gobuild.cluster_programs(progress)
    key = f"addons-{_key(coredns, binaries)}"
    return entry("images", key, lambda folder: _write_addons(folder, coredns, binaries, progress)) / "images.tar"


def haproxy_image(progress: Progress) -> Path:
    """Return a docker-archive of Debian's HAProxy with the path, user and stop signal of the official image."""
    key = digest(LAYOUT_VERSION, versions.HAPROXY_IMAGE, Path(__file__), Path(__file__).with_name("pack.py"))
    return entry("images", f"haproxy-{key}", lambda folder: _write_haproxy(folder, progress)) / "images.tar"


def _write_haproxy(folder: Path, progress: Progress) -> None:
    debian.ensure_packages(debian.IMAGE_PACKAGES, progress)
    with progress.step("Building the HAProxy image", estimate=10):
        root = folder / "root.tar"
        debian.write_root_file_system(
            root, ["haproxy"], variant="extract", suite=versions.HAPROXY_SUITE, drop=HAPROXY_EXCLUDED_PATHS
        )
        accounts: Layer = {
            "/etc/passwd": _ROOT_USER + b"haproxy:x:99:99::/var/lib/haproxy:/sbin/nologin\n",
            "/etc/group": _ROOT_GROUP + b"haproxy:x:99:\n",
            "/lib": Link("usr/lib"),  # Extracting packages does not create these two links.
            "/lib64": Link("usr/lib64"),
            "/usr/local/sbin/haproxy": Link("/usr/sbin/haproxy"),
            "/usr/local/etc/haproxy": Folder(),
        }
        image = Image(
            names=(versions.HAPROXY_IMAGE,),
            layers=(root, BASE_FILES, accounts),
            entrypoint=("docker-entrypoint.sh",),  # It is missing, so a pod must have its own command.
            command=("haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"),
            workdir="/var/lib/haproxy",
            user="haproxy",
            stop_signal="SIGUSR1",
        )
        write_archive(folder / "images.tar", [image])
        root.unlink()


def _key(*sources: Path) -> str:
    # The path of a cache entry contains a digest of its inputs.
    return digest(
        LAYOUT_VERSION, *map(str, sources), versions.PAUSE, Path(__file__), Path(__file__).with_name("pack.py")
    )


def _write_etcd(folder: Path, version: str, binaries: Path, progress: Progress) -> None:
    kubeadm_name = f"{versions.KUBERNETES_REPOSITORY}/etcd:{versions.kubeadm_etcd_tag(version)}"
    with progress.step(f"Building the etcd {version} image", estimate=1):
        files: Layer = {
            **{f"/usr/local/bin/{name}": binaries / name for name in ("etcd", "etcdctl", "etcdutl")},
            "/var/etcd": Folder(),
            "/var/lib/etcd": Folder(0o755),
        }
        image = Image(
            names=(versions.etcd_image(version), kubeadm_name),
            layers=(BASE_FILES, files),
            command=("/usr/local/bin/etcd",),
            workdir="/var/lib/etcd/",
            user="0",
            ports=(2379, 2380),
        )
        write_archive(folder / "images.tar", [image])


def _write_addons(folder: Path, coredns: Path, binaries: Path, progress: Progress) -> None:
    busybox = folder / "busybox"
    with progress.step("Building the DNS and storage images", estimate=3):
        debian.unpack("busybox-static", busybox)
        images = [
            Image(
                names=(versions.PAUSE_IMAGE,),
                layers=({"/pause": binaries / "pause"},),
                entrypoint=("/pause",),
                user="65535:65535",
            ),
            Image(
                names=(versions.COREDNS_IMAGE,),
                layers=({"/coredns": coredns},),
                entrypoint=("/coredns",),
            ),
            Image(
                names=(versions.LOCAL_PATH_IMAGE,),
                layers=(BASE_FILES, {"/usr/bin/local-path-provisioner": binaries / "local-path-provisioner"}),
                command=("local-path-provisioner",),
            ),
            Image(
                names=(versions.BUSYBOX_IMAGE,),
                layers=(BASE_FILES, _busybox(next(busybox.glob("**/bin/busybox")))),
                command=("sh",),
            ),
        ]
        write_archive(folder / "images.tar", images)
    subprocess.run(["rm", "-r", busybox], check=True)


def _write_kubernetes(folder: Path, version: str, binaries: Path, progress: Progress) -> None:
    """Write one image per component. Unlike the published programs, the packaged ones need the C library."""
    debian.ensure_packages(debian.IMAGE_PACKAGES, progress)
    libc, network_tools = folder / "libc.tar", folder / "network-tools.tar"
    with progress.step(f"Building the Kubernetes {version} images", estimate=20):
        suite = versions.KUBERNETES_BASE_SUITE
        for archive, packages in ((libc, ("libc6",)), (network_tools, KUBE_PROXY_PACKAGES)):
            debian.write_root_file_system(archive, packages, variant="extract", suite=suite, drop=EXCLUDED_PATHS)
        control_plane: dict[str, Content] = {
            "kube-apiserver": ProgramWithCapability(binaries / "kube-apiserver", _CAP_NET_BIND_SERVICE),
            "kube-controller-manager": binaries / "kube-controller-manager",
            "kube-scheduler": binaries / "kube-scheduler",
        }
        images = [
            Image(
                names=(versions.kubernetes_image(name, version),),
                layers=(libc, BASE_FILES, {f"/usr/local/bin/{name}": program}),
                entrypoint=("/go-runner",),  # It is missing, so a pod must have its own command.
            )
            for name, program in control_plane.items()
        ]
        proxy = Image(
            names=(versions.kubernetes_image("kube-proxy", version),),
            layers=(network_tools, BASE_FILES, IPTABLES_LINKS, {"/usr/local/bin/kube-proxy": binaries / "kube-proxy"}),
        )
        write_archive(folder / "images.tar", [*images, proxy])
    libc.unlink()
    network_tools.unlink()


def _busybox(program: Path) -> Layer:
    applets = subprocess.run([program, "--list"], capture_output=True, text=True, check=True).stdout.split()
    links = {f"/bin/{applet}": Link("busybox") for applet in applets if applet != "busybox"}
    return {"/bin/busybox": program, **links}
