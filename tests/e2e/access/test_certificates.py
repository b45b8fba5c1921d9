"""Certificates are issued to clients, and certificates and CAs are replaced without disrupting members or clients.

The last test needs CAs that have expired, which takes ten minutes. They age while other tests run.
"""

import asyncio
import base64
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from devtools import environment
from e2e.access.helpers import apply_ca_secret
from e2e.framework.cluster import (
    ETCDCTL,
    Cluster,
    Etcd,
    Manifest,
    fresh_namespace,
    identity,
    is_ready_pod,
    kill_operator,
    pinned_etcdctl_pod,
)
from e2e.framework.rollouts import Restarts, uids
from e2e.framework.rotation import CLIENT, PEER, rotate, wait_replaced, wait_rotated
from e2e.framework.writers import Writers, run_writers
from etcd_operator.clients.etcd.handshake import probe_tls
from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.pki.inspection import inspect, signed_by, split_bundle
from etcd_operator.core.pki.issuing import generate_ca

pytestmark = pytest.mark.slow

#: One election timeout plus one second.
MAX_WRITE_GAP_SECONDS = 2.0
#: The shortest lifetime that the API accepts. The certificate is renewed after a quarter of it.
SHORT_LIVED_TLS = {"certificateDuration": "10m", "renewBefore": "9m", "client": {"rotationGracePeriod": "5s"}}


def served_fingerprints(etcd: Etcd, port: int) -> dict[str, str]:
    """Return the fingerprint of the certificate that each member presents on this port."""
    access = etcd.secret("client")
    tls = TLSIdentity(ca=access["ca.crt"], cert=access["tls.crt"], key=access["tls.key"])
    targets = {name: (f"{pod['status']['podIP']}:{port}", tls) for name, pod in etcd.pods().items()}
    observed = asyncio.run(probe_tls(targets, timeout=2.0))
    return {name: inspect(item.certificate).fingerprint for name, item in observed.items()}


def wait_certificate_served(etcd: Etcd, port: int, fingerprint: str) -> None:
    """Poll until all members present this certificate."""
    timer = threading.Event()
    for _ in range(120):
        if list(served_fingerprints(etcd, port).values()) == [fingerprint] * len(etcd.pods()):
            return
        timer.wait(1)
    raise AssertionError(f"members show {served_fingerprints(etcd, port)}, not {fingerprint}")


def check_no_disruption(etcd: Etcd, writers: Writers, before: object) -> None:
    """Assert that no write was lost or stalled, and that the cluster's identity is unchanged."""
    writers.check()
    assert writers.longest_gap < MAX_WRITE_GAP_SECONDS * writers.timeout_factor
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"


def test_ca_rotation_and_certificate_renewal_lose_no_writes(etcd: Etcd) -> None:
    etcd.create(tls=SHORT_LIVED_TLS)
    etcd.put("kept", "yes")
    before, old, peer = identity(etcd), etcd.secret("client-ca")["tls.crt"], etcd.secret("peer")["tls.crt"]
    with run_writers(etcd) as writers:
        with Restarts(etcd=etcd) as restarts:
            rotate(etcd, "client", "now")
            etcd.wait_event("Deleting", "The client CA is being rotated")
            etcd.wait_event("Applying", "which now issues the certificates")
            wait_rotated(etcd, "client", old)
        assert len(restarts.order) == 6, restarts.order
        assert restarts.most_down == 1
        access, server = etcd.secret("client"), etcd.secret("server")
        new = etcd.secret("client-ca")["tls.crt"]
        assert split_bundle(access["ca.crt"]) == split_bundle(server["ca.crt"]) == (new,)
        assert signed_by(access["tls.crt"], new)
        wait_certificate_served(etcd, CLIENT, inspect(server["tls.crt"]).fingerprint)
        # The peer certificate is due for renewal soon. etcd reloads it without a restart.
        pods = uids(etcd)
        etcd.cluster.wait_for_one(
            lambda observed: etcd.secret("peer")["tls.crt"] != peer,
            "secrets",
            etcd.namespace,
            "a-peer",
            what="the members' certificate renewed",
            timeout=240,
        )
        wait_certificate_served(etcd, PEER, inspect(etcd.secret("peer")["tls.crt"]).fingerprint)
        assert uids(etcd) == pods
    check_no_disruption(etcd, writers, before)


