"""The guide finds etcd's addresses in the pod that kubeadm generates."""

import os
import subprocess
from pathlib import Path

import yaml

from devtools.project import ROOT
from integration.kubectl import Kubectl
from localcluster import versions
from localcluster.build.artifacts import ensure_kubeadm
from localcluster.progress import Progress
from support.docs import kubectl_commands

GUIDE = ROOT / "docs" / "content" / "how-to" / "back-up-unmanaged.md"


def test_addresses_are_those_that_etcd_advertises(kubectl: Kubectl, tmp_path: Path) -> None:
    """On a host with a private network, the pod has the node's other address."""
    node = {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "192.0.2.11"}}
    cluster = {"kind": "ClusterConfiguration", "kubernetesVersion": versions.KUBERNETES}
    config = tmp_path / "kubeadm.yaml"
    config.write_text(yaml.safe_dump_all({"apiVersion": "kubeadm.k8s.io/v1beta4", **item} for item in (node, cluster)))
    command = [str(ensure_kubeadm(Progress())), "init", "phase", "etcd", "local", "--dry-run", f"--config={config}"]
    subprocess.run(command, env={**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(tmp_path)}, check=True, timeout=60)
    pod = yaml.safe_load((tmp_path / "etcd.yaml").read_text())
    pod["metadata"]["namespace"] = kubectl.namespace
    assert kubectl("create", "-f", "-", stdin=pod).returncode == 0
    kubectl.ok("patch", "pod", "etcd", "--subresource=status", "--type=merge", '-p={"status":{"podIP":"203.0.113.1"}}')

    (arguments,) = (words for words in kubectl_commands(GUIDE.read_text(), "get") if "component=etcd" in words)
    assert kubectl.ok("get", *arguments).split() == ["https://192.0.2.11:2379"]
