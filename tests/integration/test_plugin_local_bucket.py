"""The plugin in a fresh virtual environment reads an encrypted S3 bucket, without Kubernetes or kubectl."""

import asyncio
import json
import os
import random
import shlex
import shutil
import signal
import subprocess
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

import pytest
from aiohttp import web

from devtools.project import ROOT
from devtools.s3_server import S3_ACCESS_KEY, S3_SECRET_KEY
from etcd_operator.agent.store.backends import open_store
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import local_store_settings
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.helper.protocol import STORE_VARIABLE
from etcd_operator.core.store.metadata import BackupManifest
from integration.continuous import SCHEDULE, Contents, Lab, continuous_lab
from integration.etcd_processes import NEWEST_ETCD_VERSION, etcd_program, free_ports, until
from integration.seaweedfs import run_seaweedfs, s3_client
from integration.store_front import Front, Request, refusal, run_front
from support.certificates import ACCEPTED
from support.encryption import KEY_FILE, RECIPIENT

pytestmark = pytest.mark.slow

CREDENTIALS = {"AWS_ACCESS_KEY_ID": S3_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": S3_SECRET_KEY}
PROFILE = f"[backups]\naws_access_key_id = {S3_ACCESS_KEY}\naws_secret_access_key = {S3_SECRET_KEY}\n"
LOCAL = ("--local", "--store=../store.yaml")
IDENTITY = "--identity-file=../key.txt"
TIMEOUT_SECONDS = 60


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as url:
        yield url


@pytest.fixture(scope="module")
def installed_plugin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Install a copy of the sources, because pip builds in the source directory."""
    sources, venv = tmp_path_factory.mktemp("sources"), tmp_path_factory.mktemp("venv")
    shutil.copytree(ROOT / "operator", sources / "operator", ignore=shutil.ignore_patterns("__pycache__", "*.egg-info"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, sources)
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    subprocess.run([sys.executable, "-m", "venv", venv], env=environment, check=True)
    install = ["install", "--quiet", "--no-compile", f"--constraint={ROOT / 'constraints.txt'}", f"{sources}[cli]"]
    subprocess.run([str(venv / "bin/pip"), *install], env=environment, check=True)
    shutil.rmtree(sources)
    yield venv / "bin/kubectl-etcd"
    shutil.rmtree(venv)


@dataclass(frozen=True)
class Source:
    """An etcd whose revisions from the first base backup to `last_revision` are in the bucket."""

    lab: Lab
    bucket: str
    bases: list[BackupManifest]
    last_revision: int


@pytest.fixture
async def source(seaweedfs: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Source]:
    bucket = f"bucket-{uuid4().hex[:8]}"
    s3_client(seaweedfs).create_bucket(Bucket=bucket)
    for name, value in CREDENTIALS.items():
        monkeypatch.setenv(name, value)
    spec = Store.model_validate({"s3": {"bucket": bucket, "prefix": "etcd/", "endpoint": seaweedfs}})
    store = open_store({STORE_VARIABLE: local_store_settings(spec)})
    writes = random.Random(1)
    bases = []
    async with continuous_lab(tmp_path, monkeypatch, NEWEST_ETCD_VERSION) as lab:
        async with lab.recording((RECIPIENT,), connect=lambda: store):
            await lab.write_randomly(writes, 10)
            for _ in range(2):
                bases.append(await lab.back_up(store=store, recipients=(RECIPIENT,)))
                for _ in range(3):
                    await lab.write_randomly(writes, 30)
                    last_revision = await lab.wait_until_stored(store=store)
        yield Source(lab, bucket, bases, last_revision)


@dataclass
class Laptop:
    """A user's computer with only the plugin and etcdutl. Commands run in the directory `work` of the `home`."""

    home: Path
    plugin: Path
    variables: dict[str, str]

    def write_store(self, bucket: str, endpoint: str) -> None:
        """Write spec.store as it was in Kubernetes, with Secrets that no longer exist."""
        secrets = {"credentialsRef": {"name": "lost"}, "caRef": {"name": "lost"}}
        store = {"s3": {"bucket": bucket, "prefix": "etcd/", "endpoint": endpoint, **secrets}}
        (self.home / "store.yaml").write_text(json.dumps(store))

    def use_profile(self) -> None:
        (self.home / ".aws").mkdir()
        (self.home / ".aws/credentials").write_text(PROFILE)
        self.variables = {"AWS_PROFILE": "backups"}

    def list_created_files(self) -> list[Path]:
        return [*(self.home / "work").iterdir(), *(self.home / "tmp").iterdir()]

    async def start(self, *command: str | Path) -> Process:
        """Start a command in a new process group."""
        environment = {
            "HOME": str(self.home),
            "PATH": str(self.home / "bin"),
            "TMPDIR": str(self.home / "tmp"),
            "AWS_EC2_METADATA_DISABLED": "true",
            **self.variables,
        }
        return await asyncio.create_subprocess_exec(
            *command, cwd=self.home / "work", env=environment, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, process_group=0
        )

    async def run(self, *command: str | Path, exit_code: int = 0) -> str:
        """Return the standard output, or the standard error of an expected failure."""
        process = await self.start(*command)
        output, errors = await process.communicate()
        assert process.returncode == exit_code, errors.decode()
        return (errors if exit_code else output).decode()


@pytest.fixture
async def front(seaweedfs: str) -> AsyncIterator[Front]:
    async with run_front(seaweedfs) as running:
        yield running


@pytest.fixture
def laptop(installed_plugin: Path, source: Source, front: Front, tmp_path: Path) -> Laptop:
    home = tmp_path / "home"
    for name in ("bin", "tmp", "work"):
        (home / name).mkdir(parents=True)
    (home / "bin/etcdutl").symlink_to(etcd_program(NEWEST_ETCD_VERSION, "etcdutl"))
    (home / "key.txt").write_text(KEY_FILE)
    laptop = Laptop(home, installed_plugin, CREDENTIALS)
    laptop.write_store(source.bucket, front.url)
    return laptop


@pytest.fixture
def default_sigint() -> Iterator[None]:
    """A shell starts a background job with SIGINT ignored, and the plugin would inherit that."""
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, previous)


