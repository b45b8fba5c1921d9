"""Helpers for the tests of a cluster's own objects."""

from localcluster.cluster import Cluster as LocalCluster

OWNED = ("statefulsets", "configmaps", "services", "poddisruptionbudgets", "networkpolicies", "secrets", "pods")


def pinned_pod_template(local: LocalCluster) -> dict[str, object]:
    """Return a pod template pinned to the last node, so that the volumes of two clusters share a disk."""
    return {"spec": {"nodeSelector": {"kubernetes.io/hostname": local.nodes[-1].name}}}


def run(local: LocalCluster, script: str) -> None:
    """Run a shell script on the last node."""
    result = local.exec(local.nodes[-1].name, ["sh", "-ec", script])
    assert result.returncode == 0, result
