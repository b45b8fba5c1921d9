"""A tool that deletes finished pods and Jobs at once, like kube-cleanup-operator or a Kyverno cleanup policy."""

from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from etcd_operator.core.kube.views import KubeObject, Pod
from model.simulator.store import Store
from model.simulator.watches import Watches


def delete_finished(store: Store, watches: Watches) -> None:
    """Delete the finished helper pods and Jobs. As in Kubernetes, a watch reports each change."""
    finished = [raw for raw in (*store.all("Pod"), *store.all("Job")) if _is_finished_helper(raw)]
    watches.record_changes()
    for raw in finished:
        store.delete(raw["kind"], raw["metadata"]["name"])


def _is_finished_helper(raw: Manifest) -> bool:
    item = KubeObject(raw)
    return PURPOSE_LABEL in item.labels and (Pod(raw).is_finished if item.kind == "Pod" else bool(item.conditions))
