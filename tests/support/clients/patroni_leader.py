"""Runs `patroni_node` in a subprocess, because Patroni patches urllib3 and is not a development dependency."""

import os
import select
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from localcluster.build import programs
from localcluster.progress import Progress

#: Covers Patroni's start on a busy machine, and one cycle in which it retries every request.
TIMEOUT_SECONDS = 40


@contextmanager
def hold_leader_key(
    folder: Path, secret: Mapping[str, bytes], settings: Mapping[str, str], *, prefix: Sequence[str] = ()
) -> Iterator[None]:
    """Acquire a leader key before the block, and assert that Patroni holds it with the same lease throughout.

    Args:
        folder: A new directory for the certificate files. Its name is the name of the Patroni cluster.
        secret: The data of a client Secret.
        settings: Patroni's `etcd3` settings, such as `url` or `username`.
        prefix: A command that runs Patroni in another network namespace.
    """
    folder.mkdir()
    for setting, key in (("cacert", "ca.crt"), ("cert", "tls.crt"), ("key", "tls.key")):
        if key in secret:
            (folder / key).write_bytes(secret[key])
            settings = {**settings, setting: str(folder / key)}
    environment = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(programs.patroni(Progress())),
        "PATRONI_SCOPE": folder.name,
        "PATRONI_NAME": "postgres-0",
        **{f"PATRONI_ETCD3_{setting.upper()}": value for setting, value in settings.items()},
    }
    command = [*prefix, sys.executable, "-P", str(Path(__file__).with_name("patroni_node.py"))]
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as node:
        try:
            assert node.stdout is not None
            assert select.select([node.stdout], [], [], TIMEOUT_SECONDS)[0], "Patroni did not connect"
            first_cycle = node.stdout.readline().decode().strip()
            assert first_cycle.startswith("leader "), first_cycle or "Patroni exited"
            yield
            output, _ = node.communicate(timeout=TIMEOUT_SECONDS)
        finally:
            node.kill()
    cycles = output.decode().splitlines()
    print(f"Patroni cluster {folder.name}: {len(cycles)} cycles")
    assert node.returncode == 0
    assert set(cycles) == {first_cycle}
