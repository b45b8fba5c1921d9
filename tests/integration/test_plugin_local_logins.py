"""`--local` reads each kind of store with the user's own login. The login services are imitated on loopback."""

import asyncio
import hashlib
import json
import sys
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from uuid import uuid4

import certifi
import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from devtools.project import ROOT
from devtools.s3_server import S3_ACCESS_KEY, S3_SECRET_KEY
from etcd_operator.agent.store.backends import open_store
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import local_store_settings
from etcd_operator.core.helper.protocol import PLUGIN_PROTOCOL_FLAG, STORE_VARIABLE
from etcd_operator.core.kube.timestamps import timestamp
from integration import azurite
from integration.etcd_processes import free_ports
from integration.seaweedfs import run_seaweedfs, s3_client
from integration.store_front import Front, Request, Rule, as_gcs, refusal, run_front
from kubectl_etcd.agent_process import LOCAL_AGENT, NO_RESULT_FILE
from kubectl_etcd.local_store import local_environment
from support.certificates import ACCEPTED
from support.stored_backups import save_backup

pytestmark = pytest.mark.slow

AWS_KEYS = {"AWS_ACCESS_KEY_ID": S3_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": S3_SECRET_KEY}
AZURE_KEY = {"AZURE_STORAGE_ACCOUNT_KEY": azurite.ACCOUNT_KEY}
IMPERSONATION_PATH = "/v1/projects/-/serviceAccounts/reader@dummy.iam.gserviceaccount.com:generateAccessToken"


@dataclass(frozen=True)
class Laptop:
    home: Path

    def write(self, name: str, content: str | Mapping[str, Any]) -> Path:
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    async def run(self, *command: str, variables: Mapping[str, str]) -> tuple[int | None, str]:
        """Run a command that cannot leave loopback: no library looks for a metadata server, and the proxy is dead."""
        environment = {
            "HOME": str(self.home),
            "PATH": str(self.home / "bin"),
            "PYTHONPATH": str(ROOT / "operator"),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AZURE_TOKEN_CREDENTIALS": "AzureCliCredential",
            "NO_GCE_CHECK": "true",
            "ALL_PROXY": f"http://127.0.0.1:{free_ports(1)[0]}",
            "NO_PROXY": "127.0.0.1",
            **variables,
        }
        process = await asyncio.create_subprocess_exec(
            *command, cwd=self.home, env=environment, stdin=DEVNULL, stdout=PIPE, stderr=PIPE
        )
        output, errors = await process.communicate()
        return process.returncode, (output + errors).decode()

    async def list_backups(self, variables: Mapping[str, str], *, exit_code: int = 0) -> str:
        """List and download the backups."""
        plugin = (sys.executable, "-c", "from kubectl_etcd.main import main; main()")
        flags = ("--local", "--store=store.yaml", "--verify=Checksum")
        code, output = await self.run(*plugin, "backups", *flags, variables=variables)
        assert code == exit_code, output
        return output


@pytest.fixture
def laptop(tmp_path: Path) -> Laptop:
    ACCEPTED["ordinary CA"].write(tmp_path)
    return Laptop(tmp_path)


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as url:
        yield url


async def save_monday(spec: Mapping[str, Any], credentials: Mapping[str, str]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        for name, value in credentials.items():
            patch.setenv(name, value)
        await save_backup(open_store({STORE_VARIABLE: local_store_settings(Store.model_validate(spec))}), "monday")


@pytest.fixture
async def bucket(seaweedfs: str) -> str:
    name = f"bucket-{uuid4().hex[:8]}"
    s3_client(seaweedfs).create_bucket(Bucket=name)
    await save_monday({"s3": {"bucket": name, "endpoint": seaweedfs}}, AWS_KEYS)
    return name


def requires_token(token: str) -> Rule:
    def rule(request: Request) -> web.Response | None:
        is_valid = request.headers.pop("Authorization", "") == f"Bearer {token}"
        return None if is_valid else refusal(401, "AuthenticationRequired", "Authentication required.")

    return rule


def private_pem(key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()).decode()


def in_an_hour() -> datetime:
    return datetime.now(UTC) + timedelta(hours=1)


# --- S3


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])
async def test_only_the_store_file_names_the_server(laptop: Laptop, seaweedfs: str, bucket: str, variable: str) -> None:
    async with run_front(seaweedfs) as other, run_front(seaweedfs, lambda _: web.Response(status=403)) as proxy:
        laptop.write("store.yaml", {"s3": {"bucket": bucket, "endpoint": seaweedfs}})
        assert "monday" in await laptop.list_backups(AWS_KEYS | {variable: other.url})
        laptop.write("store.yaml", {"s3": {"bucket": bucket, "proxyURL": proxy.url}})
        await laptop.list_backups(AWS_KEYS | {variable: "https://127.0.0.1:1"}, exit_code=1)
    assert other.requests == []
    assert {request.headers["Host"] for request in proxy.requests} == {"s3.us-east-1.amazonaws.com:443"}


