"""Kubernetes API client. It contains no etcd logic and does not depend on Kopf."""

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.connection import Connection, CredentialsError
from etcd_operator.clients.kube.errors import (
    Conflict,
    Fenced,
    Forbidden,
    Gone,
    Invalid,
    KubeError,
    NotFound,
    Unauthorized,
    Unavailable,
)
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.core.kube.names import Manifest

__all__ = [
    "Conflict",
    "Connection",
    "CredentialsError",
    "EventRecorder",
    "Fenced",
    "Forbidden",
    "Gone",
    "Invalid",
    "Kube",
    "KubeError",
    "Manifest",
    "NotFound",
    "Resource",
    "Unauthorized",
    "Unavailable",
]
