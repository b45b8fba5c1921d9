"""The recorder is interrupted: by a deletion that is too large to record, or by a stop while it starts."""

import json
from functools import partial

import grpc
import pytest
from aetcd import rpc

from devtools.kube import Snapshot
from devtools.plugin import Plugin
from devtools.s3_server import S3Server
from e2e.framework.backups import restore, start_recording, stored_files, wait_restore_state
from e2e.framework.cluster import Etcd
from etcd_operator.clients.etcd.client import EtcdClient, open_channel
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest

pytestmark = pytest.mark.slow

#: These fill a pack, and their deletion exceeds the size of a watch's response.
TRANSACTIONS, KEYS_PER_TRANSACTION, KEY_BYTES = 400, 125, 400


async def fill(_: EtcdClient, endpoint: Endpoint) -> None:
    async with open_channel(endpoint, grpc.aio, max_bytes=2**24) as channel:
        for start in range(0, TRANSACTIONS * KEYS_PER_TRANSACTION, KEYS_PER_TRANSACTION):
            keys = (b"/many/%0*d" % (KEY_BYTES, start + index) for index in range(KEYS_PER_TRANSACTION))
            puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key)) for key in keys]
            await rpc.KVStub(channel).Txn(rpc.TxnRequest(success=puts), timeout=30)


async def delete_and_write(client: EtcdClient, endpoint: Endpoint) -> int:
    """Return the revision of the deletion. The next write precedes the next base backup."""
    async with open_channel(endpoint, grpc.aio, max_bytes=2**24) as channel:
        await rpc.KVStub(channel).DeleteRange(rpc.DeleteRangeRequest(key=b"/many/", range_end=b"/many0"), timeout=30)
    return await client.put(endpoint, b"greeting", b"new") - 1


def has_expired_after_second_base(schedule: Manifest) -> bool:
    status = schedule["status"]
    last_run = status.get("internal", {}).get("expiredAfter", "")
    return len(status.get("recoveryWindows", ())) == 2 and last_run.startswith(status["lastBackup"]["name"])


def test_gap_is_filled_by_the_next_base_backup(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=1)
    etcd.put("greeting", "old")
    start_recording(etcd, s3, tieredRetention={"keepDaily": 7, "maxAge": "2d"})
    etcd.call_member("a-0", fill)
    etcd.put("before", "the deletion")
    deletion = etcd.call_member("a-0", delete_and_write)

    etcd.cluster.wait_for_one(has_expired_after_second_base, "etcdbackupschedules", etcd.namespace, "a", timeout=240)
    assert any(etcd.namespace in name and name.endswith(".pack") for name in stored_files(s3))
    activity = json.loads(Plugin(etcd.cluster.kubeconfig, etcd.namespace).run("history", "a", "-ojson"))
    found = [(item["keys"], item["revisionBefore"]) for item in activity["massDeletions"]]
    assert (found, activity["gaps"]) == ([(TRANSACTIONS * KEYS_PER_TRANSACTION, deletion - 1)], [])

    source = {"from": {"scheduleRef": {"name": "a"}, "revision": deletion}}
    restore(etcd, "rewind", clusterRef={"name": "a"}, safetySnapshot=False, **source)
    wait_restore_state(etcd, "rewind", "Completed")
    assert etcd.etcdctl("get", "", "--prefix", "--print-value-only").split("\n") == ["the deletion", "old"]


def test_recorder_that_is_stopped_while_it_starts_does_not_use_its_grace_period(etcd: Etcd, s3: S3Server) -> None:
    etcd.create(members=1)
    start_recording(etcd, s3)
    slow_start = {"spec": {"helpers": {"resources": {"limits": {"cpu": "100m"}}}}}
    kubectl = partial(etcd.cluster.kubectl, "-n", etcd.namespace)
    kubectl("patch", "etcdbackupschedule/a", "--type=merge", "-p", json.dumps(slow_start))

    def find_starting(pods: Snapshot) -> list[str]:
        containers = ((name, item) for name, pod in pods.items() for item in pod["status"].get("containerStatuses", ()))
        return [name for name, item in containers if "running" in item["state"] and not item["started"]]

    labels = f"{PURPOSE_LABEL}={Purpose.RECORDER}"
    pod = find_starting(etcd.cluster.wait_for(find_starting, "pods", etcd.namespace, labels=labels))[0]
    kubectl("delete", "pod", pod, "--wait=false")
    etcd.cluster.wait_for(lambda pods: pod not in pods, "pods", etcd.namespace, labels=labels, timeout=45)
