"""Configure and run kubeadm on the nodes.

The configuration departs from kubeadm's defaults to start a cluster in seconds and detect node failures quickly.
"""

from __future__ import annotations

import itertools
import json
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from localcluster import versions
from localcluster.errors import ClusterError
from localcluster.host.addresses import DNS_SERVICE, SERVICES, cluster_pod_cidr
from localcluster.host.cgroups import PARENT_CGROUP
from localcluster.host.shell import run
from localcluster.kubernetes import external_etcd
from localcluster.nodes import balancer
from localcluster.nodes.diagnose import find_failure_log
from localcluster.nodes.node import Node, command, nodes_of
from localcluster.nodes.node_init import NODE
from localcluster.state import ClusterState

#: How long `kubeadm init` or `kubeadm join` may take.
TIMEOUT_SECONDS = 240.0
#: Excludes the host's programs. If kubeadm found systemctl, it would use systemd instead of the OpenRC shims.
KUBEADM_PATH = f"{NODE}/programs:{NODE}/shims"
# kubeadm's first API call (EnsureAdminClusterRoleBinding) also waits for the API server to start. The default of one
# minute is too short on a busy host. This timeout expires before ours, so that kubeadm can log the cause.
_TIMEOUTS = {"kubernetesAPICall": f"{TIMEOUT_SECONDS - 30:.0f}s"}


def init_config(node: Node, certificate_key: str = "") -> str:
    """Render the configuration for `kubeadm init`.

    `certificate_key` (64 hex digits, or "" for none) encrypts the certificates uploaded for other control planes.
    """
    init: dict[str, Any] = {
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "InitConfiguration",
        "localAPIEndpoint": _api_endpoint(node),
        "nodeRegistration": _registration(node),
        "patches": {"directory": "/etc/kubernetes/patches"},
        "timeouts": _TIMEOUTS,
        # kubelet-finalize restarts the kubelet to enable certificate rotation. The initial certificate lasts a year.
        "skipPhases": ["preflight", "addon/coredns", "kubelet-finalize"],
    }
    if certificate_key:
        init["certificateKey"] = certificate_key
    proxy = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": "nftables",
        # The limit is host-wide. kube-proxy exits if it tries to set the timeouts before the kernel has loaded
        # nf_conntrack (observed in an experiment). Its own rules load the module later.
        "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    }
    return yaml.safe_dump_all([init, _cluster_config(node.cluster), _kubelet_config(node.cluster), proxy])


def _cluster_config(state: ClusterState) -> dict[str, Any]:
    # A single control plane needs no leader election, which would make it wait for the old lease after a restart.
    # With an external etcd, kubeadm's default stays, because a restore restarts the controllers through their Lease.
    election_args = {"leader-elect": "false"} if state.control_planes == 1 and not state.etcd_servers else {}
    planes = [node.address for node in nodes_of(state) if node.is_control_plane]
    lb = balancer.for_cluster(state)
    cluster: dict[str, Any] = {
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "ClusterConfiguration",
        "clusterName": state.name,
        "kubernetesVersion": f"v{state.kubernetes}",
        "encryptionAlgorithm": "ECDSA-P256",  # Generating RSA keys takes seconds.
        "dns": {"imageTag": versions.COREDNS_TAG},
        "networking": {
            "podSubnet": ",".join(state.ip_family.all_of(cluster_pod_cidr(state.number))),
            "serviceSubnet": ",".join(state.ip_family.all_of(SERVICES)),
        },
        "etcd": _etcd(state),
        "apiServer": {"certSANs": [*planes, *([lb.address] if lb else []), "localhost", "127.0.0.1"]},
        "controllerManager": {
            "extraArgs": _arguments(
                {
                    **election_args,
                    "node-monitor-grace-period": "16s",  # Detects stopped nodes sooner than the default of 50 s.
                    "node-monitor-period": "2s",
                    "allocate-node-cidrs": "false",  # Pod CIDRs are derived from the node number.
                    "node-cidr-mask-size-ipv6": "120",  # kubeadm validates the pod range against it.
                    # At 20 requests a second it takes 10 s to start its controllers and create the first pods.
                    "kube-api-qps": "300",
                    "kube-api-burst": "600",
                    "flex-volume-plugin-dir": "/var/lib/kubelet/volumeplugins",
                }
            )
        },
        "scheduler": {"extraArgs": _arguments(election_args)},
    }
    if lb:
        host = f"[{lb.address}]" if ":" in lb.address else lb.address
        cluster["controlPlaneEndpoint"] = f"{host}:{balancer.PORT}"
    return cluster


def _etcd(state: ClusterState) -> dict[str, Any]:
    if state.etcd_servers:
        return {"external": external_etcd.kubeadm_section(state.etcd_servers)}
    return {
        "local": {
            "imageTag": versions.kubeadm_etcd_tag(versions.CONTROL_PLANE_ETCD[state.kubernetes]),
            # Halves the bootstrap time. The data does not need to survive a power failure of the host.
            "extraArgs": _arguments({"unsafe-no-fsync": "true"}),
        }
    }


@dataclass(frozen=True, kw_only=True, slots=True)
class JoinCredentials:
    """The endpoint and credentials for `kubeadm join`."""

    #: The API server, as HOST:PORT.
    endpoint: str
    token: str
    ca_hash: str
    #: Decrypts the uploaded certificates. It is "" if only workers join.
    certificate_key: str = ""


