"""Reloading the credentials closes the HTTP session while other requests use it."""

import asyncio

import aiohttp
import pytest
from aiohttp import test_utils, web
from kubernetes.aio.client import Configuration

from etcd_operator.clients.kube.rest import RestClient


@pytest.mark.merge
async def test_request_gets_a_connection_error_whenever_the_client_is_closed() -> None:
    async def disconnect(request: web.BaseRequest) -> web.Response:
        if request.transport:
            request.transport.abort()
        return web.Response()

    async with test_utils.RawTestServer(disconnect) as server:
        for iterations in range(1, 15):
            client = RestClient(Configuration())
            client.proxy = None
            request = asyncio.create_task(client.request("DELETE", str(server.make_url("/")), body={}))
            for _ in range(iterations):
                await asyncio.sleep(0)
            await client.close()
            with pytest.raises(aiohttp.ClientConnectionError):
                await request
