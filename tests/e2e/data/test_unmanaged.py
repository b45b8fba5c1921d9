"""Backs up and restores an etcd that the operator does not run, with the commands of the two guides.

The tests of each etcd share it, and each can run alone. The last one reinstalls it. Those for kubeadm use a second
cluster (`unmanaged`) with three stacked control planes and its own operator. With `E2E_KEEP_GUEST=1`, that cluster
remains for inspection.
"""

import base64
import json
import os
import re
import shlex
import shutil
import subprocess
import time
import uuid
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest
import requests

from devtools import environment, kube
from devtools.kube import Cluster, condition_of, is_ready_pod
from devtools.migration.pod_logs import PodLogs
from devtools.migration.stacked import ETCDCTL, Guest, container_id, open_guest
from devtools.s3_server import S3Server
from e2e.framework import chart_etcd
from e2e.framework.chart_etcd import Etcdctl
from e2e.framework.diagnostics import OperatorLogs
from e2e.framework.unmanaged import BACKUP_GUIDE, LOCAL, NAME, NAMESPACE, RESTORE_GUIDE, Unmanaged, commands, poll
from etcd_operator.core.kube.names import STORE_POD_LABEL
from etcd_operator.core.pki.issuing import KeyPair, issue
from integration.etcd_processes import NEWEST_ETCD_VERSION, etcd_program
from localcluster import cluster as localcluster
from localcluster.build import artifacts
from localcluster.cluster import Cluster as LocalCluster
from localcluster.nodes import node as machines
from localcluster.nodes.node import Node
from localcluster.progress import Progress
from localcluster.versions import PAUSE_IMAGE

pytestmark = pytest.mark.slow

# --- A plain etcd with a password

PASSWORD = "root-password"
PLAIN_POD = f"{chart_etcd.NAME}-0"
SETTINGS = {f"/app/settings/{number}" for number in range(10)}


@pytest.fixture(scope="module")
def plain_namespace(
    installed: Cluster,
    local: LocalCluster,
    s3: S3Server,
    operator_logs: OperatorLogs,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Unmanaged]:
    namespace, folder = f"e2e-{uuid.uuid4().hex[:8]}", tmp_path_factory.mktemp("plain")
    with PodLogs(local, f"{namespace}_*") as logs:
        yield Unmanaged(
            cluster=installed, namespace=namespace, s3=s3, folder=folder, operator_logs=operator_logs, helper_logs=logs
        )
    if not os.environ.get("E2E_KEEP"):
        installed.delete("namespaces", None, namespace)


def wait_for_member(plain: Unmanaged, *, replacing: str = "") -> kube.Manifest:
    """Return etcd's pod once it is ready, with another container than `replacing`."""
    return plain.cluster.wait_for_one(
        lambda pod: is_ready_pod(pod) and container_id(pod) != replacing,
        "pods",
        plain.namespace,
        PLAIN_POD,
        timeout=120,
    )


def client_of(pod: kube.Manifest) -> Etcdctl:
    return Etcdctl((f"--endpoints=http://{pod['status']['podIP']}:2379",))


def root_of(pod: kube.Manifest) -> Etcdctl:
    return client_of(pod).as_user("root", PASSWORD)


def enable_authentication(anonymous: Etcdctl) -> None:
    anonymous.run("user", "add", f"root:{PASSWORD}")
    anonymous.run("auth", "enable")


def keys_of(root: Etcdctl) -> set[str]:
    return set(root.run("get", "/app/", "--prefix", "--keys-only").split())


def signal_container(local: LocalCluster, pod: kube.Manifest, signal: str) -> None:
    command = ["ctr", "-n", "k8s.io", "tasks", "kill", f"--signal={signal}", container_id(pod)]
    result = local.exec(pod["spec"]["nodeName"], command)
    assert result.returncode == 0, result.stderr


