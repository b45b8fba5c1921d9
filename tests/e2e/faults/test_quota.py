"""An exhausted backend quota is reported, and writes resume as soon as space is available."""

import itertools
import time

import pytest

from devtools.plugin import Plugin
from e2e.framework.cluster import Etcd, find_condition_text
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint

pytestmark = pytest.mark.slow

QUOTA_EXHAUSTED_WORDS = ("NoSpaceAlarm", "Raise spec.options.quotaBackendBytes")


def exhaust_quota(etcd: Etcd, *, keys: int) -> None:
    """Write to `keys` keys in turn until the quota is exhausted.

    The members release unused space in the meantime, so this can take several attempts.
    """
    deadline = time.monotonic() + 60
    while not find_condition_text(etcd.get(), *QUOTA_EXHAUSTED_WORDS):
        assert time.monotonic() < deadline, etcd.status()
        etcd.call_member("a-1", lambda client, endpoint: write(client, endpoint, keys))


async def write(client: EtcdClient, endpoint: Endpoint, keys: int) -> None:
    """Write until etcd has no space.

    A timeout also ends the writing. Raft drops a proposal while the leadership moves for a defragmentation.
    """
    for number in itertools.count():
        try:
            await client.put(endpoint, f"/registry/configmaps/shop/big-{number % keys}".encode(), bytes(2**16))
        except EtcdError as error:
            if error.kind not in (ErrorKind.NO_SPACE, ErrorKind.TIMEOUT, ErrorKind.NO_LEADER):
                raise
            return


def test_writes_resume_after_compaction_or_quota_increase(etcd: Etcd) -> None:
    etcd.create(options={"quotaBackendBytes": "16Mi"})
    exhaust_quota(etcd, keys=1)
    last = etcd.revision()  # etcd can apply a write and still answer that it has no space.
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