def join_config(node: Node, credentials: JoinCredentials) -> str:
    """Render the configuration for `kubeadm join`."""
    discovery = {
        "apiServerEndpoint": credentials.endpoint,
        "token": credentials.token,
        "caCertHashes": [credentials.ca_hash],
    }
    join = {
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "JoinConfiguration",
        "discovery": {"bootstrapToken": discovery},
        "nodeRegistration": _registration(node),
        "patches": {"directory": "/etc/kubernetes/patches"},
        "skipPhases": ["preflight"],
    }
    if node.is_control_plane:
        join["controlPlane"] = {"localAPIEndpoint": _api_endpoint(node), "certificateKey": credentials.certificate_key}
        join["timeouts"] = _TIMEOUTS
    return yaml.safe_dump(join)


def init(node: Node) -> None:
    """Initialize the first control plane. The node has no taints, so it also runs workloads."""
    external_etcd.install_certificates(node)
    _write_config(node, init_config(node))
    _run_kubeadm(node, "init")
    node.mark_joined()


def create_join_credentials(control_plane: Node, *, control_planes: bool) -> JoinCredentials:
    """Create a bootstrap token. With `control_planes`, also upload the certificates that new control planes need."""
    key = _upload_certificates(control_plane) if control_planes else ""
    argv = ["env", f"PATH={KUBEADM_PATH}", "kubeadm", "token", "create", "--print-join-command"]
    words = run(command(control_plane, argv), timeout=30).stdout.split()
    value_after = dict(itertools.pairwise(words))
    return JoinCredentials(
        endpoint=value_after["join"],
        token=value_after["--token"],
        ca_hash=value_after["--discovery-token-ca-cert-hash"],
        certificate_key=key,
    )


def _upload_certificates(control_plane: Node) -> str:
    """Upload the CAs and keys to a Secret that expires in two hours, and return its encryption key.

    kubeadm needs the configuration file to know whether to include the certificates of an external etcd.
    """
    key = secrets.token_hex(32)
    file = control_plane.kubernetes / "upload-certs.yaml"
    file.touch(mode=0o600)
    file.write_text(init_config(control_plane, key))
    argv = ["init", "phase", "upload-certs", "--upload-certs", "--config", f"/etc/kubernetes/{file.name}"]
    run(command(control_plane, ["env", f"PATH={KUBEADM_PATH}", "kubeadm", *argv]), timeout=60)
    file.unlink()
    return key


def join(node: Node, credentials: JoinCredentials) -> None:
    """Join the node as a worker or control plane. With stacked etcd, control planes must join one at a time."""
    _write_config(node, join_config(node, credentials))
    _run_kubeadm(node, "join")
    node.mark_joined()


def write_kubeconfig(control_plane: Node, target: Path) -> None:
    """Write the admin kubeconfig with mode 0600, and name its entries after the cluster."""
    config = yaml.safe_load((control_plane.kubernetes / "admin.conf").read_text())
    name = control_plane.cluster.name
    (cluster,), (user,), (context,) = config["clusters"], config["users"], config["contexts"]
    cluster["name"] = context["name"] = config["current-context"] = name
    user["name"] = f"{name}-admin"
    context["context"] = {"cluster": name, "user": f"{name}-admin"}
    temporary = target.with_suffix(".new")
    temporary.touch(mode=0o600)
    temporary.write_text(yaml.safe_dump(config))
    temporary.replace(target)


def _api_endpoint(node: Node) -> dict[str, Any]:
    return {"advertiseAddress": node.address, "bindPort": balancer.PORT}


def _kubelet_config(state: ClusterState) -> dict[str, Any]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "cgroupDriver": "cgroupfs",
        "failCgroupV1": False,
        "failSwapOn": False,
        "clusterDNS": [state.ip_family.primary(DNS_SERVICE)],
        "resolvConf": "/etc/resolv.conf",
        "volumePluginDir": "/var/lib/kubelet/volumeplugins",
        "syncFrequency": "10s",  # 60 s by default: how soon changed Secrets and ConfigMaps reach running pods
        "fileCheckFrequency": "1s",
        "nodeStatusUpdateFrequency": "4s",
        "nodeLeaseDurationSeconds": 16,
        # Nodes share the host's disk, so minimize disk evictions and disable image garbage collection.
        "evictionHard": {
            "memory.available": "100Mi",
            "nodefs.available": "1%",
            "imagefs.available": "1%",
            "nodefs.inodesFree": "1%",
        },
        "imageGCHighThresholdPercent": 100,
    }


def _registration(node: Node) -> dict[str, Any]:
    return {
        "name": node.name,
        "criSocket": "unix:///run/containerd/containerd.sock",
        "imagePullPolicy": "Never",
        "taints": [],
        "kubeletExtraArgs": _arguments({"node-ip": ",".join(node.addresses)}),
    }


def _arguments(values: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"name": name, "value": value} for name, value in values.items()]


def _write_config(node: Node, config: str) -> None:
    patches = node.kubernetes / "patches"
    patches.mkdir(parents=True, exist_ok=True)
    (node.kubernetes / "kubeadm.yaml").write_text(config)
    (patches / "kubeletconfiguration.json").write_text(json.dumps({"cgroupRoot": f"/{PARENT_CGROUP}/{node.name}"}))


def _run_kubeadm(node: Node, verb: str) -> None:
    argv = ["env", f"PATH={KUBEADM_PATH}", "kubeadm", verb, "--config", "/etc/kubernetes/kubeadm.yaml"]
    log = node.logs / "kubeadm.log"
    try:
        run(command(node, argv), timeout=TIMEOUT_SECONDS, log=log)
    except ClusterError as error:
        raise ClusterError(f"kubeadm {verb} failed on {node.name}", log=find_failure_log(node) or log) from error
