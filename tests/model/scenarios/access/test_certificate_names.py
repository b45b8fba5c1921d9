"""A change of a certificate's names keeps its key, so that no handshake fails while the kubelet mounts it."""

from contextlib import closing
from datetime import timedelta

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.core.pki.inspection import inspect
from model.scenarios.builders import run_until
from model.simulator.world import World
from support.manifests import secret_data


def server_secret(world: World) -> dict[str, bytes]:
    manifest = world.store.get("Secret", "a-server")
    return dict(secret_data(manifest)) if manifest else {}


def test_new_cluster_keeps_its_server_key_when_the_service_address_is_added() -> None:
    with closing(World()) as world:
        world.apply(EtcdClusterSpec(members=1))
        run_until(world, lambda: bool(server_secret(world)))
        first = server_secret(world)
        world.settle()
        assert inspect(server_secret(world)["tls.crt"]).names > inspect(first["tls.crt"]).names
        assert server_secret(world)["tls.key"] == first["tls.key"]


@pytest.mark.parametrize(("age_days", "is_renewed"), [(10, False), (61, True)])
def test_new_name_does_not_postpone_the_replacement_of_the_key(age_days: int, is_renewed: bool) -> None:
    with closing(World()) as world:
        world.apply(EtcdClusterSpec(members=1))
        world.settle()
        before = server_secret(world)
        world.tick(timedelta(days=age_days).total_seconds())
        world.apply(EtcdClusterSpec.model_validate({"members": 1, "tls": {"client": {"extraSANs": ["etcd.example"]}}}))
        world.settle()
        after = server_secret(world)
        assert "etcd.example" in inspect(after["tls.crt"]).names
        assert (after["tls.key"] != before["tls.key"]) == is_renewed
        assert (inspect(after["tls.crt"]).not_after != inspect(before["tls.crt"]).not_after) == is_renewed
