"""Follows the guide for password clients with three real members, and python-etcd3, which logs in only once."""

import signal
import subprocess
from pathlib import Path

import aiohttp
import pytest
import yaml

from devtools.project import ROOT
from etcd_operator.controllers.cluster.operations.recovery.recovery_pod import recovery_pod
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.config_map import etcd_options
from etcd_operator.controllers.cluster.resources.records import Recovery
from etcd_operator.controllers.cluster.resources.stateful_set import render_pod_template
from etcd_operator.core.etcd.options import check_extra
from etcd_operator.core.kube.names import Manifest
from integration.clients.test_etcd_handshake import context
from integration.clients.test_gateway import HTTP_PORT_INDEX, client_secret, identity
from integration.etcd_processes import VERSIONS, LocalEtcd, local_etcd
from support.builders import make_applied
from support.clients.libraries import library_client, write_secret
from support.docs import code_blocks, kubectl_commands

GUIDE = (ROOT / "docs/content/how-to/connect-password-client.md").read_text()
PASSWORD = "secret"


def documented_cluster() -> AppliedCluster:
    spec: Manifest = {}
    for block in code_blocks(GUIDE, "yaml"):
        spec |= yaml.safe_load(block)["spec"]
    return make_applied(**spec)


def mount_signing_key(pod_spec: Manifest, root: Path) -> str:
    """Create the guide's Secret, and mount it below `root` as the pod says. Return the mount path."""
    (openssl,) = (line for block in code_blocks(GUIDE, "sh") for line in block.splitlines() if "openssl" in line)
    ((_, _, secret_name, source),) = kubectl_commands(GUIDE, "create")
    (volume,) = (item for item in pod_spec["volumes"] if item.get("secret", {}).get("secretName") == secret_name)
    (etcd,) = (container for container in pod_spec["containers"] if container["name"] == "etcd")
    (path,) = (mount["mountPath"] for mount in etcd["volumeMounts"] if mount["name"] == volume["name"])
    folder = root / path.lstrip("/")
    folder.mkdir(parents=True)
    subprocess.run(openssl, shell=True, cwd=folder, check=True)
    assert (folder / source.removeprefix("--from-file=")).exists()
    return str(path)


async def restart_each_member(etcd: LocalEtcd) -> None:
    for member in etcd.members.values():
        await member.stop(signal.SIGTERM)
        await member.start()
        await etcd.wait_until_healthy()


async def post(etcd: LocalEtcd, member: str, path: str, body: Manifest, token: str = "") -> Manifest:
    url = f"https://127.0.0.1:{etcd.members[member].ports[HTTP_PORT_INDEX]}/v3/{path}"
    tls = context(identity(etcd, common_name=""), etcd)
    headers = {"Authorization": token} if token else {}
    async with aiohttp.ClientSession() as session, session.post(url, json=body, headers=headers, ssl=tls) as response:
        return dict(await response.json())


async def members_that_accept(etcd: LocalEtcd, token: str) -> list[str]:
    key = {"key": "L2FwcC8="}  # /app/
    return [name for name in etcd.members if "header" in await post(etcd, name, "kv/range", key, token)]


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
async def test_logins_survive_restarts_only_with_the_documented_settings(tmp_path: Path, version: str) -> None:
    applied = documented_cluster()
    assert [client.omit_common_name for client in applied.spec.clients] == [True]
    assert check_extra(version, applied.spec.options.extra) == []
    mount_path = mount_signing_key(render_pod_template(applied)["spec"], tmp_path)
    login = {"name": "app", "password": PASSWORD}

    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(3, options=etcd_options(make_applied().spec))
        for _, _, _, *arguments in (words for words in kubectl_commands(GUIDE, "etcd") if words[0] == "ctl"):
            await etcd.etcdctl(*(argument.replace("$PASSWORD", PASSWORD) for argument in arguments))
        await etcd.enable_auth()
        simple_token = (await post(etcd, "m0", "auth/authenticate", login))["token"]
        assert await members_that_accept(etcd, simple_token) == list(etcd.members)
        await restart_each_member(etcd)
        assert await members_that_accept(etcd, simple_token) == []

        for member in etcd.members.values():
            member.write(etcd.tls, initial_cluster=etcd.urls(), state="new", options=etcd_options(applied.spec))
            file = member.folder / "etcd.yaml"
            file.write_text(file.read_text().replace(f"={mount_path}/", f"={tmp_path}{mount_path}/"))
        await restart_each_member(etcd)
        token = (await post(etcd, "m0", "auth/authenticate", login))["token"]
        tls = write_secret(tmp_path / "secret", client_secret(etcd, common_name=""))
        port = etcd.members["m1"].ports[0]
        async with library_client("python-etcd3", port=port, tls=tls, user="app", password=PASSWORD) as client:
            assert await client.send("put") == "ok"
            await restart_each_member(etcd)
            assert await members_that_accept(etcd, token) == list(etcd.members)
            await client.send_until_ok("put")

        # The guide warns about this.
        await etcd.etcdctl("user", "add", "other", "--no-password")
        assert await members_that_accept(etcd, token) == []


def test_quorum_recovery_has_the_signing_key(tmp_path: Path) -> None:
    """Its etcd has the members' options, and would exit without the key."""
    recovery = Recovery(quorum_lost_at="", member="a-0", phase="ForcingNewCluster", revision=0)
    assert mount_signing_key(recovery_pod(documented_cluster(), recovery, "operator:1")["spec"], tmp_path)
