"""Loads the API server address and credentials from the pod's service account or from KUBECONFIG.

Both `Kube` and the watches get their credentials here. A `Connection` belongs to one event loop and sends no requests.
"""

import os
import time
from collections.abc import Mapping

from kubernetes.aio.client.configuration import Configuration
from kubernetes.aio.client.rest import RESTClientObject
from kubernetes.aio.config import ConfigException, load_incluster_config, load_kube_config

from etcd_operator.clients.kube import kubeconfig
from etcd_operator.clients.kube.rest import AddressFilter, RestClient

#: Minimum interval between reloads of rejected credentials.
RELOAD_INTERVAL_SECONDS = 5.0


class CredentialsError(Exception):
    """No usable credentials were found. The message names the location that was tried."""


class Connection:
    """An API server's address and credentials. Credentials are refreshed, as projected tokens rotate about hourly."""

    def __init__(
        self,
        configuration: Configuration,
        *,
        environ: Mapping[str, str] | None,
        origin: str,
        rest: RESTClientObject | None = None,
        untrusted: bool = False,
    ) -> None:
        """`environ` is used to reload the credentials. None disables reloading."""
        self._configuration = configuration
        self._environ = environ
        self._loaded_at = time.monotonic()
        self.rest = rest or RestClient(configuration)
        #: Human-readable source of the credentials.
        self.origin = origin
        #: Whether a user chose the server. If so, the client uses low size limits and does not quote raw responses.
        self.untrusted = untrusted

    @classmethod
    async def open(cls, environ: Mapping[str, str] = os.environ) -> "Connection":
        """Load credentials from KUBECONFIG, the pod's service account or ~/.kube/config, in that order of preference.

        Raises `CredentialsError`.
        """
        configuration, origin = await _load(environ)
        return cls(configuration, environ=environ, origin=origin)

    @classmethod
    def from_kubeconfig(
        cls, text: bytes, *, origin: str, may_connect: AddressFilter = lambda address: True
    ) -> "Connection":
        """Create a connection to another cluster from a self-contained kubeconfig. Raises `KubeconfigError`."""
        configuration, rest = kubeconfig.load_kubeconfig(text, may_connect)
        return cls(configuration, environ=None, origin=origin, rest=rest, untrusted=True)

    @property
    def server(self) -> str:
        """The API server's address without a trailing slash."""
        return str(self._configuration.host).rstrip("/")

    async def headers(self) -> dict[str, str]:
        """Return the authentication headers, which are empty without a token. A token file is reread once a minute."""
        token = await self._configuration.get_api_key_with_prefix("BearerToken", alias="authorization")
        return {"Authorization": token} if token else {}

    async def reload(self) -> bool:
        """Reload rejected credentials, subject to a rate limit. Return whether they were reloaded.

        A failed reload keeps the old credentials, because the file may be partially written.
        """
        if self._environ is None or time.monotonic() - self._loaded_at < RELOAD_INTERVAL_SECONDS:
            return False
        self._loaded_at = time.monotonic()
        try:
            self._configuration, self.origin = await _load(self._environ)
        except CredentialsError:
            return False
        old, self.rest = self.rest, RestClient(self._configuration)
        await old.close()
        return True

    async def close(self) -> None:
        await self.rest.close()


async def _load(environ: Mapping[str, str]) -> tuple[Configuration, str]:
    configuration = Configuration()
    # Hundreds of clusters reconcile at once; a small pool would make them wait for each other.
    configuration.connection_pool_maxsize = 64
    path = environ.get("KUBECONFIG")
    try:
        if not path and environ.get("KUBERNETES_SERVICE_HOST"):
            load_incluster_config(client_configuration=configuration)
            return configuration, "the pod's service account"
        path = path or f"{environ.get('HOME', '')}/.kube/config"
        await load_kube_config(config_file=path, client_configuration=configuration, persist_config=False)
    except (ConfigException, OSError, ValueError, KeyError, TypeError) as error:
        source = f"KUBECONFIG {path}" if path else "the pod's service account"
        raise CredentialsError(f"Cannot load API server credentials from {source}: {error}") from error
    return configuration, path
