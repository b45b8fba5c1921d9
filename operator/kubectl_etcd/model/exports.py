"""Builds the files with which other tools use a cluster as their external etcd."""

import base64
import json
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePath

import yaml

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import Consumer
from kubectl_etcd.model.members import has_client_tls

#: kubeadm's default file names, which Cluster API also uses.
_CA_FILE = "etcd/ca.crt"
_CERTIFICATE_FILE = "apiserver-etcd-client.crt"
_KEY_FILE = "apiserver-etcd-client.key"
_KUBEADM_PKI = "/etc/kubernetes/pki"
#: This kubeadm preflight check sends an HTTP request to the client port, which serves only gRPC.
_VERSION_CHECK = "ExternalEtcdVersion"


@dataclass(frozen=True, slots=True)
class Export:
    #: The content of each file, by its path in the output directory.
    files: Mapping[str, bytes]
    instructions: str


def choose_endpoints(cluster: EtcdCluster, consumer: Consumer, given: Sequence[str]) -> list[str]:
    """Return the client URLs to export. Raises `CommandError` if the consumer could not use any."""
    prefix = "https://" if has_client_tls(cluster) else "http://"
    if not all(url.startswith(prefix) for url in given):
        raise CommandError(f"Each URL in --endpoints must start with {prefix}.")
    endpoints = cluster.status.endpoints
    proxies = endpoints.external if endpoints else None
    members = [member.external for member in cluster.status.members if member.external]
    if external := given or proxies or members:
        return list(external)
    if consumer == "env" and endpoints and endpoints.client:
        return [endpoints.client]
    raise CommandError(
        f"EtcdCluster {cluster.metadata.name} has no address outside its Kubernetes cluster. "
        "Set spec.proxy.service.type to NodePort or LoadBalancer, or pass --endpoints."
    )


def build_export(
    consumer: Consumer,
    endpoints: Sequence[str],
    identity: TLSIdentity | None,
    *,
    directory: PurePath,
    cluster_name: str,
) -> Export:
    """Build the files for the absolute `directory`. `identity` is None if client TLS is disabled."""
    match consumer:
        case "kubeadm":
            return _for_kubeadm(endpoints, identity)
        case "kind":
            return _for_kind(endpoints, identity, directory, cluster_name)
        case "cluster-api":
            return _for_cluster_api(endpoints, identity, cluster_name)
        case "env":
            return _for_env(endpoints, identity, directory)


def _for_kubeadm(endpoints: Sequence[str], identity: TLSIdentity | None) -> Export:
    etcd = _external_etcd(endpoints, identity, _KUBEADM_PKI)
    config = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", **etcd}
    copy = f"Copy the contents of pki to {_KUBEADM_PKI} on the first control plane node. " if identity else ""
    files = {**_pki_files(identity), "kubeadm-config.yaml": _yaml(config)}
    command = f"kubeadm init --config kubeadm-config.yaml --ignore-preflight-errors={_VERSION_CHECK}"
    return Export(files, f"{copy}On the node, run: {command}")


def _for_kind(endpoints: Sequence[str], identity: TLSIdentity | None, directory: PurePath, cluster: str) -> Export:
    # The mount is read-only, so it must not cover a directory in which kubeadm or an ApiServerBinding writes.
    mount = f"{_KUBEADM_PKI}/etcd-export"
    node: Manifest = {"role": "control-plane"}
    if identity:
        node["extraMounts"] = [{"hostPath": str(directory / "pki"), "containerPath": mount, "readOnly": True}]
    patch = {"kind": "ClusterConfiguration", **_external_etcd(endpoints, identity, mount)}
    config = {
        "apiVersion": "kind.x-k8s.io/v1alpha4",
        "kind": "Cluster",
        "name": cluster,
        "nodes": [node],
        "kubeadmConfigPatches": [json.dumps(patch)],
    }
    files = {**_pki_files(identity), "kind.yaml": _yaml(config)}
    # Without --kubeconfig, kind would switch kubectl to the new cluster, which has no operator.
    options = ["--config", str(directory / "kind.yaml"), "--kubeconfig", str(directory / "kubeconfig")]
    return Export(files, f"Run: kind create cluster {shlex.join(options)}")


def _for_cluster_api(endpoints: Sequence[str], identity: TLSIdentity | None, cluster: str) -> Export:
    if identity is None:
        raise CommandError("Cluster API requires client certificates, but spec.tls.client.mode is Disabled.")
    ca = _cluster_api_secret(cluster, "etcd", {"tls.crt": identity.ca})
    client = _cluster_api_secret(cluster, "apiserver-etcd-client", {"tls.crt": identity.cert, "tls.key": identity.key})
    config = {"clusterConfiguration": _external_etcd(endpoints, identity, _KUBEADM_PKI)}
    for section in ("initConfiguration", "joinConfiguration"):
        config[section] = {"nodeRegistration": {"ignorePreflightErrors": [_VERSION_CHECK]}}
    patch = {"spec": {"kubeadmConfigSpec": config}}
    return Export(
        {"secrets.yaml": _yaml(ca, client), "control-plane-patch.yaml": _yaml(patch)},
        f"Before you create Cluster {cluster}, apply secrets.yaml in its namespace, "
        "and merge control-plane-patch.yaml into its KubeadmControlPlane.",
    )


def _cluster_api_secret(cluster: str, suffix: str, data: Mapping[str, bytes | None]) -> Manifest:
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": f"{cluster}-{suffix}", "labels": {"cluster.x-k8s.io/cluster-name": cluster}},
        "type": "cluster.x-k8s.io/secret",
        "data": {key: base64.b64encode(value).decode() for key, value in data.items() if value},
    }


def _for_env(endpoints: Sequence[str], identity: TLSIdentity | None, directory: PurePath) -> Export:
    variables = {"ETCDCTL_ENDPOINTS": ",".join(endpoints)}
    if identity:
        variables["ETCDCTL_CACERT"] = str(directory / "pki" / _CA_FILE)
        variables["ETCDCTL_CERT"] = str(directory / "pki" / _CERTIFICATE_FILE)
        variables["ETCDCTL_KEY"] = str(directory / "pki" / _KEY_FILE)
    script = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    files = {**_pki_files(identity), "etcd.env": script.encode()}
    return Export(files, f"Run: source {shlex.quote(str(directory / 'etcd.env'))}")


def _external_etcd(endpoints: Sequence[str], identity: TLSIdentity | None, pki: str) -> Manifest:
    paths = {"caFile": f"{pki}/{_CA_FILE}", "certFile": f"{pki}/{_CERTIFICATE_FILE}", "keyFile": f"{pki}/{_KEY_FILE}"}
    return {"etcd": {"external": {"endpoints": list(endpoints), **(paths if identity else {})}}}


def _pki_files(identity: TLSIdentity | None) -> dict[str, bytes]:
    if identity is None:
        return {}
    contents = {_CA_FILE: identity.ca, _CERTIFICATE_FILE: identity.cert, _KEY_FILE: identity.key}
    return {f"pki/{name}": content for name, content in contents.items() if content}


def _yaml(*documents: Manifest) -> bytes:
    return yaml.safe_dump_all(documents, sort_keys=False).encode()
