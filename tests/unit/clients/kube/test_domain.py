"""Tests for detecting the cluster domain from a pod's resolv.conf."""

from pathlib import Path

import pytest

from etcd_operator.clients.kube.domain import DEFAULT_CLUSTER_DOMAIN, cluster_domain


@pytest.mark.parametrize(
    ("searched", "domain"),
    [
        ("search ns.svc.k8s.example svc.k8s.example k8s.example corp.example", "k8s.example"),
        ("search corp.example ns.svc.k8s.example. svc.k8s.example.", "k8s.example"),
        ("search svc.k8s.example k8s.example", "k8s.example"),
        ("search ns.svc.old.example\nsearch ns.svc.k8s.example", "k8s.example"),
        ("search corp.example", DEFAULT_CLUSTER_DOMAIN),
        ("search a.b.svc.corp.example", DEFAULT_CLUSTER_DOMAIN),
        ("# search ns.svc.k8s.example", DEFAULT_CLUSTER_DOMAIN),
        ("", DEFAULT_CLUSTER_DOMAIN),
    ],
)
def test_domain_is_read_from_search_list(tmp_path: Path, searched: str, domain: str) -> None:
    resolv_conf = tmp_path / "resolv.conf"
    resolv_conf.write_text(f"nameserver 10.96.0.10\n\n{searched}\noptions ndots:5\n")
    assert cluster_domain(resolv_conf) == domain


def test_missing_resolv_conf_gives_default_domain(tmp_path: Path) -> None:
    assert cluster_domain(tmp_path / "none") == DEFAULT_CLUSTER_DOMAIN
