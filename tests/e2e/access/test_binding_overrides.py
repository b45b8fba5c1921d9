"""A hosted kube-apiserver keeps its Events in a second EtcdCluster, and two API servers share one prefix."""

import base64
import secrets
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Any

import pytest
import requests

from devtools.hosted import LABELS, NAME, HostedApiServer
from e2e.access.helpers import ROLLOUT_TIMEOUT_SECONDS, apply_ca_secret, binding_of, etcd_of
from e2e.framework.cluster import Cluster, Etcd, Manifest, fresh_namespace, is_ready_pod
from etcd_operator.core.pki.issuing import KeyPair, generate_ca

pytestmark = [pytest.mark.slow, pytest.mark.alone, pytest.mark.filterwarnings("ignore:Unverified HTTPS request")]

CA_SECRET = "shared-ca"
TLS = {"client": {"mode": "Provided", "secretRef": {"name": CA_SECRET}, "rotationGracePeriod": "20s"}}
OVERRIDES = [{"resource": "events", "clusterRef": {"name": "events"}}]
EVENTS = "/api/v1/namespaces/default/events"
#: A write can time out during a leader election, or reach a pod that is stopping. An API server that cannot use one of
#: its etcd clusters fails for much longer, because only a later phase of the rotation or a rollout would repair it.
MAX_WRITE_GAP_SECONDS = 15.0
#: Two rolling restarts of each etcd cluster and of the API servers, and two grace periods.
ROTATION_TIMEOUT_SECONDS = 4 * ROLLOUT_TIMEOUT_SECONDS


def new_ca() -> KeyPair:
    return generate_ca(secrets.token_hex(4), datetime.now(UTC) - timedelta(minutes=1), timedelta(days=1000))


def events_etcd_of(hosted: HostedApiServer) -> Etcd:
    return Etcd(cluster=hosted.cluster, namespace=hosted.namespace, name="events")


def apply_binding(hosted: HostedApiServer, name: str = "hosted", **spec: Any) -> None:
    binding_of(hosted, name).apply(**{"endpoints": "Members", "overrides": OVERRIDES, **spec})


@pytest.fixture(scope="module")
def hosted(installed: Cluster) -> Iterator[HostedApiServer]:
    """A kube-apiserver that is bound to the EtcdClusters `a` and `events`. Tests restore this state."""
    with fresh_namespace(installed) as namespace:
        server = HostedApiServer(cluster=installed, namespace=namespace)
        clusters = (etcd_of(server), events_etcd_of(server))
        apply_ca_secret(clusters[0], CA_SECRET, new_ca())
        for etcd in clusters:
            etcd.apply(tls=TLS)
        for etcd in clusters:
            etcd.wait_available()
        installed.apply(*server.manifests(replicas=1))
        apply_binding(server)
        binding_of(server).wait_reason("Bound", "1 of 1", timeout=ROLLOUT_TIMEOUT_SECONDS)
        yield server


def create_event(hosted: HostedApiServer, name: str) -> None:
    """Create an Event through a random ready pod. Raises requests.RequestException, or IndexError without a pod."""
    address = secrets.choice(sorted(hosted.pods().values()))
    body = {"metadata": {"name": name}, "involvedObject": {"namespace": "default"}}
    hosted.request(address, "POST", EVENTS, json=body, timeout=2).raise_for_status()


def keys(etcd: Etcd, prefix: str) -> set[str]:
    return set(etcd.etcdctl("get", prefix, "--prefix", "--keys-only").split())


@contextmanager
def expect_no_outage(hosted: HostedApiServer) -> Iterator[None]:
    """Write an Event and a ConfigMap in turn, and assert that the writes never stall and are stored."""
    stop = threading.Event()
    written: dict[str, float] = {}

    def write() -> None:
        while not stop.wait(0.2):
            name = f"use-{secrets.token_hex(6)}"
            with suppress(requests.RequestException, IndexError):
                create_event(hosted, name)
                hosted.put(name, timeout=2)
                written[name] = time.monotonic()

    writer = threading.Thread(target=write, daemon=True)
    started_at = time.monotonic()
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()
    times = [started_at, *written.values(), time.monotonic()]
    longest_gap = max(after - before for before, after in pairwise(times))
    assert len(written) > 20
    assert longest_gap < MAX_WRITE_GAP_SECONDS * hosted.cluster.timeout_factor()
    assert written.keys() <= hosted.names()
    stored = keys(events_etcd_of(hosted), "/registry/events/")
    assert {f"/registry/events/default/{name}" for name in written} <= stored


