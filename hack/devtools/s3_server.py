"""An S3 server with TLS for backup tests and benchmarks. Objects are plain files, so a test can corrupt them."""

import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcd_operator.core.etcd.model import bracket_ipv6
from etcd_operator.core.pki.issuing import KeyPair, generate_ca, issue
from localcluster.build.artifacts import ensure_s3_server
from localcluster.progress import Progress

#: The default bucket for tests.
BUCKET = "etcd"
S3_ACCESS_KEY, S3_SECRET_KEY = "backups", "nobody-guesses-this"


@dataclass(slots=True)
class S3Server:
    """An S3 server process on a local address. Buckets are directories under `data`."""

    folder: Path
    address: str = "127.0.0.1"
    port: int = 0
    secret_key: str = S3_SECRET_KEY
    ca: KeyPair = field(default_factory=lambda: generate_ca("s3 tests", datetime.now(UTC)))
    _process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"https://{bracket_ipv6(self.address)}:{self.port}"

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @property
    def keys(self) -> dict[str, str]:
        """The credentials, as the data of a Secret."""
        return {"AWS_ACCESS_KEY_ID": S3_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": self.secret_key}

    def bucket(self, name: str) -> Path:
        """Create the bucket if necessary, and return its directory."""
        folder = self.data / name
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def start(self) -> None:
        """Start the server and wait until it listens. A restart uses the same port."""
        self.data.mkdir(parents=True, exist_ok=True)
        if not self.port:
            family = socket.AF_INET6 if ":" in self.address else socket.AF_INET
            with socket.create_server((self.address, 0), family=family) as free:
                self.port = free.getsockname()[1]
            self._write_certificate()
        command = [
            str(ensure_s3_server(Progress())),
            *("--port", f"{bracket_ipv6(self.address)}:{self.port}"),
            *("--access", S3_ACCESS_KEY, "--secret", self.secret_key),
            *("--cert", str(self.folder / "tls.crt"), "--key", str(self.folder / "tls.key")),
            *("--quiet", "posix", str(self.data)),
        ]
        with (self.folder / "log").open("ab") as log:
            self._process = subprocess.Popen(command, stdout=log, stderr=log)
        deadline = time.monotonic() + 20
        while not self._is_listening():
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise AssertionError((self.folder / "log").read_text())
            time.sleep(0.05)

    def stop(self) -> None:
        """Stop the server and keep its data."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    @contextmanager
    def suspend(self) -> Iterator[None]:
        """Suspend the server within the context. Connections succeed but get no response."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def _is_listening(self) -> bool:
        try:
            with socket.create_connection((self.address, self.port), timeout=1):
                return True
        except OSError:
            return False

    def _write_certificate(self) -> None:
        leaf = issue(
            self.ca,
            common_name="s3",
            ip_addresses=[self.address],
            now=datetime.now(UTC),
            lifetime=timedelta(days=1),
            server=True,
            client=False,
        )
        (self.folder / "tls.crt").write_bytes(leaf.cert_pem)
        (self.folder / "tls.key").write_bytes(leaf.key_pem)