@pytest.fixture(scope="module")
def plain(plain_namespace: Unmanaged) -> Unmanaged:
    """An etcd whose continuous backup has started without a write to it."""
    plain = plain_namespace
    plain.prepare_namespace()
    anonymous = chart_etcd.deploy(plain.cluster, plain.namespace)
    for key in SETTINGS:
        anonymous.run("put", key, "x")
    enable_authentication(anonymous)
    root = anonymous.as_user("root", PASSWORD)
    revision = root.json("get", "/")["header"]["revision"]

    values = {"etcd.example": f"{chart_etcd.NAME}.{plain.namespace}.svc.cluster.local", "$ETCD_PASSWORD": PASSWORD}
    plain.run(commands(BACKUP_GUIDE, "passwordRef", values))
    plain.schedule_backups()
    plain.check_backups()
    assert root.json("get", "/")["header"]["revision"] == revision, "The backup has written to etcd."
    return plain


def test_plain_etcd_is_recorded_through_a_kill_and_a_compaction(plain: Unmanaged, local: LocalCluster) -> None:
    window, pod = plain.wait_for_window(), wait_for_member(plain)
    signal_container(local, pod, "SIGKILL")
    root = root_of(wait_for_member(plain, replacing=container_id(pod)))
    revision = root.json("put", "/app/after-kill", "x")["header"]["revision"]
    plain.wait_until_stored("--prefix /app", "/app/after-kill")
    root.run("compact", str(revision))
    root.run("put", "/app/after-compaction", "x")
    plain.wait_until_stored("--prefix /app", "/app/after-compaction")
    assert plain.wait_for_window() == window


def test_deleted_secret_is_reported_until_it_returns(plain: Unmanaged) -> None:
    plain.run(f"kubectl -n {NAMESPACE} delete secret host-etcd")
    poll(lambda: "Secret is missing" in plain.status()["message"], "the status to report the Secret", timeout=180)
    login = f"--from-literal=username=root --from-literal=password={PASSWORD}"
    plain.run(f"kubectl -n {NAMESPACE} create secret generic host-etcd {login}")
    plain.run(f"kubectl -n {NAMESPACE} wait unmanagedetcd/{NAME} --for=condition=Ready --timeout=3m")


def test_plain_etcd_gets_deleted_keys_back(plain: Unmanaged) -> None:
    plain.wait_for_window()
    root = root_of(wait_for_member(plain))
    deleted_at = root.json("del", "/app/settings/", "--prefix")["header"]["revision"]
    root.run("put", "/app/after-deletion", "x")
    plain.wait_until_stored("--prefix /app", "/app/after-deletion")

    history = plain.find_deletions()
    assert f"{len(SETTINGS)} keys were deleted" in history
    assert f"Just before: --at {deleted_at - 1}" in history
    selection = f"--prefix /app/settings/ --at {deleted_at - 1}"
    preview = plain.run(
        f"kubectl etcd undelete {NAME} {selection} -n {NAMESPACE} --identity-secret backup-key --dry-run"
    )
    assert all(key in preview for key in SETTINGS), "A preview needs no spec.allowUndelete."
    plain.undelete(selection)
    assert keys_of(root) >= {*SETTINGS, "/app/after-deletion"}


def test_plain_etcd_is_reinstalled_and_restored(plain: Unmanaged, local: LocalCluster) -> None:
    """The data is in an emptyDir, so a new pod starts empty, with the same cluster ID."""
    first_timeline = plain.wait_for_window()["clusterID"]
    cluster_id, pod = plain.status()["clusterID"], wait_for_member(plain)
    root_of(pod).run("put", "/app/before-loss", "x")
    plain.wait_until_stored("--prefix /app", "/app/before-loss")
    lost_keys = keys_of(root_of(pod))

    plain.cluster.delete("pods", plain.namespace, PLAIN_POD)
    pod = wait_for_member(plain, replacing=container_id(pod))
    client_of(pod).run("put", "/app/reinstalled", "x")
    enable_authentication(client_of(pod))
    second_timeline = plain.wait_for_window(other_than=first_timeline)["clusterID"]
    assert plain.status()["clusterID"] == cluster_id
    plain.wait_until_retention_is_paused()
    points = plain.offered_points()
    assert points.keys() == {first_timeline, second_timeline}
    listing = plain.run(f"kubectl etcd get --prefix /app {LOCAL} {points[second_timeline]}")
    assert set(re.findall(r"/app/\S+", listing)) == {"/app/reinstalled"}

    ((_, *arguments),) = plain.build_snapshot(points[first_timeline]).values()
    subprocess.run([etcd_program(NEWEST_ETCD_VERSION, "etcdutl"), *arguments], cwd=plain.folder, check=True)
    pod_folder = local.node(pod["spec"]["nodeName"]).folder / "var/lib/kubelet/pods" / pod["metadata"]["uid"]
    data = pod_folder / "volumes/kubernetes.io~empty-dir/data/etcd"
    signal_container(local, pod, "SIGSTOP")
    shutil.rmtree(data)
    shutil.move(plain.folder / "snapshot.etcd", data)
    subprocess.run(["chown", "-R", str(pod["spec"]["securityContext"]["runAsUser"]), data], check=True)
    signal_container(local, pod, "SIGKILL")
    root = root_of(wait_for_member(plain, replacing=container_id(pod)))
    assert keys_of(root) == lost_keys

    assert plain.wait_for_window(other_than=second_timeline)["clusterID"] != first_timeline
    plain.accept()
    root.run("put", "/app/after-restore", "x")
    plain.wait_until_stored("--prefix /app", "/app/after-restore")


