"""A claim of another application is not deleted, and a copy of a cluster does not start."""

import json
from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from devtools.kube import Manifest
from e2e.cluster.helpers import pinned_pod_template, run
from e2e.framework.cluster import Etcd, fresh_namespace
from localcluster.cluster import Cluster as LocalCluster

pytestmark = pytest.mark.slow


def test_foreign_claim_survives_creating_and_deleting_the_cluster(etcd: Etcd) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "data-a-0", "namespace": etcd.namespace}
    etcd.cluster.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    before = etcd.cluster.get("persistentvolumeclaims", etcd.namespace, "data-a-0")
    etcd.apply(storage={"deletionPolicy": "Delete"})
    etcd.wait_condition("NameConflict", "data-a-0")
    etcd.delete()
    assert etcd.cluster.get("persistentvolumeclaims", etcd.namespace, "data-a-0") == before


def copy_objects(original: Etcd, copy: Etcd, plural: str, *, search_and_replace: bool) -> None:
    """Create the original's objects of one kind in the copy's namespace, without UIDs, owners and status."""
    exported = original.cluster.kubectl("-n", original.namespace, "get", plural, "-l", original.labels, "-o=json")
    if search_and_replace:
        exported = exported.replace(original.namespace, copy.namespace)
    for manifest in json.loads(exported)["items"]:
        metadata = {key: manifest["metadata"][key] for key in ("name", "labels", "annotations")}
        copy.cluster.apply({**manifest, "metadata": metadata}, namespace=copy.namespace)


def exit_message(pod: Manifest) -> str:
    for container in pod.get("status", {}).get("containerStatuses", []):
        terminated = container["state"].get("terminated") or container["lastState"].get("terminated") or {}
        return str(terminated.get("message", ""))
    return ""


@pytest.mark.parametrize(
    ("search_and_replace", "error"), [(False, "no such file or directory"), (True, "cannot fetch cluster info")]
)
def test_copy_in_another_namespace_does_not_start(
    etcd: Etcd, local: LocalCluster, search_and_replace: bool, error: str
) -> None:
    etcd.create(members=1, podTemplate=pinned_pod_template(local))
    with fresh_namespace(etcd.cluster) as namespace:
        copy = replace(etcd, namespace=namespace)
        # The pod gets its volume now, and waits for the ConfigMap until the data is in place.
        copy_objects(etcd, copy, "secrets,statefulsets", search_and_replace=search_and_replace)
        etcd.cluster.wait_for_one(lambda pod: "nodeName" in pod["spec"], "pods", namespace, "a-0")
        volume = PurePosixPath(copy.volume_folder("a-0")).parent
        run(local, f"cp -a {etcd.volume_folder('a-0')} {volume}/")
        copy_objects(etcd, copy, "configmaps", search_and_replace=search_and_replace)
        etcd.cluster.wait_for_one(lambda pod: error in exit_message(pod), "pods", namespace, "a-0")

        copy.apply(members=1)
        copy.wait_condition("CopiedData", "spec.bootstrap.from")
        etcd.cluster.wait_until_gone("statefulsets", namespace)
        assert set(copy.claims()) == {"data-a-0"}
        assert copy.condition("Available")["status"] == "False"
