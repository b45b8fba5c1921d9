"""Tests of the fleet benchmark's counting and copies."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from devtools.bench import main
from devtools.bench.fleet import audit, copies, measure, simulation
from devtools.bench.fleet.digests import Digests
from devtools.bench.steady_state import Shape
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.kube.names import DIGEST
from etcd_operator.core.pki.issuing import generate_ca, issue
from etcd_operator.runtime.controller import Key
from etcd_operator.runtime.metrics import Metrics
from support import builders


def audit_line(verb: str, stage: str = "ResponseComplete", **target: str) -> str:
    return json.dumps({"verb": verb, "stage": stage, "requestURI": "/version", "objectRef": target}) + "\n"


def test_audit_log_counts_each_request_once(tmp_path: Path) -> None:
    path = tmp_path / "log"
    path.write_text(
        audit_line("watch", "ResponseStarted", resource="pods")
        + audit_line("patch", resource="etcdclusters", subresource="status", namespace="a")
        + audit_line("get")
        + audit_line("watch", resource="pods")
    )
    log = audit.AuditLog(path)
    requests = log.read_new()
    assert requests == [("watch", "pods", ""), ("patch", "etcdclusters/status", "a"), ("get", "/version", "")]
    assert audit.count_writes(requests) == 1
    assert log.read_new() == []


def test_incomplete_audit_line_is_read_when_it_is_complete(tmp_path: Path) -> None:
    path = tmp_path / "log"
    line = audit_line("create", resource="events")
    log = audit.AuditLog(path)
    path.write_text(line[:20])
    assert log.read_new() == []
    path.write_text(line)
    assert log.read_new() == [("create", "events", "")]


def test_ratio_compares_the_medians() -> None:
    assert measure.ratio([12.0, 90.0, 15.0], [10.0, 1.0, 11.0], rounds=3) == 1.5


@pytest.mark.parametrize(("loaded", "alone", "rounds"), [([1.0], [1.0, 1.0], 2), ([1.0], [], 1), ([], [], 0)])
def test_ratio_is_unknown_unless_all_rounds_finished(loaded: list[float], alone: list[float], rounds: int) -> None:
    assert measure.ratio(loaded, alone, rounds=rounds) is None


def test_only_ready_clusters_count_in_the_metrics() -> None:
    metrics = Metrics()
    for namespace, phase in {"a": "Ready", "b": "Unknown", "c": "Ready"}.items():
        metrics.record_object(Key("EtcdCluster", namespace, "etcd"), {"status": {"phase": phase}})
    assert measure.count_ready_series(metrics.text().decode()) == 2


def test_substitution_that_changes_the_length_is_refused() -> None:
    with pytest.raises(ValueError, match="another length"):
        copies.substitute(b"fleet-9", {b"fleet-9": b"fleet-10"})


def test_copied_certificate_is_valid_for_the_new_namespace() -> None:
    now = datetime.now(UTC)
    ca = generate_ca("ca", now, namespace="fleet-1")
    leaf = issue(
        ca, common_name="etcd", now=now, lifetime=timedelta(days=1), dns_names=["a.fleet-1"], server=True, client=True
    )
    secrets = {
        "ca": {"tls.crt": ca.cert_pem, "tls.key": ca.key_pem},
        "leaf": {"tls.crt": leaf.cert_pem, "tls.key": leaf.key_pem},
    }
    renamed = copies.rename_certificates(secrets, {b"fleet-1": b"fleet-2"})
    assert all(len(old) == len(new) for old, new in renamed.items())
    certificate = x509.load_pem_x509_certificate(renamed[leaf.cert_pem])
    certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(renamed[ca.cert_pem]))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["a.fleet-2"]


def test_digests_of_a_copy_can_replace_those_of_the_original() -> None:
    observed = builders.observation()
    digests = Digests(observed)
    secrets = {name: secret.data for name, secret in observed.objects.secrets.items()}
    original = digests.compute(observed.names.namespace, {}, secrets)
    copy = digests.compute("x" * len(observed.names.namespace), {observed.cluster.metadata.uid: "other"}, secrets)
    assert list(map(len, copy)) == list(map(len, original))
    stored = {live.annotations[DIGEST] for live in observed.objects.all() if DIGEST in live.annotations}
    assert stored
    assert stored <= set(original) - set(copy)


def test_simulated_cluster_is_valid() -> None:
    manifest = simulation.etcd_cluster("etcd", Shape(members=1, proxy=False))
    manifest["metadata"] |= {"namespace": "a", "uid": "1", "generation": 1}
    spec = EtcdCluster.model_validate(manifest).spec
    assert (spec.members, spec.proxy.enabled) == (1, False)


@pytest.mark.parametrize("argument", ["--sizes=0", "--sizes=1,2", "--stuck=-1", "--members=2"])
def test_invalid_argument_is_rejected(argument: str) -> None:
    with pytest.raises(SystemExit):
        main.parse(["fleet", argument])
