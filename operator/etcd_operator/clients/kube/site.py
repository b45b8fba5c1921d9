"""Identifies the *site*: the Kubernetes cluster that the operator is installed in.

The usual identifier is the UID of the kube-system namespace, which an operator with namespaced RBAC cannot read. It
uses the UID of the ConfigMap kube-root-ca.crt in its own namespace instead. The operator's namespace can be recreated,
so a backup also records the UID from the EtcdCluster's namespace. If both UIDs have changed, the site looks like a
different one, and a disaster recovery may ask the user to choose a timeline.
"""

from contextlib import suppress

import structlog

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.clients.kube.resources import CONFIGMAPS
from etcd_operator.core.kube.compare import digest

log = structlog.get_logger(__name__)

ROOT_CA_CONFIG_MAP = "kube-root-ca.crt"


class Site:
    """Reads the site IDs. The ID of the operator's namespace is cached: it cannot change while the operator runs."""

    def __init__(self, kube: Kube, namespace: str) -> None:
        self._kube = kube
        self._namespace = namespace
        self._id = ""
        self._has_warned = False

    async def ids_for(self, namespace: str) -> str:
        """Return the site IDs of the operator's namespace and of `namespace`, joined by a dot. Raises `KubeError`.

        Each ID is hexadecimal. It is omitted if its ConfigMap is missing or forbidden, which must not prevent a backup.
        """
        self._id = self._id or await self._read(self._namespace)
        if not self._id and not self._has_warned:
            self._has_warned = True
            hint = f"Let the operator get ConfigMap {self._namespace}/{ROOT_CA_CONFIG_MAP}, to identify this cluster."
            log.warning("backup.site_unknown", hint=hint)
        return ".".join(filter(None, (self._id, await self._read(namespace))))

    async def _read(self, namespace: str) -> str:
        with suppress(Forbidden):
            if raw := await self._kube.get(CONFIGMAPS, namespace, ROOT_CA_CONFIG_MAP):
                return digest({"uid": raw["metadata"]["uid"]})
        return ""
