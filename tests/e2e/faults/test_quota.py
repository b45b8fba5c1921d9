"""An exhausted backend quota is reported, and writes resume as soon as space is available."""

import time

import pytest

from devtools.plugin import Plugin
from e2e.framework.cluster import Etcd, find_condition_text
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint

pytestmark = pytest.mark.slow

QUOTA_EXHAUSTED_WORDS = ("NoSpaceAlarm", "Raise spec.options.quotaBackendBytes")


def exhaust_quota(etcd: Etcd, *, keys: int) -> int:
    """Write to `keys` keys in turn until the quota is exhausted, and return the last revision.

    The members release unused space in the meantime, so this can take several attempts.
    """
    deadline, last = time.monotonic() + 60, 0
    while not find_condition_text(etcd.get(), *QUOTA_EXHAUSTED_WORDS):
        assert time.monotonic() < deadline, etcd.status()
        last = max(last, etcd.call_member("a-1", lambda client, endpoint: write(client, endpoint, keys)))
    return last


async def write(client: EtcdClient, endpoint: Endpoint, keys: int) -> int:
    """Write until etcd has no space. Return the last revision, or 0 if the first write fails.

    A timeout also ends the writing. Raft drops a proposal while the leadership moves for a defragmentation.
    """
    revision, number = 0, 0
    while True:
        try:
            revision = await client.put(
                endpoint, f"/registry/configmaps/shop/big-{number % keys}".encode(), bytes(2**16)
            )
        except EtcdError as error:
            if error.kind not in (ErrorKind.NO_SPACE, ErrorKind.TIMEOUT, ErrorKind.NO_LEADER):
                raise
            return revision
        number += 1


def test_writes_resume_after_compaction_or_quota_increase(etcd: Etcd) -> None:
    etcd.create(options={"quotaBackendBytes": "16Mi"})
    last = exhaust_quota(etcd, keys=1)
    assert etcd.status()["phase"] == "Unavailable"
    report = Plugin(etcd.cluster.kubeconfig, etcd.namespace).run("usage", etcd.name)
    assert report.splitlines()[1].startswith("Largest: configmaps in namespace shop")
    assert f"compaction {last}" in report
    etcd.etcdctl("compact", str(last))
    etcd.wait_available()
    etcd.put("small", "after compacting")

    exhaust_quota(etcd, keys=1024)
    etcd.patch({"spec": {"options": {"quotaBackendBytes": "64Mi"}}})
    etcd.wait_reconciled()
    etcd.put("small", "with a larger quota")
    assert etcd.read("small") == "with a larger quota"