# --- The stacked etcd of the operator's own cluster

GUEST = "unmanaged"
CONTROL_PLANE = "etcd kube-apiserver kube-controller-manager kube-scheduler"
RECORDER = f"{NAME}-recorder"
CONFIG_MAPS = "configmaps --kube-namespace default"
#: The period over which the writes of the idle cluster are counted.
IDLE_SECONDS = 30.0
#: A disaster may lose the writes of this period before it.
MAX_LOSS_SECONDS = 15.0
#: It covers the start of a recorder, a check by the monitor, and the renewal.
SHORT_CERTIFICATE_LIFETIME = timedelta(seconds=100)
#: Time for static pods to stop or start, or for controllers to elect a leader and act.
CONTROL_PLANE_TIMEOUT_SECONDS = 240.0

#: By default, the first compaction is ten minutes after the start.
COMPACT_OFTEN = """
sed 's#^    - kube-apiserver$#&\\n    - --etcd-compaction-interval=30s#' \\
  /etc/kubernetes/manifests/kube-apiserver.yaml > /etc/kubernetes/edited.yaml
mv /etc/kubernetes/edited.yaml /etc/kubernetes/manifests/kube-apiserver.yaml
"""
SHOP = f"""
apiVersion: v1
kind: Namespace
metadata: {{name: shop, labels: {{app: web}}}}
---
apiVersion: v1
kind: Secret
metadata: {{name: token, namespace: shop, labels: {{app: web}}}}
stringData: {{token: plain-text}}
---
apiVersion: v1
kind: Service
metadata: {{name: web, namespace: shop, labels: {{app: web}}}}
spec: {{selector: {{app: web}}, ports: [{{port: 80}}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web, namespace: shop, labels: {{app: web}}}}
spec:
  replicas: 1
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{{name: main, image: "{PAUSE_IMAGE}", imagePullPolicy: Never}}]
"""


@dataclass(kw_only=True, slots=True)
class Start:
    """The guest's etcd when its continuous backup started.

    Attributes:
        processes, writes: The results of `control_plane_processes` and `count_idle_writes`, before and after that.
        checked_until: The end of the operator's log that has been checked for programming errors.
    """

    status: kube.Manifest
    processes: tuple[dict[str, str], dict[str, str]]
    writes: tuple[tuple[float, Counter[str]], tuple[float, Counter[str]]]
    checked_until: datetime


@pytest.fixture(scope="module")
def guest() -> Iterator[Guest]:
    localcluster.remove(GUEST)
    with open_guest(GUEST, control_planes=3, keep=bool(os.environ.get("E2E_KEEP_GUEST"))) as opened:
        node = opened.local.nodes[-1]
        old_api_server = opened.wait_for_static_pods("kube-apiserver")[node.name]
        opened.run(node, COMPACT_OFTEN)
        opened.wait_for_static_pods("kube-apiserver", replacing=[old_api_server])
        yield opened


