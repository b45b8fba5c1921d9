"""A real kube-apiserver stores each resource that `spec.overrides` allows where the operator expects it."""

import asyncio
import json
from base64 import b64encode
from contextlib import closing
from pathlib import Path
from typing import get_args

from etcd_operator.api.binding import OverridableResource
from etcd_operator.clients.etcd.keyspace import parse_endpoint, read_pages
from etcd_operator.core.apiserver.leases import lease_key_prefixes
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG, format_overrides, resource_key_prefix
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.pki.issuing import generate_key, signing_request
from integration.api_server import ApiServer
from integration.etcd_processes import LocalEtcd, local_etcd
from integration.support import until

PREFIX = "/guest"
CLUSTER_SCOPED = {"nodes", "persistentvolumes", "certificatesigningrequests"}
LABELS = {"app": "a"}
POD = {"containers": [{"name": "a", "image": "a"}]}
WORKLOAD = {"spec": {"selector": {"matchLabels": LABELS}, "template": {"metadata": {"labels": LABELS}, "spec": POD}}}
JOB = {"spec": {"template": {"spec": {**POD, "restartPolicy": "Never"}}}}
VOLUME = {"accessModes": ["ReadWriteOnce"]}
REQUEST = b64encode(signing_request(generate_key(), common_name="a", dns_names=(), ip_addresses=())).decode()
#: The required fields of each resource that has any.
BODIES: dict[str, Manifest] = {
    "events": {"involvedObject": {"namespace": "default"}},
    "pods": {"spec": POD},
    "persistentvolumes": {"spec": {**VOLUME, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/a"}}},
    "persistentvolumeclaims": {"spec": {**VOLUME, "resources": {"requests": {"storage": "1Gi"}}}},
    "endpointslices": {"addressType": "IPv4"},
    **dict.fromkeys(("deployments", "replicasets", "statefulsets", "daemonsets"), WORKLOAD),
    "controllerrevisions": {"data": {}, "revision": 1},
    "jobs": JOB,
    "cronjobs": {"spec": {"schedule": "@daily", "jobTemplate": JOB}},
    "certificatesigningrequests": {"spec": {"request": REQUEST, "signerName": "a.test/a", "usages": ["client auth"]}},
}
NEW_EVENT = {
    "eventTime": "2026-01-01T00:00:00.000000Z",
    "regarding": {"namespace": "default"},
    "type": "Normal",
    **dict.fromkeys(("action", "reason", "reportingController", "reportingInstance"), "a"),
}


async def create(server: ApiServer, resource: str, name: str, body: Manifest) -> None:
    plural, _, group = resource.partition(".")
    api = f"/apis/{group}/v1" if group else "/api/v1"
    path = f"{api}/{plural}" if plural in CLUSTER_SCOPED else f"{api}/namespaces/default/{plural}"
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


async def test_each_resource_is_stored_in_its_etcd_with_the_main_certificate(
    tmp_path: Path, kubernetes_version: str
) -> None:
    resources = get_args(OverridableResource)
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
            OVERRIDES_FLAG: str(format_overrides(dict.fromkeys(resources, (url, url)))),
        }

        async def has_identity_lease() -> bool:
            return any(key.encode().startswith(lease_key_prefixes(PREFIX)[0]) for key in await keys_of(second))

        with closing(ApiServer(tmp_path / "guest", etcd=flags, version=kubernetes_version)) as guest:
            await asyncio.to_thread(guest.start)
            await until(has_identity_lease)  # Kubernetes 1.37 deletes this Lease when the API server stops.
            for resource in resources:
                await create(guest, resource, "probe", BODIES.get(resource.partition(".")[0], {}))
            await create(guest, "events.events.k8s.io", "new-group", NEW_EVENT)
        main_keys, second_keys = await keys_of(main), await keys_of(second)

    prefixes = tuple(resource_key_prefix(PREFIX, resource) for resource in resources)
    for prefix in prefixes:
        assert any(key.startswith(prefix) and key.endswith("/probe") for key in second_keys), prefix
    assert f"{PREFIX}/events/default/new-group" in second_keys
    assert f"{PREFIX}/namespaces/default" in main_keys
    assert not [key for key in main_keys if key.startswith(prefixes)]
