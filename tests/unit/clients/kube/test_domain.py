"""The DNS domain of a Kubernetes, as a pod's resolver tells it."""

from pathlib import Path

import pytest

from etcd_operator.clients.kube.domain import USUAL, cluster_domain


@pytest.mark.parametrize(
    ("searched", "domain"),
    [
        ("search ns.svc.k8s.example svc.k8s.example k8s.example corp.example", "k8s.example"),
        ("search corp.example ns.svc.k8s.example. svc.k8s.example.", "k8s.example"),
        ("search svc.k8s.example k8s.example", "k8s.example"),
        ("search ns.svc.old.example\nsearch ns.svc.k8s.example", "k8s.example"),
        ("search corp.example", USUAL),
        ("search a.b.svc.corp.example", USUAL),
        ("# search ns.svc.k8s.example", USUAL),
        ("", USUAL),
    ],
)
def test_the_domain_is_the_one_in_which_the_resolver_looks_for_services(
    tmp_path: Path, searched: str, domain: str
) -> None:
    resolv_conf = tmp_path / "resolv.conf"
    resolv_conf.write_text(f"nameserver 10.96.0.10\n\n{searched}\noptions ndots:5\n")
    assert cluster_domain(resolv_conf) == domain


def test_without_a_resolver_it_is_the_usual_one(tmp_path: Path) -> None:
    assert cluster_domain(tmp_path / "none") == USUAL
