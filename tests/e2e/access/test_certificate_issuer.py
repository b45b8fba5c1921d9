"""The real cert-manager issues all certificates from an intermediate CA."""

import asyncio
import json
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from devtools.hosted import HostedApiServer
from e2e.framework.backups import apply_backup, restore, wait_backup_state, wait_restore_state
from e2e.framework.cert_manager import CertManager, temporary_cert_manager
from e2e.framework.cluster import Etcd, identity
from e2e.framework.hosted import Binding
from e2e.framework.rollouts import Restarts, uids
from e2e.framework.rotation import PEER, rotate
from e2e.framework.writers import run_writers
from etcd_operator.clients.etcd.handshake import probe_tls
from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.pki.inspection import inspect, signed_by
from support.fakes.issuers import hierarchy

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Unverified HTTPS request")]

CORP = {"mode": "Issuer", "issuerRef": {"name": "corp"}}


@pytest.fixture
def cert_manager(etcd: Etcd) -> Iterator[CertManager]:
    with temporary_cert_manager(etcd.cluster, etcd.namespace) as manager:
        yield manager


def wait_issued_by(etcd: Etcd, root: bytes, *secrets: str) -> None:
    """Wait until these Secrets trust only `root`, and the cluster is Ready."""

    def is_done(status: dict[str, object]) -> bool:
        return status.get("phase") == "Ready" and all(etcd.secret(name)["ca.crt"] == root for name in secrets)

    etcd.wait_status(is_done, what="the certificates come from the issuer", timeout=180)
    assert all(signed_by(etcd.secret(name)["tls.crt"], root) for name in secrets)


def deny_requests(manager: CertManager) -> None:
    denied = {"type": "Denied", "status": "True", "reason": "Policy", "message": "Not on Fridays"}
    patch = json.dumps({"status": {"conditions": [denied]}})
    manager.cluster.kubectl(
        "-n", manager.namespace, "patch", *manager.requests(), "--subresource=status", "--type=merge", "-p", patch
    )


def is_accepted_as_peer(etcd: Etcd, secret: str) -> bool:
    data = etcd.secret(secret)
    target = f"{etcd.pods()['a-0']['status']['podIP']}:{PEER}"
    tls = TLSIdentity(ca=data["ca.crt"], cert=data["tls.crt"], key=data["tls.key"])
    return asyncio.run(probe_tls({"a-0": (target, tls)}, timeout=10))["a-0"].accepted


def test_cluster_is_created_heals_and_follows_a_new_root(etcd: Etcd, cert_manager: CertManager) -> None:
    ca = hierarchy(datetime.now(UTC))
    etcd.apply(tls={"peer": CORP, "client": CORP}, clients=[{"name": "app"}])
    etcd.wait_condition("CertificateNotIssued", "cert-manager is not installed")
    cert_manager.install_crds()
    cert_manager.apply_issuer("corp", ca)
    cert_manager.start(approves=False)
    etcd.wait_condition("CertificateNotIssued", "waiting for approval", timeout=40)
    deny_requests(cert_manager)
    etcd.wait_condition("CertificateNotIssued", "was denied. Not on Fridays", timeout=40)
    assert not etcd.pods()
    cert_manager.start()
    etcd.cluster.kubectl("-n", etcd.namespace, "delete", *cert_manager.requests())
    wait_issued_by(etcd, ca.root.cert_pem, "peer", "server", "client", "client-app")
    etcd.put("kept", "yes")
    assert inspect(etcd.secret("client-app")["tls.crt"]).common_name == "app"
    assert is_accepted_as_peer(etcd, "peer")
    assert not is_accepted_as_peer(etcd, "client")

    cert_manager.stop()
    etcd.patch({"spec": {"tls": {"client": {"extraSANs": ["etcd.example.com"]}}}})
    etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, "data-a-1")
    etcd.wait_replaced("a-1", etcd.kill("a-1", grace=0))
    etcd.wait_condition("CertificateNotIssued", "a-server", "stay in use", timeout=90)
    etcd.wait_three_ready()
    pods = uids(etcd)
    cert_manager.start()
    wait_issued_by(etcd, ca.root.cert_pem, "server")
    assert "etcd.example.com" in inspect(etcd.secret("server")["tls.crt"]).names
    assert uids(etcd) == pods

    before, new_ca = identity(etcd), hierarchy(datetime.now(UTC))
    with run_writers(etcd) as writers, Restarts(etcd=etcd) as restarts:
        cert_manager.apply_issuer("corp", new_ca)
        rotate(etcd, "peer", "now")
        wait_issued_by(etcd, new_ca.root.cert_pem, "peer")
    writers.check()
    assert (len(restarts.order), restarts.most_down) == (6, 1)
    assert (identity(etcd), etcd.read("kept")) == (before, "yes")
    assert not cert_manager.requests()


def test_helpers_and_bindings_work_after_a_switch_to_an_issuer(etcd: Etcd, cert_manager: CertManager) -> None:
    """The issuer does not know its root CA."""
    ca = hierarchy(datetime.now(UTC))
    cert_manager.install_crds()
    cert_manager.apply_issuer("corp", ca, kind="ClusterIssuer", knows_root=False)
    cert_manager.start()
    source = {"mode": "Issuer", "issuerRef": {"name": "corp", "kind": "ClusterIssuer"}, "allowClusterIssuer": True}
    roots = {"caRef": {"name": "roots"}}
    metadata = {"name": "roots", "namespace": etcd.namespace}
    data = {"ca.crt": ca.root.cert_pem.decode()}
    etcd.cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})
    etcd.create(members=1, tls={"peer": source | roots, "client": {"rotationGracePeriod": "1s"}})
    etcd.patch({"spec": {"tls": {"client": source}}})
    etcd.wait_condition("CertificateNotIssued", "did not return its root CA", timeout=30)
    etcd.patch({"spec": {"tls": {"client": roots}}})
    wait_issued_by(etcd, ca.root.cert_pem, "peer", "server", "client")
    assert not etcd.secret("client-ca").get("tls.key")

    etcd.put("greeting", "old")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "backups", "namespace": etcd.namespace}
    etcd.cluster.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim})
    store = {"volume": {"claimName": "backups"}}
    apply_backup(etcd, "old", store)
    wait_backup_state(etcd, "old", "Completed", timeout=90)
    etcd.put("greeting", "new")
    restore(etcd, "back", **{"clusterRef": {"name": "a"}, "from": {"store": store, "name": "old"}})
    wait_restore_state(etcd, "back", "Completed")
    assert etcd.read("greeting") == "old"

    server = HostedApiServer(cluster=etcd.cluster, namespace=etcd.namespace)
    etcd.cluster.apply(*server.manifests())
    binding = Binding(cluster=etcd.cluster, namespace=etcd.namespace)
    binding.apply()
    binding.wait_reason("Bound", "2 of 2 instances are ready", timeout=180)
    server.put("kept")
