"""Interprets the host of an etcd URL as a pod in the binding's namespace would, and finds the pod behind a Service."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from etcd_operator.core.etcd.model import bracket_ipv6
from etcd_operator.core.kube.views import KubeObject, Pod

_DNS_LABEL = re.compile("[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class ServiceName:
    """A Service, or one pod of a headless Service if `hostname` is set."""

    namespace: str
    service: str
    hostname: str = ""


def service_names(host: str, namespace: str, domain: str) -> list[ServiceName]:
    """Return what a DNS name can mean to a pod in `namespace`, in the order of the pod's search list.

    Source: Kubernetes, "DNS for Services and Pods".
    """
    suffix = next(filter(host.endswith, (".svc", f".svc.{domain}", f".svc.{domain}.")), None)
    candidates = [host.removesuffix(suffix)] if suffix else [f"{host}.{namespace}", host]
    return [
        ServiceName(*reversed(labels))
        for labels in (candidate.split(".") for candidate in candidates)
        if len(labels) in (2, 3) and all(map(_DNS_LABEL.fullmatch, labels))
    ]


def has_own_address(pod: Pod) -> bool:
    """Whether connections to the pod's IP reach only this pod. The IP of a finished pod may have been reassigned."""
    return bool(pod.ip) and pod.phase == "Running" and not pod.is_terminating and not pod.spec.get("hostNetwork")


def backend_address(service: KubeObject, pods: Iterable[Pod], hostname: str, port: int) -> str | None:
    """Return the `ip:port` of a pod that serves this port of the Service, or None. `pods` match its selector."""
    for pod in pods:
        is_named = not hostname or (pod.spec.get("hostname"), pod.spec.get("subdomain")) == (hostname, service.name)
        is_published = pod.is_ready or service.spec.get("publishNotReadyAddresses")
        if has_own_address(pod) and is_named and is_published and (target := _target_port(service, pod, port)):
            return f"{bracket_ipv6(pod.ip)}:{target}"
    return None


def _target_port(service: KubeObject, pod: Pod, port: int) -> int | None:
    if service.spec.get("clusterIP") == "None":
        return port
    entries = (entry for entry in service.spec.get("ports") or () if entry["port"] == port)
    target = next((entry.get("targetPort", port) for entry in entries), None)
    if not isinstance(target, str):
        return target
    ports = (entry for container in pod.spec["containers"] for entry in container.get("ports") or ())
    return next((entry["containerPort"] for entry in ports if entry.get("name") == target), None)
