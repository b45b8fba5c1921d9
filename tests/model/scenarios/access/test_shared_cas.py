"""Clusters in different namespaces get certificates from one client CA only if both agree."""

import base64
from collections.abc import Iterator
from copy import deepcopy
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.errors import KubeError, Unavailable
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.pki.inspection import key_matches, signed_by
from etcd_operator.core.pki.issuing import generate_ca
from model.scenarios.access.certificates import MANAGED, RENEWAL_DUE, certificate, data, phase, root
from model.scenarios.builders import condition
from model.simulator.issuer import Issuer, IssuerWorld
from model.simulator.operator import StoreKube
from support.fakes.issuers import hierarchy

PROVIDED = {"mode": "Provided", "secretRef": {"name": "our-ca"}}


def issuer(name: str, kind: str = "ClusterIssuer") -> Manifest:
    return {"mode": "Issuer", "issuerRef": {"name": name, "kind": kind}, "allowClusterIssuer": True}


CORP = issuer("corp")


def spec(client: Manifest = CORP, peer: Manifest = MANAGED, shared_with: str = "") -> EtcdClusterSpec:
    tls = {"peer": peer, "client": {"rotationGracePeriod": "0s", **client}, "sharedWithNamespaces": shared_with.split()}
    return EtcdClusterSpec.model_validate({"members": 1, "tls": tls})


