"""Tests of the configuration of local clusters with several control planes or an external etcd."""

from __future__ import annotations

import datetime
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, cast

import pytest
import yaml
from typer.testing import CliRunner

from localcluster import cli, cluster, state
from localcluster.errors import ClusterError
from localcluster.host import addresses, processes
from localcluster.kubernetes import external_etcd, kubeadm
from localcluster.kubernetes.addons import addons
from localcluster.kubernetes.kubectl import Kubectl
from localcluster.nodes import balancer
from localcluster.nodes.node import nodes_of
from localcluster.state import ClusterState

SERVERS = ("https://198.18.240.11:32379", "https://198.18.240.12:32379")
SINGLE_CONTROL_PLANE = ClusterState(name="dev", number=0, nodes=3)
HA = ClusterState(name="ha", number=1, nodes=4, control_planes=3)
NOON = datetime.datetime(2026, 1, 1, 12, 0, 0, 700000, tzinfo=datetime.UTC)
EXTERNAL = ClusterState(name="ex", number=2, nodes=1, etcd_servers=SERVERS)


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("EXTERNAL_ETCD_CACHE", str(tmp_path / "cache"))
    return tmp_path / "cache"


@pytest.fixture
def certs(tmp_path: Path) -> Path:
    folder = tmp_path / "certs"
    folder.mkdir()
    for name in external_etcd.FILES:
        (folder / name).write_text(name)
    return folder


def by_kind(text: str) -> dict[str, dict[str, Any]]:
    return {document["kind"]: document for document in yaml.safe_load_all(text)}


def record_of(name: str) -> dict[str, Any]:
    content: dict[str, Any] = json.loads((state.clusters_dir() / name / "cluster.json").read_text())
    return content


# State


def test_control_planes_and_etcd_servers_are_persisted() -> None:
    record = state.allocate("dev", 4, control_planes=3, etcd_servers=SERVERS)
    assert record == state.find("dev") == state.allocate("dev", None)
    assert (record.nodes, record.control_planes, record.etcd_servers) == (4, 3, SERVERS)


def test_node_count_defaults_to_control_plane_count() -> None:
    assert state.allocate("dev", None, control_planes=3).nodes == 3


@pytest.mark.parametrize("requested", ["1.31", "1.31.4", "v1.31.4"])
def test_cluster_keeps_its_kubernetes_version(requested: str) -> None:
    state.allocate("dev", 1, kubernetes=state.resolve_kubernetes(requested))
    assert state.allocate("dev", 2).kubernetes == "1.31.4"
    with pytest.raises(ClusterError, match=r"runs Kubernetes 1\.31\.4 and cannot change"):
        state.allocate("dev", None, kubernetes="1.34.3")


@pytest.mark.parametrize("requested", ["1.3", "1", "1.30", "1.31.0", "latest"])
def test_unavailable_kubernetes_version_is_rejected(requested: str) -> None:
    with pytest.raises(ClusterError, match=r"Use one of: 1\.31\.4, "):
        state.resolve_kubernetes(requested)


def test_unknown_record_fields_are_ignored() -> None:
    state.allocate("dev", 3)
    (state.clusters_dir() / "dev" / "cluster.json").write_text(json.dumps({**record_of("dev"), "colour": "red"}))
    assert state.find("dev") == SINGLE_CONTROL_PLANE


@pytest.mark.parametrize(
    ("wanted", "expected_text"),
    [
        ({"control_planes": 5}, "cannot change its number of control planes from 3 to 5"),
        ({"control_planes": 1}, "cannot change its number of control planes from 3 to 1"),
        (
            {"etcd_servers": SERVERS[:1]},
            "uses the etcd at https://198.18.240.11:32379, https://198.18.240.12:32379 and",
        ),
    ],
)
def test_control_planes_and_etcd_servers_are_immutable(wanted: dict[str, Any], expected_text: str) -> None:
    state.allocate("dev", 6, control_planes=3, etcd_servers=SERVERS)
    with pytest.raises(ClusterError, match=re.escape(expected_text)):
        state.allocate("dev", None, **wanted)
    assert state.allocate("dev", 7, control_planes=3, etcd_servers=SERVERS).nodes == 7