@pytest.fixture(scope="module")
def stacked(guest: Guest, s3: S3Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Unmanaged]:
    install_operator(guest.cluster)
    with PodLogs(guest.local, f"{NAMESPACE}_*") as helper_logs:
        unmanaged = Unmanaged(
            cluster=guest.cluster,
            namespace=NAMESPACE,
            s3=s3,
            folder=tmp_path_factory.mktemp("computer"),
            operator_logs=OperatorLogs(guest.cluster, tmp_path_factory.mktemp("guest-operator-logs")),
            helper_logs=helper_logs,
        )
        yield unmanaged
    unmanaged.operator_logs.close()


@pytest.fixture
def host(stacked: Unmanaged, start: Start) -> Iterator[Unmanaged]:
    """The guest's own etcd, with continuous backup. A programming error of the guest's operator fails the test."""
    yield stacked
    tracebacks = stacked.operator_logs.find_programming_errors(since=start.checked_until)
    start.checked_until = datetime.now(UTC)
    assert not tracebacks, "\n\n".join(tracebacks)


def install_operator(cluster: Cluster) -> None:
    environment.install(cluster, artifacts.ensure_operator_image(Progress())[0])


def reinstall_kubernetes(guest: Guest) -> None:
    """Erase the nodes, and run kubeadm again with the same names and addresses."""
    for node in guest.local.nodes:
        guest.local.stop_node(node.name)
        machines.wipe(node)
    LocalCluster.up(GUEST)


def run_on_all_nodes(guest: Guest, script: str) -> None:
    """Run a script on all nodes at the same time. Raises AssertionError if it fails."""

    def run(node: Node) -> None:
        timeout = CONTROL_PLANE_TIMEOUT_SECONDS * guest.cluster.timeout_factor()
        result = guest.local.exec(node.name, ["sh", "-ec", script], timeout=timeout)
        assert result.returncode == 0, f"A script failed on {node.name}: {script}\n{result.stdout}{result.stderr}"

    with ThreadPoolExecutor() as threads:
        list(threads.map(run, guest.local.nodes))


def issue_certificate(guest: Guest) -> None:
    guest.run(guest.local.nodes[0], commands(BACKUP_GUIDE, "openssl req"))


def describe_etcd(host: Unmanaged, guest: Guest) -> None:
    """Follow the guide until the UnmanagedEtcd is Ready."""
    host.prepare_namespace()
    issue_certificate(guest)
    urls = host.run(commands(BACKUP_GUIDE, "advertise-client-urls")).split()
    addresses = {f"https://192.0.2.1{number}:2379": url for number, url in enumerate(urls, start=1)}
    host.run(commands(BACKUP_GUIDE, "tlsRef", addresses))


def write_marker(cluster: Cluster, name: str) -> None:
    cluster.request("POST", kube.path_of("configmaps", "default"), json={"metadata": {"name": name}}).raise_for_status()


def record_marker(host: Unmanaged, name: str) -> None:
    """Create a ConfigMap, and wait until the store has it, and therefore all earlier writes."""
    write_marker(host.cluster, name)
    host.wait_until_stored(CONFIG_MAPS, name)


def control_plane_processes(guest: Guest) -> dict[str, str]:
    """Return the process IDs. A pod's status can lag behind a restart."""
    return {
        f"{program} on {node.name}": guest.run(node, f"pidof {program}").strip()
        for node in guest.local.nodes
        for program in CONTROL_PLANE.split()
    }


def count_idle_writes(guest: Guest) -> tuple[float, Counter[str]]:
    """Return the revisions per second during `IDLE_SECONDS`, and the writes to each key that still exists."""

    def read() -> tuple[float, int, Counter[str]]:
        response = json.loads(guest.run(guest.local.nodes[0], f"{ETCDCTL} get / --prefix --keys-only -w json"))
        versions = Counter({base64.b64decode(pair["key"]).decode(): pair["version"] for pair in response["kvs"]})
        return time.monotonic(), response["header"]["revision"], versions

    started_at, first_revision, before = read()
    time.sleep(IDLE_SECONDS)
    ended_at, last_revision, after = read()
    return (last_revision - first_revision) / (ended_at - started_at), after - before