class Tenants:
    """Two clusters that are reconciled independently. Issuers corp and alias have the same root."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, namespaces: tuple[str, str] = ("red", "blue")) -> None:
        self.first, self.second = self.worlds = [IssuerWorld(namespace) for namespace in namespaces]
        self.list_error: KubeError | None = None
        now, corp = self.first.now, self.first.issuers["corp"]
        issuers = {"corp": corp, "alias": Issuer(hierarchy(now, root=corp.ca.root)), "own": Issuer(hierarchy(now))}
        ca = generate_ca("ours", now, timedelta(days=3650))
        files = {"tls.crt": base64.b64encode(ca.cert_pem).decode(), "tls.key": base64.b64encode(ca.key_pem).decode()}
        for world in self.worlds:
            world.issuers = issuers
            metadata = {"name": "our-ca", "namespace": world.namespace}
            world.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": files})
        list_in_world = StoreKube.list

        async def list_all(kube: StoreKube, resource: Resource, namespace: str | None, **options: Any) -> Any:
            if resource.kind != "EtcdCluster":
                return await list_in_world(kube, resource, namespace, **options)
            if self.list_error:
                raise self.list_error
            return [deepcopy(item.cluster) for item in self.worlds if item.cluster and options["keep"](item.cluster)]

        monkeypatch.setattr(StoreKube, "list", list_all)

    def run(self, *ready: IssuerWorld) -> None:
        """Run both operators until neither writes, and assert which clusters are then Ready."""
        idle = 0
        for _ in range(300):
            writes = [world.reconcile() for world in self.worlds]
            for world in self.worlds:
                world.tick()
            idle = 0 if any(writes) else idle + 1
            if idle >= 6 and all(phase(world) == "Ready" for world in ready):
                break
        assert [world for world in self.worlds if phase(world) == "Ready"] == list(ready)

    def start_first(self, first: EtcdClusterSpec) -> None:
        self.first.apply(first)
        self.run(self.first)


@pytest.fixture
def tenants(monkeypatch: pytest.MonkeyPatch) -> Iterator[Tenants]:
    created = Tenants(monkeypatch)
    yield created
    for world in created.worlds:
        world.close()


def assert_refused(world: IssuerWorld) -> None:
    degraded = condition(world, "Degraded")
    assert (degraded["status"], degraded["reason"]) == ("True", "CertificateNotIssued")
    assert "sharedWithNamespaces" in degraded["message"]
    assert not world.store.all("CertificateRequest")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        pytest.param(spec(), spec(), id="client issuer"),
        pytest.param(spec(), spec(MANAGED, peer=CORP), id="peer issuer of the newcomer"),
        pytest.param(spec(MANAGED, peer=CORP), spec(), id="peer issuer of the first", marks=pytest.mark.slow),
        pytest.param(spec(), spec(shared_with="red"), id="only the newcomer agrees"),
        pytest.param(spec(shared_with="blue"), spec(), id="only the first agrees", marks=pytest.mark.slow),
        pytest.param(spec(PROVIDED), spec(PROVIDED), id="provided CA"),
    ],
)
def test_newcomer_gets_no_certificate(tenants: Tenants, first: EtcdClusterSpec, second: EtcdClusterSpec) -> None:
    tenants.start_first(first)
    tenants.second.apply(second)
    tenants.run(tenants.first)
    assert_refused(tenants.second)
    assert tenants.second.signed == 0
    assert not tenants.second.store.all("Pod")
    assert "red" not in condition(tenants.second, "Degraded")["message"].replace(",", " ").replace(".", " ").split()


def test_newcomer_never_has_a_key_for_another_issuer_with_the_same_root(tenants: Tenants) -> None:
    tenants.start_first(spec())
    second = tenants.second
    second.apply(spec(issuer("alias", "Issuer")))
    for _ in range(20):
        second.reconcile()
        second.tick()
        for request in second.store.all("CertificateRequest"):
            issued = base64.b64decode(request["status"]["certificate"])
            assert not any(key_matches(issued, key) for key in data(second, "a-request-keys").values())
    assert_refused(second)
    assert second.signed == 1


@pytest.mark.parametrize(
    ("first", "second"),
    [
        pytest.param(spec(issuer("corp", "Issuer")), spec(issuer("own", "Issuer")), id="separate CAs"),
        pytest.param(spec(MANAGED, peer=CORP), spec(MANAGED, peer=CORP), id="only peers share"),
    ],
)
def test_clusters_without_a_common_client_ca_run(
    tenants: Tenants, first: EtcdClusterSpec, second: EtcdClusterSpec
) -> None:
    tenants.first.apply(first)
    tenants.second.apply(second)
    tenants.run(*tenants.worlds)


def test_clusters_of_one_namespace_may_share(monkeypatch: pytest.MonkeyPatch) -> None:
    tenants = Tenants(monkeypatch, ("red", "red"))
    for world in tenants.worlds:
        world.apply(spec())
    tenants.run(*tenants.worlds)
    for world in tenants.worlds:
        world.close()


@pytest.mark.parametrize("second", [CORP, issuer("alias")], ids=["same issuer", "same root"])
def test_only_one_of_two_simultaneous_newcomers_is_accepted(tenants: Tenants, second: Manifest) -> None:
    tenants.first.apply(spec())
    tenants.second.now += timedelta(seconds=1)
    tenants.second.apply(spec(second))
    tenants.run(tenants.first)
    assert_refused(tenants.second)


def test_agreement_admits_the_newcomer_and_its_end_stops_no_renewal(tenants: Tenants) -> None:
    tenants.start_first(spec())
    tenants.second.apply(spec(shared_with="red"))
    tenants.run(tenants.first)
    tenants.first.apply(spec(shared_with="blue"))
    tenants.run(*tenants.worlds)

    for world in tenants.worlds:
        world.apply(spec())
        world.now += RENEWAL_DUE
    assert tenants.second.cluster is not None
    del tenants.second.cluster["status"]["internal"]["caReservations"]  # As after a restore of the Kubernetes objects.
    tenants.second.store.touch(tenants.second.cluster)
    tenants.run(*tenants.worlds)
    assert all(certificate(world, "a-server").not_after > world.now + RENEWAL_DUE for world in tenants.worlds)


def test_refusal_outlasts_the_deletion_of_the_first_cluster(tenants: Tenants) -> None:
    tenants.start_first(spec())
    tenants.second.apply(spec(shared_with="red"))
    tenants.run(tenants.first)
    tenants.first.delete("EtcdCluster", "a")
    tenants.run()
    tenants.start_first(spec())
    assert tenants.second.signed == 0


@pytest.mark.parametrize("source", [CORP, PROVIDED], ids=["issuer", "provided CA"])
def test_running_cluster_that_is_refused_a_new_ca_renews_with_its_old_one(tenants: Tenants, source: Manifest) -> None:
    second = tenants.second
    tenants.first.apply(spec(source))
    second.apply(spec(issuer("own")))
    tenants.run(*tenants.worlds)
    second.apply(spec(source))
    for world in tenants.worlds:
        world.now += RENEWAL_DUE
    tenants.run(tenants.first)
    assert_refused(second)
    assert data(second, "a-server")["ca.crt"] == root(second, "own")
    assert signed_by(data(second, "a-client")["tls.crt"], root(second, "own"))
    assert certificate(second, "a-client").not_after > second.now + RENEWAL_DUE


def test_edited_ca_secret_does_not_get_certificates_from_the_issuer_of_another_namespace(tenants: Tenants) -> None:
    second = tenants.second
    tenants.first.apply(spec())
    second.apply(spec(issuer("own")))
    tenants.run(*tenants.worlds)
    signed, forged = second.signed, base64.b64encode(b'{"name": "corp", "kind": "ClusterIssuer"}').decode()
    second.edit("Secret", "a-client-ca", {"data": {"tls.issuer": forged}})
    second.delete("Secret", "a-client")
    second.operator.restart()
    for _ in range(20):
        second.reconcile()
        assert all(item["spec"]["issuerRef"]["name"] == "own" for item in second.store.all("CertificateRequest"))
        second.tick()
    assert second.signed > signed


def test_nothing_is_requested_while_the_other_clusters_are_unknown(tenants: Tenants) -> None:
    tenants.list_error = Unavailable(status=500, reason="InternalError", message="injected")
    tenants.first.apply(spec())
    tenants.run()
    assert tenants.first.signed == 0
    assert "other namespaces" in condition(tenants.first, "Progressing")["message"]
    tenants.list_error = None
    tenants.run(tenants.first)
