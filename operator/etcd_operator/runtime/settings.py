"""Operator settings, read from environment variables at startup.

An invalid value aborts startup with a message that names the variable. Values are never clamped or corrected.
"""

import os
import socket
import sys
from pathlib import Path
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field, ValidationError
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from etcd_operator.core.networks import Network

OWN_NAMESPACE_FILE = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")

_LABEL_PATTERN = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
DnsLabel = Annotated[str, Field(pattern=f"^{_LABEL_PATTERN}$", max_length=63)]
DnsName = Annotated[str, Field(pattern=rf"^{_LABEL_PATTERN}(\.{_LABEL_PATTERN})*$", max_length=253)]
_IGNORE_CASE = BeforeValidator(lambda text: text.strip().lower())


class SettingsError(Exception):
    """A setting is invalid. The message is shown to the user."""


def _own_namespace() -> str:
    """Return the namespace of the pod whose service account the operator uses, or "" if it uses a kubeconfig."""
    if os.environ.get("KUBECONFIG") or not os.environ.get("KUBERNETES_SERVICE_HOST"):
        return ""
    try:
        return OWN_NAMESPACE_FILE.read_text().strip()
    except OSError:
        return ""


def _split_names(value: object) -> object:
    """Split a comma-separated string into distinct names."""
    if not isinstance(value, str):
        return value
    return tuple(dict.fromkeys(name.strip() for name in value.split(",") if name.strip()))


class Settings(BaseSettings):
    """Operator settings. Each environment variable is the field name in upper case."""

    model_config = SettingsConfigDict(frozen=True, env_ignore_empty=True, str_strip_whitespace=True)

    #: Comma-separated namespaces to watch. Empty means all namespaces.
    watch_namespaces: Annotated[tuple[DnsLabel, ...], NoDecode, BeforeValidator(_split_names)] = ()
    #: Whether the operator may access Nodes and PersistentVolumes although `WATCH_NAMESPACES` is set.
    cluster_resources: bool = False
    #: Comma-separated namespaces whose pods may read the metrics of all members and proxies. See also
    #: `spec.network.metricsFrom`.
    metrics_namespaces: Annotated[tuple[DnsLabel, ...], NoDecode, BeforeValidator(_split_names)] = ()
    #: Comma-separated CIDRs in which the operator may connect to the etcd that a hosted API server used before its
    #: ApiServerBinding. Pods in the binding's namespace are always allowed. Anyone who can create an ApiServerBinding
    #: can make the operator connect to these networks.
    etcd_networks: Annotated[tuple[Network, ...], NoDecode, BeforeValidator(_split_names)] = ()
    #: Comma-separated CIDRs of the API servers that the kubeconfig of an ApiServerBinding may point to. Empty means
    #: all. A loopback or link-local address is allowed only by a loopback or link-local CIDR, such as 127.0.0.0/8.
    kubeconfig_networks: Annotated[tuple[Network, ...], NoDecode, BeforeValidator(_split_names)] = ()
    #: Maximum number of concurrent reconciles.
    workers: int = Field(default=32, ge=1, le=1000)
    #: Maximum sustained rate of requests to the API server, per second. Lease renewals and watches are not limited.
    kube_api_qps: float = Field(default=100, ge=1, le=100_000)
    #: Number of requests that may exceed that rate after an idle period.
    kube_api_burst: int = Field(default=200, ge=1, le=100_000)
    #: Time after which a reconcile is canceled and counts as failed.
    reconcile_timeout_seconds: float = Field(default=60, ge=5, le=3600)
    #: Interval at which the operator reconciles every object that it does not already poll, in case it missed an event.
    resync_seconds: float = Field(default=600, ge=10, le=86400)
    #: When clusters restart after an operator upgrade that changes their pods: `Automatic`, or `Manual` to wait for
    #: the approval of each cluster.
    rollout_mode: Literal["Automatic", "Manual"] = "Automatic"
    #: Maximum number of clusters that restart at the same time after an operator upgrade.
    rollout_max_concurrent: int = Field(default=1, ge=1)
    #: Name of the leader election Lease.
    lease_name: DnsName = "external-etcd-operator"
    #: Namespace of the Lease. Defaults to the pod's namespace. Required outside a pod, and with `KUBECONFIG`.
    lease_namespace: DnsLabel = Field(default_factory=lambda: _own_namespace() or "default")
    #: Namespace that the operator runs in. Outside a pod, and with `KUBECONFIG`, it defaults to `LEASE_NAMESPACE`.
    pod_namespace: DnsLabel = Field(default_factory=lambda: _own_namespace() or "default")
    #: Time after which a standby replaces a leader that stopped renewing the Lease.
    lease_duration_seconds: float = Field(default=30, ge=2, le=300)
    #: Name of this replica in the Lease and in Events.
    pod_name: str = Field(default_factory=socket.gethostname)
    #: `json` (one object per line) or `console`. Defaults to `console` on a terminal.
    log_format: Annotated[Literal["json", "console"], _IGNORE_CASE] = "console" if sys.stderr.isatty() else "json"
    #: `debug`, `info`, `warning` or `error`.
    log_level: Annotated[Literal["debug", "info", "warning", "error"], _IGNORE_CASE] = "info"
    #: Port for /healthz, /readyz and /metrics. 0 selects a free port and logs it.
    health_port: int = Field(default=8080, ge=0, le=65535)
    #: Listen address for these endpoints. Empty means all addresses.
    health_address: str = ""
    #: Image for helper pods, which run `etcd_operator.agent`. Empty means the image of the operator's pod.
    agent_image: str = ""
    #: Comma-separated names of pull secrets for helper pods. The Secrets must exist in the namespace of each pod.
    agent_pull_secrets: Annotated[tuple[DnsName, ...], NoDecode, BeforeValidator(_split_names)] = ()
    #: DNS domain of the Kubernetes cluster, such as cluster.local. Discovered automatically by default.
    cluster_domain: DnsName | None = None

    @property
    def may_use_cluster_resources(self) -> bool:
        return self.cluster_resources or not self.watch_namespaces

    @classmethod
    def from_environment(cls) -> "Settings":
        """Read the settings, treating empty variables as unset. Raises `SettingsError`."""
        try:
            settings = cls()
        except ValidationError as error:
            first = error.errors()[0]
            variable = str(first["loc"][0]).upper()
            raise SettingsError(f"{variable} has the invalid value {first['input']!r}. {first['msg']}.") from None
        if _own_namespace():
            return settings
        # With a Lease in another namespace, this process would lead at the same time as the installed operator.
        if "lease_namespace" not in settings.model_fields_set:
            raise SettingsError(
                "The operator is not using a pod's service account, so the namespace of its Lease is unknown. "
                "Set LEASE_NAMESPACE to the namespace in which the operator is installed."
            )
        if "pod_namespace" not in settings.model_fields_set:
            return settings.model_copy(update={"pod_namespace": settings.lease_namespace})
        return settings