def wait_for_shop(cluster: Cluster, *, replicas: int) -> None:
    cluster.wait_for(
        lambda pods: sum(map(is_ready_pod, pods.values())) == replicas,
        "pods",
        "shop",
        timeout=CONTROL_PLANE_TIMEOUT_SECONDS,
        what=f"{replicas} ready pods in namespace shop",
    )


def shop_uids(cluster: Cluster) -> dict[str, str]:
    resources = "namespaces,secrets,services,deployments,replicasets"
    items = json.loads(cluster.kubectl("get", resources, "-n", "shop", "-l", "app=web", "-o", "json"))["items"]
    return {f"{item['kind']}/{item['metadata']['name']}": item["metadata"]["uid"] for item in items}


def wait_for_recorder(host: Unmanaged, *, replacing: str = "") -> kube.Manifest:
    """Return the recorder's pod once it is the only one, and has another container than `replacing`."""
    (pod,) = host.cluster.wait_for(
        lambda pods: len(pods) == 1 and all(is_ready_pod(p) and container_id(p) != replacing for p in pods.values()),
        "pods",
        NAMESPACE,
        labels=f"{STORE_POD_LABEL}={RECORDER}",
        timeout=120,
        what="one ready recorder",
    ).values()
    return pod


def use_short_lived_certificate(host: Unmanaged, node: Node) -> datetime:
    """Replace the client certificate, and return the time when the new one expires."""
    pki, now = node.kubernetes / "pki" / "etcd", datetime.now(UTC)
    ca = KeyPair(cert_pem=(pki / "ca.crt").read_bytes(), key_pem=(pki / "ca.key").read_bytes())
    lifetime = SHORT_CERTIFICATE_LIFETIME * host.cluster.timeout_factor()
    pair = issue(ca, common_name="etcd-backup", now=now, lifetime=lifetime, server=False, client=True)
    patch = json.dumps({"stringData": {"tls.crt": pair.cert_pem.decode(), "tls.key": pair.key_pem.decode()}})
    host.cluster.kubectl("-n", NAMESPACE, "patch", "secret", "host-etcd", "--type=merge", "-p", patch)
    return now + lifetime


def write_for(cluster: Cluster, seconds: float) -> dict[str, float]:
    """Create ConfigMaps, and return the monotonic time at which each was acknowledged."""
    acknowledged, deadline = {}, time.monotonic() + seconds
    while time.monotonic() < deadline:
        name = f"load-{time.monotonic_ns()}"
        with suppress(requests.RequestException):
            write_marker(cluster, name)
            acknowledged[name] = time.monotonic()
        time.sleep(0.2)
    return acknowledged


def destroy_etcd(guest: Guest) -> float:
    """Kill the members and delete their data. Return the monotonic time of the loss.

    The recorder is killed first, so that it cannot upload its buffer.
    """
    kills = [guest.local.exec(node.name, ["pkill", "-KILL", "-f", "agent record"]) for node in guest.local.nodes]
    assert any(result.returncode == 0 for result in kills), "No node runs a recorder."
    run_on_all_nodes(guest, "kill -STOP $(pidof etcd)")
    lost_at = time.monotonic()
    run_on_all_nodes(guest, "rm -r /var/lib/etcd/member; kill -KILL $(pidof etcd)")
    return lost_at


def restore_control_plane(host: Unmanaged, guest: Guest) -> None:
    run_on_all_nodes(guest, commands(RESTORE_GUIDE, "mkdir -p ../stopped"))
    run_on_all_nodes(guest, "! pidof etcd kube-apiserver kube-controller-manager kube-scheduler")
    printed = host.build_snapshot()
    assert printed.keys() == {node.name for node in guest.local.nodes}
    for node in guest.local.nodes:
        shutil.copy(host.folder / "snapshot.db", node.folder / "var" / "lib" / "etcd")
        values = {"etcdutl snapshot restore ...": shlex.join(printed[node.name])}
        guest.run(node, commands(RESTORE_GUIDE, "etcdutl snapshot restore", values))
    run_on_all_nodes(guest, commands(RESTORE_GUIDE, "mv etcd.yaml kube-apiserver.yaml ../manifests/"))
    run_on_all_nodes(guest, commands(RESTORE_GUIDE, "/readyz"))
    # The local nodes have no systemd.
    restart = commands(RESTORE_GUIDE, "kubelet", {"systemctl restart kubelet": "rc-service kubelet restart"})
    run_on_all_nodes(guest, restart)
    run_on_all_nodes(guest, "until kubectl --server=https://127.0.0.1:6443 get --raw /readyz; do sleep 1; done")


