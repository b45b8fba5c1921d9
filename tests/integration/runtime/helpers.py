"""The toy operator's RBAC rules, and a faulty proxy in front of its API server."""

from collections.abc import AsyncIterator

import pytest

from integration.api_server import ApiServer
from integration.faulty_proxy import FaultyProxy

OPERATOR_RULES = [
    {"apiGroups": ["externaletcd.io"], "resources": ["etcdclusters"], "verbs": ["get", "list", "watch"]},
    {"apiGroups": ["apps"], "resources": ["statefulsets", "deployments"], "verbs": ["list", "watch"]},
    {"apiGroups": ["batch"], "resources": ["jobs"], "verbs": ["list", "watch"]},
    {
        "apiGroups": [""],
        "resources": ["pods", "persistentvolumeclaims", "services", "secrets"],
        "verbs": ["list", "watch"],
    },
    {"apiGroups": ["policy"], "resources": ["poddisruptionbudgets"], "verbs": ["list", "watch"]},
    {"apiGroups": ["networking.k8s.io"], "resources": ["networkpolicies"], "verbs": ["list", "watch"]},
    {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "list", "watch", "create", "patch"]},
    {"apiGroups": [""], "resources": ["events"], "verbs": ["create"]},
    {"apiGroups": [""], "resources": ["persistentvolumes"], "verbs": ["list"]},
    {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "create", "update"]},
]


@pytest.fixture
async def proxy(api_server: ApiServer) -> AsyncIterator[FaultyProxy]:
    async with FaultyProxy(api_server.url, api_server.tls()) as faulty:
        yield faulty
