"""Runs Azurite, Microsoft's emulator of Azure Blob Storage, on loopback. It keeps its data in memory."""

import base64
import hmac
import os
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import formatdate
from pathlib import Path

from integration.etcd_processes import free_ports
from integration.server_process import run_server
from localcluster.build import programs
from localcluster.progress import Progress

ACCOUNT, CONTAINER = "backups", "etcd"
ACCOUNT_KEY = base64.b64encode(b"nobody-guesses-this").decode()


@contextmanager
def run_azurite(folder: Path, *, is_public: bool = False) -> Iterator[str]:
    """Yield the Blob service URL of `ACCOUNT`, which has the empty container `CONTAINER`.

    Args:
        is_public: Let anyone list and read the container, so that a front can check tokens in its place.
    """
    (port,) = free_ports(1)
    flags = ["--blobHost=127.0.0.1", f"--blobPort={port}", "--inMemoryPersistence", "--disableTelemetry"]
    command = [*map(str, programs.azurite(Progress())), *flags]
    environment = {**os.environ, "AZURITE_ACCOUNTS": f"{ACCOUNT}:{ACCOUNT_KEY}"}
    with run_server(command, folder, lambda: _is_listening(port), environment):
        endpoint = f"http://127.0.0.1:{port}/{ACCOUNT}"
        _create_container(endpoint, is_public=is_public)
        yield endpoint


def _is_listening(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


def _create_container(endpoint: str, *, is_public: bool) -> None:
    """Send the request by hand, because obstore cannot create containers. See Azure's "Authorize with Shared Key"."""
    headers = {"x-ms-blob-public-access": "container"} if is_public else {}
    headers |= {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    empty_standard_headers = [""] * 11
    signed_lines = [
        "PUT",
        *empty_standard_headers,
        *(f"{name}:{value}" for name, value in headers.items()),
        f"/{ACCOUNT}/{ACCOUNT}/{CONTAINER}",
        "restype:container",
    ]
    signature = hmac.digest(base64.b64decode(ACCOUNT_KEY), "\n".join(signed_lines).encode(), "sha256")
    headers["Authorization"] = f"SharedKey {ACCOUNT}:{base64.b64encode(signature).decode()}"
    request = urllib.request.Request(f"{endpoint}/{CONTAINER}?restype=container", method="PUT", headers=headers)
    urllib.request.urlopen(request, timeout=60).close()
