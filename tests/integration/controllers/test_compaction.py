"""etcd's periodic compaction works alone, and beside the compactor of a kube-apiserver."""

import asyncio
import json
import urllib.error
import urllib.request
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.config_map import etcd_options
from etcd_operator.core.etcd.config import Options
from integration.api_server import ApiServer
from integration.etcd_processes import VERSIONS, LocalEtcd, issue_test_certificate, local_etcd
from integration.support import until
from localcluster import versions

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
COMPACTED_BY_ETCD = "completed auto periodic compaction"
#: How often a watch cache looks for a compaction (compactorPollPeriod in k8s.io/apiserver/pkg/storage/cacher).
CACHE_COMPACTION_SECONDS = 15


def options_with_retention(retention: str) -> Options:
    spec = EtcdClusterSpec.model_validate({"options": {"autoCompaction": {"retention": retention}}})
    return replace(etcd_options(spec), heartbeat_ms=50, election_ms=500)


async def compacted_revision(etcd: LocalEtcd) -> int:
    return (await etcd.client.hash_kv(etcd.endpoint("m0"))).compact_revision


def api_server_flags(etcd: LocalEtcd, folder: Path, *, compaction_interval: str) -> dict[str, str]:
    """Write the client certificate to a new directory."""
    folder.mkdir()
    leaf = issue_test_certificate(etcd.client_ca, "root", server=False)
    flags = {"etcd-servers": etcd.members["m0"].client_url, "etcd-compaction-interval": compaction_interval}
    for flag, pem in (("cafile", etcd.client_ca.cert_pem), ("certfile", leaf.cert_pem), ("keyfile", leaf.key_pem)):
        (folder / flag).write_bytes(pem)
        flags[f"etcd-{flag}"] = str(folder / flag)
    return flags


def list_config_maps(server: ApiServer, query: dict[str, str]) -> dict[str, Any]:
    """Return the list, or the Status of a failure."""
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=server.tls())
    )
    try:
        response = opener.open(f"{server.url}{CONFIG_MAPS}?{urlencode(query)}", timeout=10)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return dict(json.load(response))


@pytest.mark.parametrize("version", VERSIONS)
async def test_history_is_compacted_with_authentication_enabled(tmp_path: Path, version: str) -> None:
    """Only the role root may compact, so confined clients depend on etcd's own compactor."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1, options=options_with_retention("500ms"))
        await etcd.enable_auth()
        for value in (b"old", b"new"):
            revision = await etcd.client.put(etcd.endpoint("m0"), b"key", value)

        async def is_compacted() -> bool:
            return await compacted_revision(etcd) == revision

        await until(is_compacted)
        assert await etcd.client.get(etcd.endpoint("m0"), b"key") == b"new"


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
async def test_compaction_does_not_disturb_the_compactor_of_an_api_server(tmp_path: Path, version: str) -> None:
    """The intervals have the ratio of the defaults, 30 minutes to 5."""
    async with local_etcd(tmp_path, version) as etcd:
        await etcd.bootstrap(1, options=options_with_retention("3s"))
        member, folder = etcd.members["m0"], tmp_path / "api-server"
        server = ApiServer(folder, etcd=api_server_flags(etcd, folder, compaction_interval="500ms"))
        try:
            await asyncio.to_thread(server.start)
            # The first compactions can precede those of the API server, which is still starting.
            log_offset = len((folder / "kube-apiserver.log").read_text())
            compactions = member.log.read_text().count(COMPACTED_BY_ETCD)
            first_revision = (await etcd.client.status(etcd.endpoint("m0"))).revision

            async def has_compacted_twice() -> bool:
                assert server.request_succeeds("POST", CONFIG_MAPS, json.dumps({"metadata": {"generateName": "a-"}}))
                return member.log.read_text().count(COMPACTED_BY_ETCD) >= compactions + 2

            await until(has_compacted_twice, every=0.2)
            assert await compacted_revision(etcd) > first_revision
            assert server.request_succeeds("GET", CONFIG_MAPS)
            assert "compact failed" not in (folder / "kube-apiserver.log").read_text()[log_offset:]
            assert "failed auto periodic compaction" not in member.log.read_text()
        finally:
            await asyncio.to_thread(server.close)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kubernetes", "has_snapshots"),
    [(versions.OLDEST_KUBERNETES, False), (versions.KUBERNETES, True), (versions.NEWEST_KUBERNETES, True)],
)
async def test_continue_token_yields_consistent_pages_or_expires_after_etcd_compacts(
    tmp_path: Path, kubernetes: str, has_snapshots: bool
) -> None:
    """A confined API server does not compact, so its watch cache does not learn of compactions (KEP-4988)."""
    async with local_etcd(tmp_path) as etcd:
        await etcd.bootstrap(1, options=options_with_retention("2s"))
        folder = tmp_path / "api-server"
        server = ApiServer(folder, etcd=api_server_flags(etcd, folder, compaction_interval="0"), version=kubernetes)

        def create(name: str) -> bool:
            return server.request_succeeds("POST", CONFIG_MAPS, json.dumps({"metadata": {"name": name}}))

        try:
            await asyncio.to_thread(server.start)
            await until(lambda: asyncio.to_thread(create, "a"))
            assert create("b")
            assert create("c")
            first_page = list_config_maps(server, {"limit": "1"})["metadata"]
            assert server.request_succeeds("DELETE", f"{CONFIG_MAPS}/b")
            assert create("d")

            async def is_compacted() -> bool:
                return await compacted_revision(etcd) > int(first_page["resourceVersion"])

            await until(is_compacted)
            await asyncio.sleep(CACHE_COMPACTION_SECONDS + 1)
            rest = list_config_maps(server, {"continue": first_page["continue"]})
            if has_snapshots:
                assert [item["metadata"]["name"] for item in rest["items"]] == ["b", "c"]
                assert rest["metadata"]["resourceVersion"] == first_page["resourceVersion"]
                await asyncio.to_thread(server.stop)
                await asyncio.to_thread(server.start)
                rest = list_config_maps(server, {"continue": first_page["continue"]})
            assert (rest["code"], rest["reason"]) == (410, "Expired")
            assert [item["metadata"]["name"] for item in list_config_maps(server, {})["items"]] == ["a", "c", "d"]
        finally:
            await asyncio.to_thread(server.close)
