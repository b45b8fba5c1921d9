"""Reads HTTP responses with a limit on their size."""

import aiohttp

from etcd_operator.core.budget import BudgetError, format_size


async def read_body(response: aiohttp.ClientResponse, max_bytes: int) -> bytes:
    """Read the body. If it is longer than `max_bytes`, close the connection and raise `BudgetError`."""
    content = bytearray()
    async for chunk in response.content.iter_any():
        if len(content) + len(chunk) > max_bytes:
            response.close()
            raise BudgetError(f"is larger than {format_size(max_bytes)}")
        content += chunk
    return bytes(content)
