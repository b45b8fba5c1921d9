"""The etcd keys that a running kube-apiserver rewrites every 10 seconds, and whose names identify it.

Names and revisions are readable even if the API server encrypts its data. Both keys can outlive the process, and the
identity Lease is part of every copy of the data, so only a new write shows that the API server uses an etcd.
"""

import base64
import hashlib

from etcd_operator.core.apiserver.arguments import PROGRAM
from etcd_operator.core.kube.views import Pod

#: The kubelet truncates a longer hostname (truncatePodHostnameIfNeeded in pkg/kubelet/kubelet_pods.go).
_MAX_HOSTNAME_CHARS = 63


def lease_key_prefixes(prefix: str) -> tuple[bytes, bytes]:
    """Return how the keys of all identity Leases and of all endpoint leases begin."""
    return f"{prefix}/leases/kube-system/apiserver-".encode(), f"{prefix}/masterleases/".encode()


def identity_lease_key(prefix: str, hostname: str) -> bytes:
    """Return the key of the Lease that an API server has unless the feature gate APIServerIdentity is off.

    Source: `NewConfig` in k8s.io/apiserver, pkg/server/config.go.
    """
    parts = (hostname.encode(), PROGRAM.encode())
    digest = hashlib.sha256(b"".join(len(part).to_bytes(2) + part for part in parts)).digest()
    suffix = base64.b32encode(digest[:16]).decode().rstrip("=").lower()
    identities, _ = lease_key_prefixes(prefix)
    return identities + suffix.encode()


def endpoint_lease_key(prefix: str, address: str) -> bytes:
    """Return the key for an API server's advertised address. It exists only with --endpoint-reconciler-type=lease.

    Source: k8s.io/kubernetes, pkg/controlplane/reconcilers/lease.go.
    """
    _, endpoints = lease_key_prefixes(prefix)
    return endpoints + address.encode()


def lease_keys(pod: Pod, prefix: str, domain: str) -> tuple[bytes, ...]:
    """Return the keys that the API server in this pod may write. `domain` is the DNS domain of the pod's cluster.

    An advertised address other than the pod's own is left out, because all replicas usually share it.
    """
    identities = (identity_lease_key(prefix, hostname) for hostname in _possible_hostnames(pod, domain))
    return (*identities, *(endpoint_lease_key(prefix, address) for address in sorted(pod.ips)))


def _possible_hostnames(pod: Pod, domain: str) -> list[str]:
    if pod.spec.get("hostNetwork"):  # The node's hostname, which usually is its name with or without a domain.
        return sorted({pod.node, pod.node.partition(".")[0]})
    if override := pod.spec.get("hostnameOverride"):
        return [override]
    hostname = (pod.spec.get("hostname") or pod.name)[:_MAX_HOSTNAME_CHARS].rstrip("-.")
    if pod.spec.get("setHostnameAsFQDN") and (subdomain := pod.spec.get("subdomain")):
        return [f"{hostname}.{subdomain}.{pod.namespace}.svc.{domain}"]
    return [hostname]
