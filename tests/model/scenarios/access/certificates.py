"""Builders and checks for scenarios that issue or rotate certificates."""

from datetime import timedelta

from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.pki.inspection import CertInfo, inspect
from model.simulator.issuer import IssuerWorld
from model.simulator.tls import is_trusted
from model.simulator.world import World
from support.manifests import secret_data

GRACE = 5.0
MANAGED = {"mode": "Managed"}
RENEWAL_DUE, EXPIRED = timedelta(days=61), timedelta(days=91)


class TrustChecker:
    """A client that reloads its Secret as late as allowed, and asserts that all handshakes would succeed."""

    def __init__(self, world: World, secret: str = "a-client") -> None:
        self.world = world
        self.secret = secret
        self.read_at = world.now
        self.identity = self._read()

    def _read(self) -> TLSIdentity:
        data = secret_data(self.world.store.get("Secret", self.secret))
        return TLSIdentity(ca=data["ca.crt"], cert=data["tls.crt"], key=data["tls.key"])

    def check(self) -> None:
        if (self.world.now - self.read_at).total_seconds() >= GRACE - 1:
            self.identity, self.read_at = self._read(), self.world.now
        processes = list(self.world.etcd.processes.values())
        for one in processes:
            assert is_trusted(one.shows_clients, self.identity.ca), f"the client refuses {one.name}"
            assert is_trusted(self.identity.cert or b"", one.trusts_clients_of), f"{one.name} refuses the client"
            for other in processes:
                assert is_trusted(one.shows_peers, other.trusts_peers_of), f"{other.name} refuses {one.name}"


def request_rotation(world: World, side: str, value: str = "now") -> None:
    world.edit("EtcdCluster", "a", {"metadata": {"annotations": {f"externaletcd.io/rotate-{side}-ca": value}}})


def data(world: IssuerWorld, name: str) -> dict[str, bytes]:
    return secret_data(world.store.get("Secret", name))


def certificate(world: IssuerWorld, name: str) -> CertInfo:
    return inspect(data(world, name)["tls.crt"])


def phase(world: IssuerWorld) -> str:
    return str((world.cluster or {}).get("status", {}).get("phase"))


def root(world: IssuerWorld, issuer: str = "corp") -> bytes:
    return world.issuers[issuer].ca.root.cert_pem