async def serve_contents(lab: Lab, data_folder: Path) -> Contents:
    """Start an etcd on the data directory, and return its keys."""
    client_url, peer_url = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    process = await asyncio.create_subprocess_exec(
        etcd_program(NEWEST_ETCD_VERSION),
        f"--data-dir={data_folder}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        f"--listen-peer-urls={peer_url}",
        "--log-level=warn",
    )
    try:
        return await lab.contents(endpoint=Endpoint(address=client_url.removeprefix("http://"), tls=None))
    finally:
        process.kill()
        await process.wait()


def has_processes(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return False
    return True


async def test_restored_snapshots_of_random_revisions_equal_the_source(
    laptop: Laptop, source: Source, front: Front
) -> None:
    revisions = random.Random(2).sample(range(source.bases[0].revision, source.last_revision + 1), 20)
    for number, revision in enumerate(revisions):
        if number == 10:
            laptop.use_profile()
        output = await laptop.run(laptop.plugin, "snapshot", "my backup.db", f"--at={revision}", *LOCAL, IDENTITY)
        (printed,) = (line for line in output.splitlines() if line.lstrip().startswith("etcdutl "))
        await laptop.run("/bin/sh", "-c", printed)

        words = shlex.split(printed)
        data_folder = laptop.home / "work" / words[words.index("--data-dir") + 1]
        restored_revision, keys = await serve_contents(source.lab, data_folder)
        assert (revision, keys) == await source.lab.contents(revision)
        assert restored_revision > source.last_revision

        shutil.rmtree(data_folder)
        (laptop.home / "work/my backup.db").unlink()
        assert laptop.list_created_files() == []
    # SeaweedFS would also accept unsigned requests.
    assert all(f"Credential={S3_ACCESS_KEY}/" in request.headers["Authorization"] for request in front.requests)
    assert {request.method for request in front.requests} <= {"GET", "HEAD"}
    data = [request.path for request in front.requests if ".zst" in request.path]
    assert {Path(path).suffix for path in data} == {".age"}


async def test_backups_are_listed_without_the_private_key(laptop: Laptop, source: Source) -> None:
    table = await laptop.run(laptop.plugin, "backups", *LOCAL, "--verify=Checksum")
    assert all(base.name in table for base in source.bases)
    listing = json.loads(await laptop.run(laptop.plugin, "backups", *LOCAL, "-ojson"))
    assert len(listing["items"]) == len(source.bases)
    assert len(listing["recoveryWindows"][SCHEDULE]) == 1
    laptop.variables = {}
    assert "No AWS credentials were found" in await laptop.run(laptop.plugin, "backups", *LOCAL, exit_code=1)


async def test_private_ca_is_trusted_through_ssl_cert_file(laptop: Laptop, source: Source, seaweedfs: str) -> None:
    ACCEPTED["ordinary CA"].write(laptop.home)
    async with run_front(seaweedfs, certificate=laptop.home) as front:
        laptop.write_store(source.bucket, front.url)
        laptop.variables = CREDENTIALS | {"SSL_CERT_FILE": str(laptop.home / "ca.crt")}
        await laptop.run(laptop.plugin, "snapshot", "a.db", f"--at={source.last_revision}", *LOCAL, IDENTITY)
        laptop.variables = CREDENTIALS | {"AWS_CA_BUNDLE": str(laptop.home / "ca.crt")}
        assert "SSL_CERT_FILE" in await laptop.run(laptop.plugin, "backups", *LOCAL, exit_code=1)


@pytest.mark.usefixtures("default_sigint")
@pytest.mark.parametrize(
    ("arguments", "is_from_terminal"),
    [(("snapshot", "a.db"), True), (("snapshot", "a.db"), False), (("history", "--prefix=1"), True)],
)
async def test_interrupted_scan_leaves_no_process_or_file(
    laptop: Laptop, source: Source, front: Front, arguments: tuple[str, ...], is_from_terminal: bool
) -> None:
    is_scanning = asyncio.Event()

    def stall_segments_after_base(request: Request) -> web.Response | None:
        if ".segments/" not in request.path or not any(".db.zst" in earlier.path for earlier in front.requests):
            return None
        is_scanning.set()
        return refusal(503, "SlowDown", "Reduce your request rate.")

    front.rules.append(stall_segments_after_base)
    process = await laptop.start(laptop.plugin, *arguments, f"--at={source.last_revision}", *LOCAL, IDENTITY)
    try:
        await asyncio.wait_for(is_scanning.wait(), TIMEOUT_SECONDS)
        assert laptop.list_created_files()  # The snapshot in this directory has no name.
        # A terminal signals the whole process group, which includes the agent.
        os.kill(-process.pid if is_from_terminal else process.pid, signal.SIGINT)
        _, errors = await asyncio.wait_for(process.communicate(), TIMEOUT_SECONDS)
        await until(lambda: not has_processes(process.pid), within=5)
    finally:
        if has_processes(process.pid):
            os.killpg(process.pid, signal.SIGKILL)
    assert (process.returncode, errors.strip()) == (128 + signal.SIGINT, b"")
    assert laptop.list_created_files() == []