def wait_until_rotation_due(certificate: bytes) -> None:
    """Sleep until shortly before the CA is due for rotation, which is never before half of its lifetime."""
    info = inspect(certificate)
    due = info.not_before + (info.not_after - info.not_before) / 2
    threading.Event().wait((due - datetime.now(UTC)).total_seconds() - 10)


def test_expiring_cas_are_rotated_under_load(etcd: Etcd) -> None:
    etcd.create(tls={"caDuration": "10m", "caRenewBefore": "9m", "client": {"rotationGracePeriod": "5s"}})
    etcd.put("kept", "yes")
    before, old = identity(etcd), {side: etcd.secret(f"{side}-ca")["tls.crt"] for side in ("client", "peer")}
    # Give the next CAs a long lifetime.
    etcd.patch({"spec": {"tls": {"caDuration": "1000h", "caRenewBefore": "1h"}}})
    wait_until_rotation_due(old["peer"])
    with run_writers(etcd) as writers:
        with Restarts(etcd=etcd) as restarts:
            for side, certificate in old.items():
                wait_replaced(etcd, side, certificate)
            etcd.wait_reconciled()
        assert restarts.most_down == 1
        assert len(restarts.order) == 12, restarts.order
    for side in old:
        valid = inspect(etcd.secret(f"{side}-ca")["tls.crt"]).not_after - datetime.now(UTC)
        assert timedelta(hours=999) < valid <= timedelta(hours=1000)
    wait_certificate_served(etcd, PEER, inspect(etcd.secret("peer")["tls.crt"]).fingerprint)
    check_no_disruption(etcd, writers, before)


def use_provided_ca(etcd: Etcd, side: str, secret: str) -> None:
    etcd.patch({"spec": {"tls": {side: {"mode": "Provided", "secretRef": {"name": secret}}}}})


def test_provided_ca_replaces_generated_ca_under_load(etcd: Etcd) -> None:
    etcd.create(tls={"client": {"rotationGracePeriod": "5s"}})
    etcd.put("kept", "yes")
    before, old, pods = identity(etcd), etcd.secret("peer-ca")["tls.crt"], uids(etcd)
    now = datetime.now(UTC)
    apply_ca_secret(etcd, "dying", generate_ca("dying", now - timedelta(days=1), timedelta(days=1, minutes=5)))
    provided_ca = generate_ca("ours", now - timedelta(minutes=1), timedelta(days=100))
    with run_writers(etcd) as writers:
        use_provided_ca(etcd, "peer", "missing")
        etcd.wait_condition("InvalidCA", "Secret missing (spec.tls.peer.secretRef). It does not exist")
        use_provided_ca(etcd, "peer", "dying")
        etcd.wait_condition("InvalidCA", "Provide a CA that expires later. The members keep their current CA")
        assert etcd.secret("peer-ca")["tls.crt"] == old
        assert uids(etcd) == pods
        apply_ca_secret(etcd, "ours", provided_ca)
        with Restarts(etcd=etcd) as restarts:
            use_provided_ca(etcd, "peer", "ours")
            etcd.wait_event("Deleting", "The peer CA is being rotated")
            etcd.wait_event("Applying", "which now issues the certificates")
            wait_rotated(etcd, "peer", old)
        assert len(restarts.order) == 6, restarts.order
        assert restarts.most_down == 1
    assert split_bundle(etcd.secret("peer-ca")["tls.crt"]) == split_bundle(provided_ca.cert_pem)
    assert signed_by(etcd.secret("peer")["tls.crt"], provided_ca.cert_pem)
    wait_certificate_served(etcd, PEER, inspect(etcd.secret("peer")["tls.crt"]).fingerprint)
    check_no_disruption(etcd, writers, before)


# --- Client certificates

CONSENT = {"allowRootForBindings": True}
LABEL, FINALIZER = "externaletcd.io/accept-clients-from", "externaletcd.io/client-secret-copies"


@pytest.fixture
def shop(bare_cluster: Cluster) -> Iterator[str]:
    """A second namespace that has not opted in to client Secrets."""
    with fresh_namespace(bare_cluster) as name:
        yield name


