"""Builds kubeconfig files and their certificates."""

import base64
from datetime import UTC, datetime, timedelta
from typing import Any

import yaml

from etcd_operator.core.pki.issuing import generate_ca, issue

NOW = datetime.now(UTC)
CA = generate_ca("test", NOW)
LEAF = issue(CA, common_name="admin", now=NOW, lifetime=timedelta(days=1), server=False, client=True)
OTHER = issue(CA, common_name="other", now=NOW, lifetime=timedelta(days=1), server=False, client=True)


def encoded(text: bytes) -> str:
    return base64.b64encode(text).decode()


CLUSTER = {"server": "https://192.0.2.1:6443", "certificate-authority-data": encoded(CA.cert_pem)}
CERTIFICATE = {"client-certificate-data": encoded(LEAF.cert_pem), "client-key-data": encoded(LEAF.key_pem)}


def kubeconfig(cluster: dict[str, Any] = CLUSTER, user: dict[str, Any] = CERTIFICATE, **more: Any) -> bytes:
    config = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [{"name": "k", "cluster": cluster}],
        "users": [{"name": "u", "user": user}],
        **more,
    }
    return yaml.safe_dump(config).encode()
