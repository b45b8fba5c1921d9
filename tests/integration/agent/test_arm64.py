"""The operator runs on arm64 with the wheels that its image pins. qemu-user emulates the processor."""

import hashlib
import os
import subprocess
from pathlib import Path

import pytest

from devtools.project import ROOT
from devtools.s3_server import S3Server
from etcd_operator.core.helper.protocol import NAME_VARIABLE
from integration.agent.backup_harness import BUCKET, BackupHarness, run, status_of
from integration.etcd_processes import local_etcd
from localcluster.build import arm64
from localcluster.progress import Progress

pytestmark = pytest.mark.slow

VARIABLES = {"PYTHONPATH": str(ROOT / "operator")}
IMPORT_EVERY_MODULE = """
import importlib, pkgutil, platform
import etcd_operator
print(platform.machine())
for module in pkgutil.walk_packages(etcd_operator.__path__, "etcd_operator."):
    if not module.name.endswith("__main__"):
        print(importlib.import_module(module.name).__file__)
"""


def test_every_module_is_imported() -> None:
    command = [*arm64.python_command(Progress()), "-c", IMPORT_EVERY_MODULE]
    machine, *imported = subprocess.check_output(command, env=os.environ | VARIABLES, text=True).splitlines()
    package = ROOT / "operator" / "etcd_operator"
    modules = {path for path in package.rglob("*.py") if path.name != "__main__.py"}
    assert machine == "aarch64"
    assert set(map(Path, imported)) == modules - {package / "__init__.py"}


async def test_backup_is_saved_and_fetched(tmp_path: Path) -> None:
    python, snapshot = arm64.python_command(Progress()), tmp_path / "snapshot.db"
    s3 = S3Server(tmp_path / "s3")
    s3.bucket(BUCKET)
    s3.start()
    try:
        async with local_etcd(tmp_path) as etcd:
            await etcd.bootstrap(1)
            harness = BackupHarness(etcd, s3, tmp_path)
            await harness.write_keys(30)
            environ = await harness.environ("arm64") | VARIABLES | {NAME_VARIABLE: "arm64"}
            saved = await run("save", environ, tmp_path / "save.json", python=python)
        fetched = await run("fetch", environ, tmp_path / "fetch.json", str(snapshot), python=python)
    finally:
        s3.stop()

    assert (saved.done["keys"], saved.done["verified"]) == (30, "Checksum")
    assert fetched.done["snapshot_sha256"] == hashlib.sha256(snapshot.read_bytes()).hexdigest()
    assert status_of(snapshot)["revision"] == 31