def set_opt_in(etcd: Etcd, namespace: str, *, agrees: bool = True) -> None:
    word = f"{LABEL}={etcd.namespace}" if agrees else f"{LABEL}-"
    etcd.cluster.kubectl("label", "namespace", namespace, word)


def copy_name(etcd: Etcd, client: str) -> str:
    return f"{etcd.namespace}.{etcd.name}-client-{client}"


def wait_copy(etcd: Etcd, namespace: str, client: str = "web") -> dict[str, bytes]:
    """Wait for a client's Secret copy, and return its data. The operator can take 30 s to notice a label."""
    manifest = etcd.cluster.wait_for_one(bool, "secrets", namespace, copy_name(etcd, client), timeout=60)
    return {key: base64.b64decode(value) for key, value in manifest["data"].items()}


def wait_no_copy(etcd: Etcd, namespace: str, client: str = "web") -> None:
    etcd.cluster.wait_until_gone("secrets", namespace, name=copy_name(etcd, client), timeout=60)


def wait_finalizer(etcd: Etcd, *, held: bool) -> None:
    etcd.wait(
        lambda observed: (FINALIZER in observed["metadata"].get("finalizers", [])) is held,
        what=f"held: {held}",
        timeout=60,
    )


def etcdctl(etcd: Etcd, namespace: str, secret: str, *arguments: str) -> str:
    """Run etcdctl in a pod in `namespace` that mounts only this Secret."""
    pod: Manifest = yaml.safe_load(yaml.safe_dump(pinned_etcdctl_pod(etcd.name)).replace(f"{etcd.name}-client", secret))
    name = pod["metadata"]["name"]
    if etcd.cluster.get("pods", namespace, name) is None:
        etcd.cluster.apply(pod, namespace=namespace)
    etcd.cluster.wait_for_one(is_ready_pod, "pods", namespace, name, timeout=60, what=f"{name} ready")
    return etcd.cluster.kubectl("-n", namespace, "exec", name, "--", *ETCDCTL, *arguments).strip()


def test_secret_copy_exists_only_while_namespace_opts_in(etcd: Etcd, shop: str) -> None:
    etcd.create(members=1, clients=[{"name": "web", "namespaces": [shop, "not-there"]}], accessControl=CONSENT)
    etcd.wait_condition(
        "ClientSecretSyncFailed", f"kubectl label namespace {shop} {LABEL}={etcd.namespace}", "not-there"
    )
    assert etcd.cluster.get("secrets", shop, copy_name(etcd, "web")) is None
    wait_finalizer(etcd, held=False)

    set_opt_in(etcd, shop)
    copy = wait_copy(etcd, shop)
    assert copy == etcd.secret("client-web")
    info = inspect(copy["tls.crt"])
    assert (info.common_name, info.client, info.server) == ("web", True, False)
    wait_finalizer(etcd, held=True)
    assert etcdctl(etcd, shop, copy_name(etcd, "web"), "put", "from-shop", "yes") == "OK"
    assert etcd.read("from-shop") == "yes"

    etcd.cluster.delete("secrets", shop, copy_name(etcd, "web"))  # Simulate an accidental deletion.
    assert wait_copy(etcd, shop) == copy

    set_opt_in(etcd, shop, agrees=False)
    wait_no_copy(etcd, shop)
    wait_finalizer(etcd, held=False)
    assert etcd.secret("client-web") == copy


def test_secrets_are_deleted_with_their_client_or_cluster(etcd: Etcd, shop: str) -> None:
    set_opt_in(etcd, shop)
    web, worker = ({"name": name, "namespaces": [shop]} for name in ("web", "worker"))
    etcd.create(members=1, clients=[web, worker], accessControl=CONSENT)
    wait_copy(etcd, shop)
    wait_copy(etcd, shop, "worker")
    assert etcd.secret("client-web")["tls.key"] != etcd.secret("client-worker")["tls.key"]

    etcd.patch({"spec": {"clients": [worker]}})
    wait_no_copy(etcd, shop)
    etcd.cluster.wait_until_gone("secrets", etcd.namespace, name="a-client-web")
    etcd.wait_reconciled()
    assert etcd.cluster.get("secrets", shop, copy_name(etcd, "worker"))

    etcd.delete()
    assert etcd.cluster.get("secrets", shop, copy_name(etcd, "worker")) is None
    etcd.cluster.wait_until_gone("secrets", etcd.namespace, name="a-client-worker")