@pytest.fixture(scope="module")
def start(stacked: Unmanaged, guest: Guest) -> Start:
    started_at, processes = datetime.now(UTC), control_plane_processes(guest)
    write_marker(stacked.cluster, "first-installation")
    writes = count_idle_writes(guest)

    describe_etcd(stacked, guest)
    stacked.schedule_backups()
    stacked.check_backups()
    status = stacked.status()
    record_marker(stacked, "first-write")  # Meanwhile, the pods of the store check and the base backup are removed.
    return Start(
        status=status,
        writes=(writes, count_idle_writes(guest)),
        processes=(processes, control_plane_processes(guest)),
        checked_until=started_at,
    )


@pytest.mark.usefixtures("host")
def test_kubeadm_window_opens_without_restarts_or_more_writes(start: Start) -> None:
    """Both rates include the renewals of the operator's Lease."""
    assert (start.status["phase"], start.status["quorum"]) == ("Ready", "3/3"), start.status["message"]
    (rate_before, writes_before), (rate, writes) = start.writes
    print(f"Revisions per second: {rate_before:.2f} before, and {rate:.2f} with continuous backup")
    assert start.processes[1] == start.processes[0]
    assert rate <= 1.25 * rate_before, f"Additional writes: {(writes - writes_before).most_common(20)}"
    own_writes = Counter({key: count for key, count in writes.items() if key.startswith("/registry/externaletcd.io/")})
    assert own_writes.total() <= 2, own_writes  # The database can have grown by a tenth.


def test_kubeadm_namespace_is_found_and_returns_with_its_uids(host: Unmanaged, guest: Guest) -> None:
    host.wait_for_window()
    host.cluster.apply(SHOP)
    wait_for_shop(host.cluster, replicas=1)
    uids = shop_uids(host.cluster)
    assert len(uids) == 5
    host.cluster.kubectl("delete", "namespace", "shop")
    record_marker(host, "after-deletion")

    assert re.search(r"keys were deleted in namespace .*shop", host.find_deletions())
    host.undelete("namespace/shop")
    wait_for_shop(host.cluster, replicas=1)
    assert shop_uids(host.cluster) == uids


def test_kubeadm_recording_survives_a_renewal_a_killed_member_and_compactions(host: Unmanaged, guest: Guest) -> None:
    """The recorder starts with a certificate that has expired by the time that it must connect to another member."""
    window, node = host.wait_for_window(), guest.local.nodes[0]
    revision, old_recorder = guest.stacked_revision(), wait_for_recorder(host)
    expiry = use_short_lived_certificate(host, node)
    try:
        host.cluster.kubectl("-n", NAMESPACE, "rollout", "restart", f"deployment/{RECORDER}")
        recorder = wait_for_recorder(host, replacing=container_id(old_recorder))
        host.wait(lambda etcd: condition_of(etcd, "Degraded")["reason"] == "CertificateExpiring", "CertificateExpiring")
    finally:
        issue_certificate(guest)
    host.wait(lambda etcd: etcd["status"]["phase"] == "Ready", "the renewed certificate")
    time.sleep(max((expiry - datetime.now(UTC)).total_seconds() + 1, 0))

    guest.run(node, "kill -KILL $(pidof etcd)")  # A recorder starts with the first endpoint.
    run_on_all_nodes(guest, f"until {ETCDCTL} endpoint health; do sleep 1; done")
    guest.wait_for_static_pods("kube-apiserver")
    read_old_revision = ["sh", "-c", f"{ETCDCTL} get / --rev={revision}"]
    poll(lambda: "compacted" in guest.local.exec(node.name, read_old_revision).stderr, "a compaction", 120)

    record_marker(host, "after-faults")
    assert host.wait_for_window() == window
    assert container_id(wait_for_recorder(host)) == container_id(recorder), "The recorder has restarted."
    log = host.cluster.kubectl("-n", NAMESPACE, "logs", recorder["metadata"]["name"])
    assert f"Cannot watch etcd at {node.address}" in log, "The recorder did not use the killed member."
    assert "are not recorded" not in log