def test_events_land_in_the_second_etcd(hosted: HostedApiServer) -> None:
    create_event(hosted, "first")
    hosted.put("first")
    main, events = etcd_of(hosted), events_etcd_of(hosted)
    assert "/registry/events/default/first" in keys(events, "/registry/events/")
    assert "/registry/configmaps/default/first" in keys(main, "/registry/configmaps/")
    assert not keys(main, "/registry/events/")
    assert not keys(events, "/registry/configmaps/")


def lists_members(pod: Manifest, count: int) -> bool:
    flags = (flag for flag in pod["spec"]["containers"][0]["args"] if flag.startswith("--etcd-servers-overrides="))
    return is_ready_pod(pod) and next(flags, "").count("https://events-") == count


def test_scaling_the_second_etcd_causes_no_outage(hosted: HostedApiServer) -> None:
    events = events_etcd_of(hosted)

    def scale(count: int) -> None:
        events.apply(members=count, tls=TLS)
        hosted.cluster.wait_for(
            lambda pods: bool(pods) and all(lists_members(pod, count) for pod in pods.values()),
            "pods",
            hosted.namespace,
            labels=LABELS,
            what=f"all API servers list {count} members for events",
            timeout=2 * ROLLOUT_TIMEOUT_SECONDS,
        )
        events.wait_reconciled()

    with expect_no_outage(hosted):
        scale(5)
        scale(3)
    binding_of(hosted).wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)


def test_rotating_the_shared_ca_causes_no_outage(hosted: HostedApiServer) -> None:
    main, events, ca = etcd_of(hosted), events_etcd_of(hosted), new_ca()
    with expect_no_outage(hosted):
        # The paused cluster falls behind. A main cluster that did not wait would lock the API server out of it.
        events.patch({"spec": {"paused": True}})
        events.wait_phase("etcdclusters", events.name, "Paused", timeout=60)
        apply_ca_secret(main, CA_SECRET, ca)
        main.patch({"metadata": {"annotations": {"example.com/ca-replaced": "1"}}})
        main.wait_condition("Waiting for EtcdCluster events,", timeout=ROTATION_TIMEOUT_SECONDS)
        events.patch({"spec": {"paused": False}})
        for etcd in (main, events):
            hosted.cluster.wait_for_one(
                lambda secret: base64.b64decode(secret.get("data", {}).get("ca.crt", "")) == ca.cert_pem,
                "secrets",
                hosted.namespace,
                f"{etcd.name}-client",
                what=f"{etcd.name} trusts only the new CA",
                timeout=ROTATION_TIMEOUT_SECONDS,
            )
        for etcd in (main, events):
            etcd.wait_reconciled(timeout=ROTATION_TIMEOUT_SECONDS)
        binding_of(hosted).wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)
        for etcd in (main, events):
            etcd.delete_client_pod()  # Its copy of the client Secret can be out of date.


def test_two_api_servers_share_a_prefix_after_both_opt_in(hosted: HostedApiServer) -> None:
    cluster, labels = hosted.cluster, {"app": "second"}
    _, deployment = hosted.manifests(replicas=1)
    deployment["metadata"]["name"] = "second"
    deployment["spec"]["selector"]["matchLabels"] = labels
    deployment["spec"]["template"]["metadata"]["labels"] = labels
    cluster.apply(deployment)
    second = binding_of(hosted, "second")
    apply_binding(
        hosted, second.name, target={"deployment": {"name": "second", "container": NAME}}, allowSharedPrefix=True
    )
    second.wait_reason("PrefixConflict", "spec.allowSharedPrefix")

    apply_binding(hosted, allowSharedPrefix=True)
    second.wait_reason("Bound", "1 of 1", timeout=ROLLOUT_TIMEOUT_SECONDS)
    binding_of(hosted).wait_reason("Bound")
    hosted.put("shared")
    create_event(hosted, "shared")
    pod = next(pod for pod in cluster.list("pods", hosted.namespace, labels="app=second") if is_ready_pod(pod))
    for path in (f"{EVENTS}/shared", "/api/v1/namespaces/default/configmaps/shared"):
        hosted.request(pod["status"]["podIP"], "GET", path).raise_for_status()

    cluster.delete("deployments", hosted.namespace, "second")
    cluster.delete("apiserverbindings", hosted.namespace, second.name)