def test_stacked_cluster_cannot_switch_to_external_etcd() -> None:
    state.allocate("dev", 1)
    with pytest.raises(ClusterError, match="uses a stacked etcd and cannot move to another one"):
        state.allocate("dev", None, etcd_servers=SERVERS)


@pytest.mark.parametrize(
    ("nodes", "control_planes", "expected_text"),
    [
        (None, 0, "1 to 7 control planes"),
        (9, 8, "1 to 7 control planes"),
        (2, 3, "3 control planes require at least 3 nodes"),
    ],
)
def test_invalid_control_plane_count_is_rejected_without_side_effects(
    nodes: int | None, control_planes: int, expected_text: str, cache: Path
) -> None:
    with pytest.raises(ClusterError, match=expected_text):
        cluster.Cluster.up("dev", nodes, control_planes=control_planes)
    assert not cache.exists()


# Load balancer


def test_only_ha_cluster_has_balancer() -> None:
    assert balancer.for_cluster(SINGLE_CONTROL_PLANE) is None
    assert balancer.api_address(SINGLE_CONTROL_PLANE) == nodes_of(SINGLE_CONTROL_PLANE)[0].address
    assert balancer.api_address(HA) == "198.18.241.10"


def test_balancer_address_is_unique() -> None:
    node_addresses = {addresses.node_address(0, number) for number in range(1, addresses.MAX_NODES + 1)}
    assert addresses.balancer_address(0) not in node_addresses | {str(addresses.SWITCH), str(addresses.HOST)}


def test_balancer_targets_only_control_planes() -> None:
    config = balancer.config(balancer.Balancer(cluster=HA))
    servers = re.findall(r"^    server (\S+) (\S+)$", config, re.MULTILINE)
    assert servers == [(f"ha-{number}", f"198.18.241.{10 + number}:6443") for number in (1, 2, 3)]
    assert "bind 198.18.241.10:6443" in config
    assert "option httpchk GET /readyz" in config


def test_balancer_link_name_fits_linux_limit() -> None:
    last = ClusterState(name="z" * 30, number=addresses.MAX_CLUSTERS - 1, nodes=15, control_planes=7)
    assert len(balancer.Balancer(cluster=last).link) <= 15


def test_stopped_balancer_is_reported() -> None:
    assert balancer.find_problems(balancer.Balancer(cluster=HA), set()) == ["ha-balancer is not running"]


@pytest.mark.skipif(not hasattr(os, "pidfd_open"), reason="needs Linux, and a Python with pidfd support")
def test_process_is_running_only_if_it_matches_record(tmp_path: Path) -> None:
    record = tmp_path / "process.json"
    assert processes.read_running_pid(record, "it") is None
    sleeper = subprocess.Popen(["sleep", "60"])
    try:
        processes.write_record(record, sleeper.pid)
        assert processes.read_running_pid(record, "it") == sleeper.pid
        record.write_text(json.dumps({**json.loads(record.read_text()), "started": 1}))
        assert processes.read_running_pid(record, "it") is None
        processes.write_record(record, sleeper.pid)
        processes.kill(sleeper.pid, "it")
        assert processes.read_running_pid(record, "it") is None
    finally:
        sleeper.kill()
        sleeper.wait()


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_processes_are_found_by_their_root_folder(tmp_path: Path) -> None:
    assert os.getpid() in processes.rooted_in(Path("/"))
    assert processes.rooted_in(tmp_path) == []


# kubeadm


def test_ha_cluster_uses_balancer_and_leader_election() -> None:
    config = by_kind(kubeadm.init_config(nodes_of(HA)[0]))["ClusterConfiguration"]
    assert config["controlPlaneEndpoint"] == "198.18.241.10:6443"
    assert {"198.18.241.10", "198.18.241.11", "198.18.241.13"} <= set(config["apiServer"]["certSANs"])
    for program in ("controllerManager", "scheduler"):
        assert "leader-elect" not in {argument["name"] for argument in config[program]["extraArgs"]}


