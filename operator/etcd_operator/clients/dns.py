"""Resolves a name that a tenant chose, so that its addresses can be checked before the operator connects."""

import asyncio
import socket

DNS_TIMEOUT_SECONDS = 3.0


async def look_up_addresses(host: str) -> list[str]:
    """Return the IP addresses of a DNS name. The result is empty if the lookup fails."""
    try:
        async with asyncio.timeout(DNS_TIMEOUT_SECONDS):
            results = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, ValueError):
        return []
    return [str(address[0]) for *_, address in results]