async def test_private_ca_is_trusted_where_the_library_ignores_ssl_cert_file(
    laptop: Laptop, seaweedfs: str, bucket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This imitates macOS by hiding the variable from the agent. The file is a full bundle, as in a company."""
    bundle = laptop.write("bundle.crt", Path(certifi.where()).read_text() + (laptop.home / "ca.crt").read_text())  # noqa: ASYNC240
    monkeypatch.setenv("SSL_CERT_FILE", str(bundle))
    for name, value in AWS_KEYS.items():
        monkeypatch.setenv(name, value)
    async with run_front(seaweedfs, certificate=laptop.home) as front:
        environment, _ = local_environment(
            laptop.write("store.yaml", {"s3": {"bucket": bucket, "endpoint": front.url}})
        )
        variables = AWS_KEYS | {STORE_VARIABLE: environment[STORE_VARIABLE]}
        code, output = await laptop.run(*LOCAL_AGENT, "list", PLUGIN_PROTOCOL_FLAG, NO_RESULT_FILE, variables=variables)
        assert code == 0, output
        error = await laptop.list_backups(AWS_KEYS | {"SSL_CERT_FILE": "absent.crt"}, exit_code=1)
    assert "SSL_CERT_FILE names absent.crt" in error


async def test_expired_credentials_of_aws_login_are_renewed(laptop: Laptop, seaweedfs: str, bucket: str) -> None:
    session = "arn:aws:iam::1:user/dummy"
    laptop.write(".aws/config", f"[default]\nlogin_session = {session}\nregion = us-east-1\n")
    keys = {"accessKeyId": S3_ACCESS_KEY, "secretAccessKey": S3_SECRET_KEY, "sessionToken": "renewed"}
    token = {
        "accessToken": keys | {"sessionToken": "expired", "accountId": "1", "expiresAt": "2020-01-01T00:00:00Z"},
        "refreshToken": "dummy",
        "clientId": "arn:aws:signin:::devtools/same-device",
        "dpopKey": private_pem(ec.generate_private_key(ec.SECP256R1())),
    }
    laptop.write(f".aws/login/cache/{hashlib.sha256(session.encode()).hexdigest()}.json", token)
    renewal = {"accessToken": keys, "tokenType": "aws_sigv4", "expiresIn": 900, "refreshToken": "next"}

    def check_session(request: Request) -> web.Response | None:
        del request.headers["Authorization"]  # SeaweedFS has no sessions.
        is_valid = request.headers.pop("x-amz-security-token", "") == "renewed"
        return None if is_valid else refusal(400, "ExpiredToken", "The provided token has expired.")

    async with (
        run_front(seaweedfs, lambda _: web.json_response(renewal)) as signin,
        run_front(seaweedfs, check_session) as front,
    ):
        laptop.write("store.yaml", {"s3": {"bucket": bucket, "endpoint": front.url}})
        assert "monday" in await laptop.list_backups({"AWS_ENDPOINT_URL_SIGNIN": signin.url})


# --- Google Cloud Storage


def google_login(request: Request) -> web.Response:
    """The token endpoints of OAuth and of the Security Token Service, and IAM's impersonation."""
    if request.path != IMPERSONATION_PATH:
        return web.json_response({"access_token": "own", "token_type": "Bearer", "expires_in": 3600})
    if request.headers.get("Authorization") != "Bearer own":
        return web.json_response({"error": {"code": 401, "status": "UNAUTHENTICATED"}}, status=401)
    return web.json_response({"accessToken": "impersonated", "expireTime": timestamp(in_an_hour())})


@pytest.mark.parametrize(
    ("kind", "token"),
    [("key", "own"), ("impersonation", "impersonated"), ("federation", "own"), ("both", "impersonated")],
)
async def test_gcs_is_read_with_application_default_credentials(
    laptop: Laptop, seaweedfs: str, bucket: str, kind: str, token: str
) -> None:
    async with (
        run_front(seaweedfs, google_login, certificate=laptop.home) as login,
        run_front(seaweedfs, requires_token(token), as_gcs, certificate=laptop.home) as front,
    ):
        key = {
            "type": "service_account",
            "client_email": "user@dummy.iam.gserviceaccount.com",
            "private_key": private_pem(rsa.generate_private_key(65537, 2048)),
            "private_key_id": "dummy",
            "token_uri": f"{login.url}/token",
        }
        federation = {
            "type": "external_account",
            "audience": "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/a/providers/b",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "token_url": f"{login.url}/v1/token",
            "credential_source": {"file": str(laptop.write("token", "dummy"))},
        }
        target = {"service_account_impersonation_url": login.url + IMPERSONATION_PATH}
        files: dict[str, Mapping[str, Any]] = {
            "key": key,
            "impersonation": {"type": "impersonated_service_account", "source_credentials": key, **target},
            "federation": federation,
            "both": federation | target,
        }
        laptop.write("store.yaml", {"gcs": {"bucket": bucket, "credentialsRef": {"name": "lost"}}})
        variables = {
            "GOOGLE_APPLICATION_CREDENTIALS": str(laptop.write("google.json", files[kind])),
            "GOOGLE_BASE_URL": front.url,
            "SSL_CERT_FILE": str(laptop.home / "ca.crt"),
        }
        assert "monday" in await laptop.list_backups(variables)


async def test_missing_google_credentials_name_the_login_command(laptop: Laptop) -> None:
    laptop.write("store.yaml", {"gcs": {"bucket": "etcd"}})
    variables = {"GOOGLE_APPLICATION_CREDENTIALS": "absent.json", "GOOGLE_BASE_URL": "https://127.0.0.1:1"}
    assert "gcloud auth application-default login" in await laptop.list_backups(variables, exit_code=1)


async def test_google_login_goes_through_the_proxy_of_the_store(laptop: Laptop, seaweedfs: str) -> None:
    key = {"type": "authorized_user", "client_id": "dummy", "client_secret": "dummy", "refresh_token": "dummy"}
    async with run_front(seaweedfs, lambda _: refusal(403, "Denied", "Denied.")) as proxy:
        laptop.write("store.yaml", {"gcs": {"bucket": "etcd", "proxyURL": proxy.url}})
        await laptop.list_backups(
            {"GOOGLE_APPLICATION_CREDENTIALS": str(laptop.write("google.json", key))}, exit_code=1
        )
    assert [request.method for request in proxy.requests] == ["CONNECT"]


# --- Azure


@pytest.fixture(scope="module")
def azure_endpoint(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with azurite.run_azurite(tmp_path_factory.mktemp("azurite"), is_public=True) as url:
        yield url


@pytest.fixture
async def azure(laptop: Laptop, azure_endpoint: str) -> AsyncIterator[Front]:
    async with run_front(azure_endpoint) as front:
        container = {"account": azurite.ACCOUNT, "container": azurite.CONTAINER, "prefix": f"{uuid4().hex[:8]}/"}
        spec = {"azure": container | {"endpoint": f"{front.url}/{azurite.ACCOUNT}"}}
        await save_monday(spec, AZURE_KEY)
        front.requests.clear()
        laptop.write("store.yaml", spec)
        yield front


async def test_azure_is_read_with_an_account_key(laptop: Laptop, azure: Front) -> None:
    emulator = {"AZURE_STORAGE_USE_EMULATOR": "true", "AZURITE_BLOB_STORAGE_URL": "http://127.0.0.1:1"}
    assert "monday" in await laptop.list_backups(AZURE_KEY | emulator)
    assert all(request.headers["Authorization"].startswith("SharedKey ") for request in azure.requests)


async def test_azure_client_secret_without_a_tenant_is_named(laptop: Laptop, azure: Front) -> None:
    variables = {"AZURE_CLIENT_ID": "dummy", "AZURE_CLIENT_SECRET": "dummy", "AZURE_MSI_ENDPOINT": azure.url}
    assert "AZURE_TENANT_ID" in await laptop.list_backups(variables, exit_code=1)


async def test_azure_is_read_after_az_login(laptop: Laptop, azure: Front) -> None:
    azure.rules.append(requires_token("of-az"))
    variables = {"AZURE_MSI_ENDPOINT": azure.url}  # obstore's own fallback must stay on loopback too.
    assert "az login" in await laptop.list_backups(variables, exit_code=1)
    token = json.dumps({"accessToken": "of-az", "expires_on": int(in_an_hour().timestamp()), "tokenType": "Bearer"})
    laptop.write("bin/az", f"#!/bin/sh\necho '{token}'\n").chmod(0o755)
    assert "monday" in await laptop.list_backups(variables)