def test_single_control_plane_with_an_external_etcd_uses_leader_election() -> None:
    config = by_kind(kubeadm.init_config(nodes_of(EXTERNAL)[0]))["ClusterConfiguration"]
    assert "leader-elect" not in {argument["name"] for argument in config["controllerManager"]["extraArgs"]}


def test_single_control_plane_has_no_ha_settings() -> None:
    config = by_kind(kubeadm.init_config(nodes_of(SINGLE_CONTROL_PLANE)[0]))
    assert "controlPlaneEndpoint" not in config["ClusterConfiguration"]
    assert config["ClusterConfiguration"]["apiServer"]["certSANs"] == ["198.18.240.11", "localhost", "127.0.0.1"]
    assert config["ClusterConfiguration"]["scheduler"]["extraArgs"] == [{"name": "leader-elect", "value": "false"}]
    assert "certificateKey" not in config["InitConfiguration"]


def test_only_control_planes_join_with_local_api_endpoint() -> None:
    credentials = kubeadm.JoinCredentials(endpoint="198.18.241.10:6443", token="t", ca_hash="h", certificate_key="k")
    configs = [yaml.safe_load(kubeadm.join_config(node, credentials)) for node in nodes_of(HA)]
    assert configs[1]["controlPlane"] == {
        "localAPIEndpoint": {"advertiseAddress": "198.18.241.12", "bindPort": 6443},
        "certificateKey": "k",
    }
    assert configs[1]["nodeRegistration"]["taints"] == []
    assert "controlPlane" not in configs[3]
    assert {config["discovery"]["bootstrapToken"]["apiServerEndpoint"] for config in configs} == {"198.18.241.10:6443"}


def test_external_etcd_replaces_stacked_etcd() -> None:
    config = by_kind(kubeadm.init_config(nodes_of(EXTERNAL)[0]))["ClusterConfiguration"]["etcd"]
    assert config == {
        "external": {
            "endpoints": list(SERVERS),
            "caFile": "/etc/kubernetes/pki/etcd/ca.crt",
            "certFile": "/etc/kubernetes/pki/apiserver-etcd-client.crt",
            "keyFile": "/etc/kubernetes/pki/apiserver-etcd-client.key",
        }
    }


def test_ha_addons_tolerate_control_plane_failure() -> None:
    deployments = {
        document["metadata"]["name"]: document["spec"]
        for document in yaml.safe_load_all(addons(HA))
        if document["kind"] == "Deployment"
    }
    assert deployments["coredns"]["replicas"] == 2
    assert "podAntiAffinity" in deployments["coredns"]["template"]["spec"]["affinity"]
    for spec in deployments.values():
        pod = spec["template"]["spec"]
        assert all("tolerationSeconds" in t for t in pod["tolerations"] if t["effect"] == "NoExecute")
        assert {"name": "KUBERNETES_SERVICE_HOST", "value": "198.18.241.10"} in pod["containers"][0]["env"]
    assert "replicas: 1" in addons(SINGLE_CONTROL_PLANE)


# External etcd


def test_external_etcd_endpoints_and_certificates_are_read(certs: Path) -> None:
    etcd = external_etcd.read(",".join(SERVERS), certs)
    assert etcd == external_etcd.ExternalEtcd(
        servers=SERVERS, certificates={name: name.encode() for name in ("ca.crt", "tls.crt", "tls.key")}
    )
    assert external_etcd.read(None, None) is None


@pytest.mark.parametrize("only", ["--etcd-servers=https://198.18.240.11:2379", "--etcd-certs=/tmp"])
def test_etcd_servers_and_certs_are_required_together(only: str, cache: Path) -> None:
    result = CliRunner().invoke(cli.app, ["up", "--name", "dev", only])
    assert isinstance(result.exception, ClusterError)
    assert "both --etcd-servers and --etcd-certs" in str(result.exception)
    assert not cache.exists()


def test_missing_certificate_file_is_reported(certs: Path) -> None:
    (certs / "tls.key").unlink()
    with pytest.raises(ClusterError, match=r"has no tls\.key\. It must contain ca\.crt, tls\.crt, tls\.key"):
        external_etcd.read(SERVERS[0], certs)


