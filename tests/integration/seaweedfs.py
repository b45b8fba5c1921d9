"""Runs SeaweedFS on loopback, as an S3 server with versioning and Object Lock."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import botocore.session
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from devtools.s3_server import S3_ACCESS_KEY, S3_SECRET_KEY
from integration.etcd_processes import free_ports
from integration.server_process import run_server
from localcluster.build import programs
from localcluster.progress import Progress

_SERVICES = ("master", "volume", "filer", "s3")


@contextmanager
def run_seaweedfs(folder: Path) -> Iterator[str]:
    """Yield the URL of an S3 server without buckets. It also accepts requests that are not signed."""
    credentials = [{"accessKey": S3_ACCESS_KEY, "secretKey": S3_SECRET_KEY}]
    actions = ["Admin", "Read", "Write", "List", "Tagging"]
    identities = [
        {"name": "backups", "credentials": credentials, "actions": actions},
        {"name": "anonymous", "actions": actions},
    ]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    names = [f"{service}.port{suffix}" for service in _SERVICES for suffix in ("", ".grpc")]
    ports = dict(zip(names, free_ports(len(names)), strict=True))
    command = [
        *(str(programs.seaweedfs(Progress())), "server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"),
        *("-master.peers=none", "-master.volumeSizeLimitMB=100", "-master.telemetry=false"),
        *("-volume.max=1000", "-volume.minFreeSpace=0"),
        *("-s3", f"-s3.config={folder / 's3.json'}", "-s3.port.iceberg=0"),
        *(f"-{name}={port}" for name, port in ports.items()),
    ]
    url = f"http://127.0.0.1:{ports['s3.port']}"
    with run_server(command, folder, lambda: _accepts_writes(url)):
        yield url


def s3_client(url: str) -> Any:
    """Return a botocore client with all permissions."""
    return botocore.session.get_session().create_client(
        "s3",
        "us-east-1",
        endpoint_url=url,
        aws_access_key_id=S3_ACCESS_KEY,
        aws_secret_access_key=S3_SECRET_KEY,
        config=Config(retries={"total_max_attempts": 1}),
    )


def _accepts_writes(url: str) -> bool:
    client = s3_client(url)
    try:
        if not client.list_buckets()["Buckets"]:
            client.create_bucket(Bucket="ready")
        client.put_object(Bucket="ready", Key="ready", Body=bytes(1 << 16))
    except (BotoCoreError, ClientError):
        return False
    return True
