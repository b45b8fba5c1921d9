"""Identifies the *site*, which is the Kubernetes cluster that the operator is installed in.

The usual identity is the UID of the namespace kube-system, but an operator with namespaced roles cannot read that.
Kubernetes creates one ConfigMap in every namespace, so the UID of the one in the operator's namespace serves instead.
That namespace can be created again, so a backup also names the one in its own namespace. If both have changed, the site
looks like another one, and a rebuild can ask which data is wanted.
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
    """Reads the site's IDs. That of the operator's namespace is cached, because it outlives the process."""

    def __init__(self, kube: Kube, namespace: str) -> None:
        self._kube = kube
        self._namespace = namespace
        self._id = ""
        self._has_warned = False

    async def ids_for(self, namespace: str) -> str:
        """Return the IDs of the operator's namespace and of this one, with a dot between them. Raises `KubeError`.

        Each ID has hexadecimal digits. It is omitted if its ConfigMap is missing or forbidden, because that must not
        prevent a backup.
        """
        self._id = self._id or await self._read(self._namespace)
        if not self._id and not self._has_warned:
            self._has_warned = True
            hint = (
                f"Let the operator get ConfigMap {self._namespace}/{ROOT_CA_CONFIG_MAP}, to tell rebuilds from drills."
            )
            log.warning("backup.site_unknown", hint=hint)
        return ".".join(filter(None, (self._id, await self._read(namespace))))

    async def _read(self, namespace: str) -> str:
        with suppress(Forbidden):
            if raw := await self._kube.get(CONFIGMAPS, namespace, ROOT_CA_CONFIG_MAP):
                return digest({"uid": raw["metadata"]["uid"]})
        return ""