def test_kubeadm_cluster_returns_from_the_bucket_and_is_recorded_again(
    host: Unmanaged, guest: Guest, start: Start
) -> None:
    host.wait_for_window()
    host.patch_schedule(retention={"keepLast": 1, "maxAge": None})
    host.cluster.apply(SHOP)
    wait_for_shop(host.cluster, replicas=1)
    uids = shop_uids(host.cluster)
    acknowledged = write_for(host.cluster, MAX_LOSS_SECONDS + 10)
    lost_at = destroy_etcd(guest)
    files = host.stored_files()
    required = {name for name, at in acknowledged.items() if at <= lost_at - MAX_LOSS_SECONDS}
    assert len(required) >= 10

    restore_control_plane(host, guest)
    restored = {item["metadata"]["name"] for item in host.cluster.list("configmaps", "default")}
    assert not required - restored, f"{len(required - restored)} of {len(required)} writes are missing."
    last_write_at = max(at for name, at in acknowledged.items() if name in restored)
    print(f"RPO: {lost_at - last_write_at:.1f} s, RTO: {time.monotonic() - lost_at:.0f} s")

    # A new pod shows that the controllers, the scheduler and the kubelets follow the restored etcd.
    host.cluster.kubectl("-n", "shop", "scale", "deployment/web", "--replicas=2")
    wait_for_shop(host.cluster, replicas=2)
    assert shop_uids(host.cluster) == uids
    check_one_command_settles_the_history(host, start.status["timelineID"], files)


def check_one_command_settles_the_history(host: Unmanaged, lost_timeline: str, files_at_loss: set[str]) -> None:
    """With `keepLast: 1`, each scheduled backup would let all earlier ones expire."""
    timeline = host.wait_for_window(other_than=lost_timeline)["clusterID"]
    host.wait_until_retention_is_paused()

    earlier = {backup["metadata"]["name"] for backup in host.cluster.list("etcdbackups", NAMESPACE)}
    host.patch_schedule(schedule="* * * * *")
    host.cluster.wait_for(
        lambda backups: sum(kube.is_true(backups[name], "Ready") for name in backups.keys() - earlier) >= 2,
        "etcdbackups",
        NAMESPACE,
        timeout=240,
        what="two scheduled backups",
    )
    host.patch_schedule(schedule="@yearly", retention={"keepLast": None, "maxAge": "336h"})
    assert not files_at_loss - host.stored_files(), "Files have expired before the acceptance."

    host.accept()
    record_marker(host, "after-restore")
    assert host.wait_for_window()["clusterID"] == timeline


def test_kubeadm_reinstall_does_not_merge_the_histories(
    host: Unmanaged, guest: Guest, start: Start, tmp_path_factory: pytest.TempPathFactory
) -> None:
    host.operator_logs.close()
    reinstall_kubernetes(guest)
    files = host.stored_files()
    host.cluster = guest.cluster.clone()  # It reads the new kubeconfig.
    host.operator_logs = OperatorLogs(host.cluster, tmp_path_factory.mktemp("guest-operator-logs"))
    install_operator(host.cluster)
    write_marker(host.cluster, "second-installation")

    describe_etcd(host, guest)
    assert host.status()["clusterID"] == start.status["clusterID"]
    host.schedule_backups(until="Degraded")
    timeline = host.wait_for_window()["clusterID"]
    assert timeline != start.status["timelineID"]
    host.wait_until_retention_is_paused()

    points = host.offered_points()
    assert timeline in points
    for timeline_id, point in points.items():
        listing = host.run(f"kubectl etcd get {CONFIG_MAPS} {LOCAL} {point}")
        expected = "second" if timeline_id == timeline else "first"
        assert re.findall(r"(\w+)-installation", listing) == [expected], f"Timeline {timeline_id}"
    assert not files - host.stored_files(), "Files of the first installation have expired."
