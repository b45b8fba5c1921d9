"""Helpers that rotate the CAs of EtcdCluster `a`."""

from e2e.framework.cluster import Etcd

PEER, CLIENT = 2380, 2382


def rotate(etcd: Etcd, side: str, value: str) -> None:
    etcd.cluster.kubectl("-n", etcd.namespace, "annotate", "etcd/a", f"externaletcd.io/rotate-{side}-ca={value}")


def wait_rotated(etcd: Etcd, side: str, before: bytes) -> None:
    """Wait until the CA rotation has finished and the cluster is in steady state."""
    etcd.wait_condition("Rotating", timeout=30)
    wait_replaced(etcd, side, before)
    etcd.wait_reconciled()


def wait_replaced(etcd: Etcd, side: str, before: bytes) -> None:
    """Wait until the CA Secret contains only the new CA."""

    def has_single_ca(observed: dict[str, object]) -> bool:
        data = observed.get("data", {})
        return isinstance(data, dict) and set(data) == {"tls.crt", "tls.key"}

    etcd.cluster.wait_for_one(
        lambda observed: has_single_ca(observed) and etcd.secret(f"{side}-ca")["tls.crt"] != before,
        "secrets",
        etcd.namespace,
        f"a-{side}-ca",
        what=f"the {side} CA is rotated",
        timeout=180,
    )
