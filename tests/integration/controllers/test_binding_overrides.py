"""A real kube-apiserver stores both groups of Events, and nothing else, in the etcd of the override."""

import asyncio
import json
from contextlib import closing
from pathlib import Path

from etcd_operator.clients.etcd.keyspace import parse_endpoint, read_pages
from etcd_operator.core.apiserver.leases import lease_key_prefixes
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG, format_events_override
from etcd_operator.core.kube.names import Manifest
from integration.api_server import ApiServer
from integration.etcd_processes import LocalEtcd, local_etcd
from integration.support import until

PREFIX = "/guest"
NEW_EVENT = {
    "eventTime": "2026-01-01T00:00:00.000000Z",
    "regarding": {"namespace": "default"},
    "type": "Normal",
    **dict.fromkeys(("action", "reason", "reportingController", "reportingInstance"), "a"),
}


async def create(server: ApiServer, api: str, name: str, body: Manifest) -> None:
    path = f"{api}/namespaces/default/events"
    text = json.dumps({"metadata": {"name": name}, **body})

    async def is_created() -> bool:  # The namespace appears shortly after the API server is ready.
        return await asyncio.to_thread(server.request_succeeds, "POST", path, text)

    await until(is_created)


async def keys_of(etcd: LocalEtcd) -> list[str]:
    endpoint = parse_endpoint(etcd.members["m0"].client_url, etcd.identity)
    pages = read_pages(etcd.client, endpoint, b"/", b"0", keys_only=True)
    return [pair.key.decode() async for page in pages for pair in page.pairs]


def client_flags(etcd: LocalEtcd, folder: Path) -> dict[str, str]:
    assert etcd.identity
    files = {"etcd-cafile": etcd.identity.ca, "etcd-certfile": etcd.identity.cert, "etcd-keyfile": etcd.identity.key}
    for flag, content in files.items():
        (folder / flag).write_bytes(content or b"")
    return {flag: str(folder / flag) for flag in files}


async def test_events_are_stored_in_their_etcd_with_the_main_certificate(
    tmp_path: Path, kubernetes_version: str
) -> None:
    for name in ("main", "second", "guest"):
        (tmp_path / name).mkdir()
    async with local_etcd(tmp_path / "main") as main, local_etcd(tmp_path / "second") as second:
        second.client_ca = main.client_ca
        second.identity = main.identity
        second.write_certificate("server", main.client_ca)
        await main.bootstrap(1)
        await second.bootstrap(1)
        url = second.members["m0"].client_url
        flags = {
            **client_flags(main, tmp_path / "guest"),
            "etcd-servers": main.members["m0"].client_url,
            "etcd-prefix": PREFIX,
            OVERRIDES_FLAG: format_events_override((url, url)),
        }

        async def has_identity_lease() -> bool:
            return any(key.encode().startswith(lease_key_prefixes(PREFIX)[0]) for key in await keys_of(main))

        with closing(ApiServer(tmp_path / "guest", etcd=flags, version=kubernetes_version)) as guest:
            await asyncio.to_thread(guest.start)
            await until(has_identity_lease)  # Kubernetes 1.37 deletes this Lease when the API server stops.
            await create(guest, "/api/v1", "core", {"involvedObject": {"namespace": "default"}})
            await create(guest, "/apis/events.k8s.io/v1", "new-group", NEW_EVENT)
        main_keys, second_keys = await keys_of(main), await keys_of(second)

    events = f"{PREFIX}/events/"
    assert {f"{events}default/core", f"{events}default/new-group"} <= set(second_keys)
    assert all(key.startswith(events) for key in second_keys)
    assert f"{PREFIX}/namespaces/default" in main_keys
    assert not [key for key in main_keys if key.startswith(events)]