def test_secret_copies_are_deleted_with_cluster_namespace(cluster: Cluster, shop: str) -> None:
    with fresh_namespace(cluster) as namespace:
        etcd = Etcd(cluster=cluster, namespace=namespace, name="a")
        set_opt_in(etcd, shop)
        etcd.create(members=1, clients=[{"name": "web", "namespaces": [shop]}], accessControl=CONSENT)
        wait_copy(etcd, shop)
    cluster.kubectl("delete", "namespace", namespace, "--ignore-not-found", "--wait=false")
    wait_no_copy(etcd, shop)
    cluster.wait_until_gone("etcdclusters", namespace)


def test_unowned_secret_is_kept_and_does_not_block_other_clients(etcd: Etcd, shop: str) -> None:
    set_opt_in(etcd, shop)
    unowned_secrets = [(shop, copy_name(etcd, "web")), (etcd.namespace, "a-client-batch")]
    for namespace, name in unowned_secrets:
        mine = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace}}
        etcd.cluster.apply({**mine, "stringData": {"whose": "mine"}})
    clients = [{"name": "web", "namespaces": [shop]}, {"name": "batch"}, {"name": "worker", "namespaces": [shop]}]
    etcd.create(members=1, clients=clients, accessControl=CONSENT)
    wait_copy(etcd, shop, "worker")
    etcd.wait_condition("ClientSecretSyncFailed", "a-client-batch", copy_name(etcd, "web"), timeout=30)
    etcd.put("still", "served")
    for namespace, name in unowned_secrets:
        manifest = etcd.cluster.get("secrets", namespace, name)
        assert manifest is not None
        assert set(manifest["data"]) == {"whose"}
        etcd.cluster.delete("secrets", namespace, name)
    assert wait_copy(etcd, shop) == etcd.secret("client-web")
    etcd.wait_reconciled()
    assert etcd.secret("client-batch")["endpoints"]


# --- Expired CAs


@dataclass(frozen=True, kw_only=True, slots=True)
class AgingCluster:
    """A paused cluster, with its identity and its CA certificates by side from before the pause."""

    etcd: Etcd
    identity: object
    cas: dict[str, bytes]


@pytest.fixture(scope="module")
def aging(installed: Cluster) -> Iterator[AgingCluster]:
    with fresh_namespace(installed) as namespace:
        etcd = Etcd(cluster=installed, namespace=namespace, name="a")
        etcd.create(tls={"caDuration": "10m", "caRenewBefore": "5m"})
        etcd.put("kept", "yes")
        cas = {side: etcd.secret(f"{side}-ca")["tls.crt"] for side in ("client", "peer")}
        before = identity(etcd)
        etcd.patch({"spec": {"paused": True, "tls": {"caDuration": "1000h"}}})
        yield AgingCluster(etcd=etcd, identity=before, cas=cas)


@pytest.fixture(scope="module", autouse=True)
def start_aging_early(request: pytest.FixtureRequest) -> None:
    if any("aging" in getattr(item, "fixturenames", ()) for item in request.session.items):
        request.getfixturevalue("aging")


def test_cas_that_expired_while_paused_are_replaced_immediately(aging: AgingCluster) -> None:
    """All TLS connections fail after expiry, so the operator must not wait for healthy members."""
    etcd, before, old = aging.etcd, aging.identity, aging.cas
    expired = max(inspect(certificate).not_after for certificate in old.values())
    threading.Event().wait((expired - datetime.now(UTC)).total_seconds() + 5)
    kill_operator(etcd.cluster)  # The operator may hold a certificate that was signed earlier.
    environment.wait_for_operator(etcd.cluster)
    etcd.patch({"spec": {"paused": False}})
    for side, certificate in old.items():
        wait_replaced(etcd, side, certificate)
    etcd.wait_reconciled()
    etcd.delete_client_pod()
    assert identity(etcd) == before
    assert etcd.read("kept") == "yes"
