"""etcd's own robustness checker accepts the clients' history during maintenance, and its model matches restores.

hack/localcluster/go/extra/robustness has the program that calls the checker.
"""

import json
import os
import shutil
import subprocess
import time
from base64 import b64decode
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from devtools.s3_server import S3Server
from e2e.framework.backups import restore, start_recording, stored_files, wait_restore_state
from e2e.framework.cluster import Etcd, Manifest
from e2e.framework.diagnostics import collect_diagnostics
from e2e.framework.members import delete_claim_and_pod, resize
from e2e.framework.proxies import PROXY, proxies, wait_serving
from e2e.framework.rollouts import MEMBERS, RESTART
from etcd_operator.core.kube.names import DEFRAGMENT
from etcd_operator.core.store.segments import Recording
from localcluster.build import programs
from localcluster.cluster import Cluster as LocalCluster
from localcluster.progress import Progress

pytestmark = pytest.mark.slow

#: The checker needs the whole write-ahead log, so this member is never replaced.
ORIGINAL_MEMBER = "a-0"
#: The library reports no error for a check that it skipped, so each must succeed.
ALL_PASSED = dict.fromkeys(("assumptions", "linearization", "watch", "serializable"), "Success")
MIN_OPERATIONS, MIN_WATCH_EVENTS = 2000, 10_000


def test_history_and_restores_match_the_model_of_etcd(etcd: Etcd, local: LocalCluster, s3: S3Server) -> None:
    program = programs.etcd_robustness(Progress())
    etcd.create(proxy=PROXY)
    wait_serving(etcd)
    start_recording(etcd, s3)
    (base,) = etcd.cluster.list("etcdbackups", etcd.namespace)
    with collect_diagnostics(etcd, "robustness", keep=bool(os.environ.get("E2E_KEEP"))) as folder:
        revisions = []  # one from the middle of each operation, and the last one
        with run_traffic(program, etcd, folder):
            for operation in (scale_up_and_down, restart_members, defragment, replace_member):
                before = etcd.revision()
                operation(etcd)
                after = etcd.revision()
                assert after > before, f"no write succeeded during {operation.__name__}"
                revisions.append((before + after + 1) // 2)
        revisions.append(etcd.revision())

        copy_wal(etcd, local, folder / "data")
        verdict = check_history(program, folder, [*revisions, *(revision - 1 for revision in revisions)])
        states = verdict.pop("states")
        print(f"{verdict}\nRevisions to restore: {revisions}", flush=True)
        assert verdict["intact"] == ALL_PASSED
        assert verdict["succeeded_operations"] >= MIN_OPERATIONS
        assert verdict["watch_events"] >= MIN_WATCH_EVENTS
        assert verdict["without_event"]["watch"].startswith("Failure: broke Reliable")
        assert verdict["without_put"]["linearization"] == "Failure: illegal"

        target = Etcd(cluster=etcd.cluster, namespace=etcd.namespace, name="b")
        target.create(members=1)
        wait_recorded(s3, revisions[-1])
        for revision in revisions:
            # Every restore starts from the first backup, so a gap in the recording fails the test.
            source = {"scheduleRef": {"name": etcd.name}, "name": base["metadata"]["name"], "revision": revision}
            restored = restore_keys(target, source)
            assert restored == states[str(revision)]
            assert restored != states[str(revision - 1)], "the comparison would miss a lost write"


@contextmanager
def run_traffic(program: Path, etcd: Etcd, folder: Path) -> Iterator[None]:
    """Send the checker's traffic through the proxies during the block, and save its history in `folder`."""
    (folder / "tls").mkdir()
    for name, content in etcd.secret("client").items():
        (folder / "tls" / name).write_bytes(content)
    endpoints = [etcd.endpoint(pod["status"]["podIP"]) for pod in proxies(etcd).values()]
    command: list[str | Path] = [program, "record", folder / "history", folder / "tls"]
    command += [str(endpoints[0].server_name), *(endpoint.address for endpoint in endpoints)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline(), "the traffic did not start"
            yield
            process.communicate(timeout=120)
            assert process.returncode == 0
        finally:
            process.kill()


def scale_up_and_down(etcd: Etcd) -> None:
    resize(etcd, 5)
    resize(etcd, 3)


def restart_members(etcd: Etcd) -> None:
    uids = {name: pod["metadata"]["uid"] for name, pod in etcd.pods().items() if name in MEMBERS}
    etcd.patch({"metadata": {"annotations": {RESTART: "1"}}})
    for name, uid in uids.items():
        etcd.wait_replaced(name, uid, timeout=180)
    etcd.wait_reconciled()


def defragment(etcd: Etcd) -> None:
    etcd.patch({"metadata": {"annotations": {DEFRAGMENT: "1"}}})
    etcd.wait_status(
        lambda status: status.get("defragmentation", {}).get("run", {}).get("phase") == "Completed",
        what="a completed defragmentation",
        timeout=120,
    )


def replace_member(etcd: Etcd) -> None:
    old_ids = {member["id"] for member in etcd.status()["members"]}
    delete_claim_and_pod(etcd, "a-1")
    etcd.wait_status(
        lambda status: any(member.get("id") not in {None, *old_ids} for member in status["members"]),
        what="a new member",
        timeout=120,
    )
    etcd.wait_reconciled()


def copy_wal(etcd: Etcd, local: LocalCluster, data_dir: Path) -> None:
    # The member answers a linearizable read only after it has caught up.
    etcd.call_member(ORIGINAL_MEMBER, lambda client, endpoint: client.get(endpoint, b"any"))
    node, _ = etcd.container(ORIGINAL_MEMBER)
    volume = local.node(node).folder / etcd.volume_folder(ORIGINAL_MEMBER).lstrip("/")
    (wal,) = volume.glob("*/member/wal")
    shutil.copytree(wal, data_dir / "member" / "wal", ignore=shutil.ignore_patterns("*.tmp"))


def check_history(program: Path, folder: Path, revisions: Iterable[int]) -> Manifest:
    """Return the `verdict` of main.go, with the model's keys at these revisions."""
    subprocess.run([program, "check", folder / "history", folder / "data", *map(str, revisions)], check=True)
    verdict: Manifest = json.loads((folder / "history" / "verdict.json").read_text())
    return verdict


def wait_recorded(s3: S3Server, revision: int) -> None:
    """Poll the store, because the schedule's status does not report the recorded revision."""
    deadline = time.monotonic() + 60
    while not any(span.last_revision >= revision for span in Recording().with_files(stored_files(s3)).spans):
        assert time.monotonic() < deadline, f"revision {revision} was not recorded"
        time.sleep(0.5)


def restore_keys(target: Etcd, source: Manifest) -> dict[str, Manifest]:
    """Restore into `target`, and return its keys in the format of the model's states."""
    name = f"revision-{source['revision']}"
    restore(target, name, clusterRef={"name": target.name}, safetySnapshot=False, **{"from": source})
    wait_restore_state(target, name, "Completed")
    response = json.loads(target.etcdctl("get", "", "--prefix", "--write-out=json"))
    return {
        b64decode(pair["key"]).decode(): {
            "value": b64decode(pair["value"]).decode(),
            "mod_revision": pair["mod_revision"],
            "version": pair["version"],
            "lease": pair.get("lease", 0),
        }
        for pair in response.get("kvs", [])
    }
