"""Changes that a user or a GitOps tool makes to a bound API server."""

from datetime import UTC, datetime, timedelta

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.pki.issuing import generate_ca, issue
from unit.controllers.binding.fakes import FakeKube, cluster, secret
from unit.controllers.binding.hosted_world import OLD_ETCD, HostedWorld

INTERNAL_URL, EXTERNAL_URL = "https://e.ns.svc:2379", "https://192.0.2.1:32400"
ACKNOWLEDGE = "externaletcd.io/acknowledge-stray-writes"


def overrides(*clusters: str) -> list[Manifest]:
    return [{"resource": "events", "clusterRef": {"name": name}} for name in clusters]


def add_second_cluster(kube: FakeKube, url: str = INTERNAL_URL) -> None:
    """Add the EtcdCluster `e`, and give both clusters certificates from one CA."""
    now = datetime.now(UTC)
    ca = generate_ca("shared", now)
    leaf = issue(ca, common_name="root", now=now, lifetime=timedelta(days=1), server=False, client=True)
    for name in "ae":
        kube.put("Secret", f"{name}-client", secret({"ca.crt": ca.cert_pem, "tls.crt": leaf.cert_pem, "tls.key": b"k"}))
    second = cluster()
    second["status"]["endpoints"] = {"client": url, "members": [], "external": [EXTERNAL_URL]}
    second["status"]["bootstrap"]["clusterID"] = "e1"
    kube.put("EtcdCluster", "e", second)


def held_clusters(kube: FakeKube) -> list[str]:
    return [entry["name"] for entry in status(kube).get("overrides", ())]


def status(kube: FakeKube) -> Manifest:
    return dict(kube.named("ApiServerBinding", "b").get("status", {}))


def set_overrides(kube: FakeKube, *clusters: str) -> None:
    live = kube.named("ApiServerBinding", "b")
    live["spec"]["overrides"] = overrides(*clusters)
    live["metadata"]["generation"] += 1


def sync_git(world: HostedWorld, *args: str, ready: bool = True, pod: str = "stray") -> Manifest:
    """Replace the arguments, and start a pod that has them."""
    world.container["args"] = list(args or [OLD_ETCD])
    world.record_revision()
    return world.start_pod(pod, ready=ready, uses_cluster=False)


def acknowledge(world: HostedWorld, incident: str = "") -> None:
    annotations = {ACKNOWLEDGE: incident or world.status["strayWrites"]["id"]}
    binding = world.kube.named("ApiServerBinding", "b")
    world.kube.put(
        "ApiServerBinding", "b", {**binding, "metadata": {**binding["metadata"], "annotations": annotations}}
    )
