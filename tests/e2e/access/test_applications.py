"""CoreDNS, Patroni, Traefik and Vault keep working without a restart, as their recipes configure them."""

import itertools
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import pytest

from e2e.framework.applications import Applications, cluster_network_prefix, restart_with, wait_for_cluster_version
from e2e.framework.cluster import Etcd
from e2e.framework.faults import wipe_data
from e2e.framework.rollouts import RESTART
from etcd_operator.core.pki.inspection import inspect
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow

SHORTEST_LIFETIME = {"certificateDuration": "10m", "renewBefore": "5m"}
#: A CoreDNS without the recipe's lifetime. Its failure shows that the test reaches the expiry.
CONTROL = {"name": "control", "permissions": [{"prefix": "/skydns/", "access": "Read"}]}


def test_programs_outlast_certificates_tokens_and_members(etcd: Etcd, local: LocalCluster, tmp_path: Path) -> None:
    with ExitStack() as cleanup:
        applications = Applications(etcd, cluster_network_prefix(local, tmp_path), tmp_path, cleanup)
        spec = applications.recipe("Recipes")["spec"]
        spec["clients"].append(CONTROL)
        spec["accessControl"]["passwordLogin"]["from"] = [{"ipBlock": {"cidr": "0.0.0.0/0"}}]  # A node has no labels.
        etcd.create(**spec, proxy={}, tls=SHORTEST_LIFETIME, options={"extra": {"auth-token-ttl": 120}})
        etcd.wait_reconciled()
        wait_for_cluster_version(etcd)
        checks = {
            "CoreDNS": applications.start_coredns("coredns", 15353),
            "control": applications.start_coredns("control", 15354),
            "Traefik": applications.start_traefik(),
            "Vault": applications.start_vault(),
        }
        applications.start_patroni()
        first_secrets = map(etcd.secret, ("server", "login", "client-vault", "client-control"))
        expiry = max(inspect(secret["tls.crt"]).not_after for secret in first_secrets)
        numbers = itertools.count(1)

        def check_all(stage: str) -> None:
            number = next(numbers)
            for client in ("vault", "control"):
                applications.mount(client)
            for name, check in checks.items():
                deadline = time.monotonic() + 60
                while not check(number):
                    assert time.monotonic() < deadline, f"{name} does not work {stage}"
                    time.sleep(1)

        check_all("at first")
        control = checks.pop("control")

        etcd.patch({"spec": {"clients": [*spec["clients"], {**CONTROL, "name": "added", "password": {}}]}})
        etcd.wait_reconciled()
        check_all("after a client was added")

        member_ids = {member["id"] for member in etcd.status()["members"]}
        wipe_data(etcd, local, etcd.status()["leader"])
        etcd.wait_status(
            lambda status: any(item.get("id") not in {None, *member_ids} for item in status["members"]), timeout=180
        )
        etcd.wait_three_ready()
        check_all("after a member was lost")

        while datetime.now(UTC) <= expiry:
            time.sleep(30)
            check_all("while certificates are renewed and tokens expire")

        restart_with(etcd, {"metadata": {"annotations": {RESTART: "1"}}})
        check_all("after the expiry and a rolling restart")
        assert not control(next(numbers))
