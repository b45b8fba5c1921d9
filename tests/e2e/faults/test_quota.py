"""An etcd whose quota is used up: told, and over as soon as there is room."""

import time

import pytest

from e2e.framework.cluster import Etcd, sentence
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.model import Endpoint

pytestmark = pytest.mark.slow

IN_USE = ("NoSpaceAlarm", "raise spec.options.quotaBackendBytes")


def fill(etcd: Etcd, *, keys: int) -> int:
    """Write to these keys in turn until all that the quota allows is in use; the last revision.

    What the members can give back they do meanwhile, and there is room for a little more.
    """
    deadline, last = time.monotonic() + 60, 0
    while not sentence(etcd.get(), *IN_USE):
        assert time.monotonic() < deadline, etcd.status()
        last = max(last, etcd.ask("a-1", lambda client, endpoint: write(client, endpoint, keys)))
    return last


async def write(client: EtcdClient, endpoint: Endpoint, keys: int) -> int:
    """Write until etcd refuses; the last revision, 0 where it refuses at once."""
    revision, number = 0, 0
    while True:
        try:
            revision = await client.put(endpoint, f"big-{number % keys}".encode(), bytes(2**16))
        except EtcdError as error:
            if error.kind != "no_space":
                raise
            return revision
        number += 1


def test_writes_go_on_once_there_is_room_again(etcd: Etcd) -> None:
    etcd.create(options={"quotaBackendBytes": "16Mi"})
    last = fill(etcd, keys=1)
    assert etcd.status()["summary"] == "No writes: the quota of 16Mi is used up"
    etcd.etcdctl("compact", str(last))
    etcd.wait_available()
    etcd.put("small", "after compacting")

    fill(etcd, keys=1024)
    etcd.patch({"spec": {"options": {"quotaBackendBytes": "64Mi"}}})
    etcd.wait_settled()
    etcd.put("small", "with a larger quota")
    assert etcd.read("small") == "with a larger quota"
