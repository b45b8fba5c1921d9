"""The HTTP clients for API servers. They follow no redirects."""

import errno
import socket
from collections.abc import Callable, Mapping
from json import dumps
from typing import Any

import aiohttp
from kubernetes.aio.client.rest import RESTClientObject, RESTResponse

from etcd_operator.clients.tls import accept_cas_like_go

#: Returns whether the operator may connect to an IP address.
AddressFilter = Callable[[str], bool]


class RestClient(RESTClientObject):  # type: ignore[misc]
    """HTTP client for the API server of the cluster in which the operator runs."""

    pool_manager: aiohttp.ClientSession | None

    def __init__(self, configuration: Any) -> None:
        super().__init__(configuration)
        accept_cas_like_go(self.ssl_context)

    async def request(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str] | None = None,
        body: Any = None,
        post_params: None = None,
        _request_timeout: aiohttp.ClientTimeout | None = None,
    ) -> RESTResponse:
        """Send a request, encoding `body` as JSON."""
        if self.pool_manager is None:
            self.pool_manager = self._create_pool_manager()
        session = self.pool_manager
        try:
            response = await session.request(
                method,
                url,
                headers=headers,
                data=None if body is None else dumps(body),
                timeout=_request_timeout,
                allow_redirects=False,
                server_hostname=self.configuration.tls_server_name or None,
                proxy=self.proxy or None,
                proxy_headers=self.proxy_headers,
            )
        except AssertionError as error:
            # Reloading the credentials closes the session. aiohttp fails an assertion if it was about to connect.
            if session.closed:
                raise aiohttp.ClientConnectionError("the session was closed") from error
            raise
        return RESTResponse(response)


class UntrustedServerClient(RestClient):
    """HTTP client for a server that a user chose, without proxies, compression or cookies."""

    def __init__(self, configuration: Any, may_connect: AddressFilter) -> None:
        self._may_connect = may_connect
        super().__init__(configuration)
        self.proxy = None  # The configuration takes its default from the environment.

    def _create_connector(self) -> aiohttp.TCPConnector:
        return aiohttp.TCPConnector(limit=self.maxsize, ssl=self.ssl_context, socket_factory=self._create_socket)

    def _create_socket(self, destination: aiohttp.AddrInfoType) -> socket.socket:
        """Check the resolved address of every connection, because a name can resolve differently each time."""
        family, kind, protocol, _, address = destination
        if not self._may_connect(str(address[0])):
            raise OSError(errno.EACCES, f"the address {address[0]} is not allowed")
        return socket.socket(family, kind, protocol)

    def _create_pool_manager(self) -> aiohttp.ClientSession:
        return aiohttp.ClientSession(
            connector=self._create_connector(),
            trust_env=False,
            headers={"Accept-Encoding": "identity"},
            auto_decompress=False,  # Prevents decompression bombs.
            cookie_jar=aiohttp.DummyCookieJar(),
        )