@pytest.mark.parametrize(
    "url", ["", "198.18.240.11:2379", "http://a:2379", "https://a", "https://a:x", "https://a:1/b", "https://a:1,"]
)
def test_invalid_etcd_url_is_rejected(url: str, certs: Path) -> None:
    with pytest.raises(ClusterError, match="Invalid etcd endpoint"):
        external_etcd.read(url, certs)


def test_saved_certificates_are_installed_on_control_plane(certs: Path) -> None:
    etcd = external_etcd.read(",".join(SERVERS), certs)
    assert etcd is not None
    for _ in range(2):
        external_etcd.save_certificates(etcd, EXTERNAL)
    (node,) = nodes_of(EXTERNAL)
    external_etcd.install_certificates(node)
    key = node.kubernetes / "pki" / "apiserver-etcd-client.key"
    assert key.read_text() == "tls.key"
    assert key.stat().st_mode & 0o077 == 0
    assert (node.kubernetes / "pki" / "etcd" / "ca.crt").read_text() == "ca.crt"


def test_changed_certificates_are_rejected(certs: Path) -> None:
    for content, expect_error in (("one", False), ("two", True)):
        (certs / "tls.crt").write_text(content)
        etcd = external_etcd.read(",".join(SERVERS), certs)
        assert etcd is not None
        if expect_error:
            with pytest.raises(ClusterError, match="uses different etcd certificates"):
                external_etcd.save_certificates(etcd, EXTERNAL)
        else:
            external_etcd.save_certificates(etcd, EXTERNAL)


def test_missing_saved_certificates_are_reported() -> None:
    with pytest.raises(ClusterError, match="Pass --etcd-servers and --etcd-certs again"):
        external_etcd.install_certificates(nodes_of(EXTERNAL)[0])


def test_stacked_cluster_gets_no_external_certificates(cache: Path) -> None:
    external_etcd.install_certificates(nodes_of(HA)[0])
    assert not cache.exists()


class RecordingKubectl:
    """A fake kubectl that lists one namespace and records deletions."""

    def __init__(self, created: str) -> None:
        self.created = created
        self.deleted: list[str] = []

    def get(self, *_words: str) -> list[dict[str, Any]]:
        return [{"metadata": {"name": "kube-system", "creationTimestamp": self.created}}]

    def delete(self, kind: str, *args: str) -> None:
        self.deleted.append(" ".join((kind, *args)))


def test_only_objects_of_previous_cluster_are_deleted() -> None:
    nodes = nodes_of(ClusterState(name="ex", number=2, nodes=2, etcd_servers=SERVERS))
    nodes[0].folder.mkdir(parents=True)
    nodes[0].mark_joined()
    fresh, used = RecordingKubectl("2026-01-01T12:00:00Z"), RecordingKubectl("2026-01-01T11:59:59Z")
    for kubectl in (fresh, used):
        external_etcd.delete_stale_objects(cast(Kubectl, kubectl), nodes, NOON)
    assert fresh.deleted == []
    assert "configmaps -A --field-selector=metadata.name=kube-root-ca.crt" in used.deleted
    assert [args for args in used.deleted if args.startswith("nodes")] == ["nodes ex-2"]
    assert [args.split()[2] for args in used.deleted if args.startswith("pods")] == [
        f"--field-selector=spec.nodeName={node.name}" for node in nodes
    ]


# The command line


def test_cli_passes_options_to_cluster_up(certs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[tuple[Any, ...]] = []

    def up(name: str, nodes: int | None, _progress: object, **options: Any) -> cluster.Cluster:
        calls.append((name, nodes, options["control_planes"], options["etcd"] and options["etcd"].servers))
        return cluster.Cluster(state=HA)

    monkeypatch.setattr(cluster.Cluster, "up", up)
    monkeypatch.setattr("localcluster.host.prerequisites.problems", list)
    outside = ["--etcd-servers", ",".join(SERVERS), "--etcd-certs", str(certs)]
    for words in ([], ["--nodes", "4", "--control-planes", "3"], outside):
        assert CliRunner().invoke(cli.app, ["up", "--name", "ha", *words]).exit_code == 0
    assert calls == [("ha", None, None, None), ("ha", 4, 3, None), ("ha", None, None, SERVERS)]
