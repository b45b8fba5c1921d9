"""Stand-ins for other tools in a namespace: a policy engine, and a cleaner of finished pods and Jobs."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from devtools.kube import Cluster, Manifest, is_true, path_of
from etcd_operator.core.kube.pod_security import restricted_container, restricted_pod
from support.pod_policies import COMMON_RULES, PROBES_ERROR, pod_policy

#: How long one watch of the cleaner lasts. It notices the end of the test only between watches.
_WATCH_SECONDS = 3.0


@contextmanager
def enforce_common_policies(cluster: Cluster, namespace: str) -> Iterator[None]:
    """Reject pods that break `COMMON_RULES`. The block starts once a pod without probes is rejected."""
    container = {"name": "a", "image": "a", "securityContext": restricted_container()}
    spec = {"securityContext": restricted_pod(1000), "containers": [container]}
    unprobed = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "unprobed"}, "spec": spec}
    with ExitStack() as stack:
        for manifest in pod_policy(namespace, COMMON_RULES):
            cluster.apply(manifest)
            stack.callback(cluster.kubectl, "delete", manifest["kind"], manifest["metadata"]["name"])
        path, deadline = f"{path_of('pods', namespace)}?dryRun=All", time.monotonic() + 60
        while PROBES_ERROR not in (answer := cluster.request("POST", path, json=unprobed).text):
            assert time.monotonic() < deadline, answer
            time.sleep(0.2)
        yield


@contextmanager
def run_cleaner(cluster: Cluster, namespace: str) -> Iterator[list[str]]:
    """Delete each finished pod and Job at once. Yield a growing list of their names, such as `pods/a-0-restore`."""
    stop, deleted = threading.Event(), list[str]()

    def clean(plural: str) -> None:
        client = cluster.clone()
        while not stop.is_set():
            for snapshot in client.snapshots(plural, namespace, timeout=_WATCH_SECONDS):
                for name, item in snapshot.items():
                    if _is_finished(item) and "deletionTimestamp" not in item["metadata"]:
                        # Without the UID, a late request would delete a running successor with the same name.
                        options = {"propagationPolicy": "Background", "preconditions": {"uid": item["metadata"]["uid"]}}
                        if client.request("DELETE", path_of(plural, namespace, name), json=options).ok:
                            deleted.append(f"{plural}/{name}")

    with ThreadPoolExecutor() as threads:
        cleaners = [threads.submit(clean, plural) for plural in ("pods", "jobs")]
        try:
            yield deleted
        finally:
            stop.set()
        for cleaner in cleaners:
            cleaner.result()


def _is_finished(item: Manifest) -> bool:
    status = item.get("status", {})
    # The operator acts on a container's exit, which the kubelet reports before the phase. If the staging pods exit
    # together, a cleaner that waits for the phase never gets one.
    if item["metadata"]["name"].endswith("-restore") and (containers := status.get("containerStatuses")):
        return all("terminated" in container["state"] for container in containers)
    return status.get("phase") in ("Succeeded", "Failed") or is_true(item, "Complete") or is_true(item, "Failed")
