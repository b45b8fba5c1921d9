"""An ApiServerBinding keeps a hosted kube-apiserver configured for its etcd. Invalid bindings are rejected."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from devtools.hosted import CONTROLLERS, LABELS, NAME, HostedApiServer
from e2e.access.helpers import PROXY, ROLLOUT_TIMEOUT_SECONDS, binding_of, etcd_of
from e2e.framework.cluster import OPERATOR, Cluster, Etcd, Manifest, fresh_namespace, is_ready_pod, suspend_operator
from e2e.framework.hosted import Binding, all_use_servers
from e2e.framework.hosted_workload import run_workload
from e2e.framework.volumes import discard_volumes
from etcd_operator.controllers.binding.state.client_config import CA_DIGEST_ANNOTATION
from etcd_operator.core.pki.inspection import ca_bundle_digest

TLS = {"client": {"rotationGracePeriod": "20s"}}
#: Field manager of the tests' requests.
TEST_FIELD_MANAGER = "pykube-ng"


pytestmark = pytest.mark.filterwarnings("ignore:Unverified HTTPS request")


@pytest.fixture(scope="module")
def hosted(installed: Cluster) -> Iterator[HostedApiServer]:
    """A kube-apiserver with one ConfigMap, bound to EtcdCluster `a` through the proxy. Tests restore this state."""
    with fresh_namespace(installed) as namespace:
        etcd = Etcd(cluster=installed, namespace=namespace, name="a")
        etcd.apply(proxy=PROXY, tls=TLS)
        server = HostedApiServer(cluster=installed, namespace=namespace)
        installed.apply(*server.manifests())
        binding = Binding(cluster=installed, namespace=namespace)
        binding.apply()
        etcd.wait_available()
        binding.wait_reason(
            "Bound", "2 of 2 instances are ready and use EtcdCluster a", timeout=ROLLOUT_TIMEOUT_SECONDS
        )
        server.put("kept")
        installed.apply(*server.controllers())
        for name in CONTROLLERS:
            installed.wait_for_one(
                lambda observed: observed.get("status", {}).get("readyReplicas") == 1,
                "deployments",
                namespace,
                name,
                timeout=120,
            )
        yield server


def proxy_url(hosted: HostedApiServer) -> str:
    return f"https://a.{hosted.namespace}.svc:2379"


def members(hosted: HostedApiServer, count: int) -> str:
    domain = f"a-peers.{hosted.namespace}.svc.cluster.local:2379"
    return ",".join(f"https://a-{ordinal}.{domain}" for ordinal in range(count))


def wait_running(hosted: HostedApiServer, servers: str) -> None:
    hosted.cluster.wait_for(
        lambda observed: all_use_servers(observed, servers),
        "pods",
        hosted.namespace,
        labels=LABELS,
        what=f"all API servers use {servers}",
        timeout=ROLLOUT_TIMEOUT_SECONDS,
    )


def test_binding_keeps_other_arguments_and_reports_status(hosted: HostedApiServer) -> None:
    arguments = hosted.arguments()
    assert arguments[: len(arguments) - 5] == hosted.manifests()[1]["spec"]["template"]["spec"]["containers"][0]["args"]
    manifest = hosted.cluster.get("apiserverbindings", hosted.namespace, "hosted")
    assert manifest is not None
    status = manifest["status"]
    assert status["arguments"] == arguments[-5:]
    assert (status["readyInstances"], status["target"], status["secretName"]) == (
        "2/2",
        f"deployment/{NAME}",
        "a-client",
    )
    assert [item["etcdServers"] for item in status["instances"]] == [proxy_url(hosted)] * 2
    client_pods = hosted.cluster.list("pods", hosted.namespace, labels=f"{LABELS},externaletcd.io/client-of=a")
    assert set(hosted.pods()) <= {pod["metadata"]["name"] for pod in client_pods}
    line = hosted.cluster.kubectl("-n", hosted.namespace, "get", "apibind", "hosted", "--no-headers").split()
    assert line[:6] == ["hosted", "a", f"deployment/{NAME}", "Proxy", "2/2", "Bound"]


@pytest.mark.slow
@pytest.mark.alone
def test_member_changes_do_not_restart_proxied_api_servers(hosted: HostedApiServer) -> None:
    etcd, before = etcd_of(hosted), hosted.deployment()["metadata"]["generation"]
    with run_workload(hosted) as workload:
        for count in (5, 3):
            etcd.apply(members=count, proxy=PROXY, tls=TLS)
            etcd.wait_reconciled()
        kill_and_restart(etcd)
        lose_a_member(etcd)
    workload.check()
    workload.check_gap()
    workload.elections.check_leaders_unchanged()
    assert hosted.deployment()["metadata"]["generation"] == before


def kill_and_restart(etcd: Etcd) -> None:
    """Kill one member, then perform a rolling restart."""
    etcd.kill("a-0", grace=0)
    etcd.wait_three_ready()
    uids = {name: pod["metadata"]["uid"] for name, pod in etcd.pods().items()}
    annotate(etcd, "restart")
    for name, uid in uids.items():
        etcd.wait_replaced(name, uid, timeout=ROLLOUT_TIMEOUT_SECONDS)
    etcd.wait_reconciled()


def lose_a_member(etcd: Etcd) -> None:
    """Delete a member's data, and wait until the member is replaced."""
    lost = etcd.member_ids()["a-1"]
    etcd.cluster.delete("persistentvolumeclaims", etcd.namespace, "data-a-1")
    etcd.kill("a-1", grace=0)
    etcd.wait_status(lambda current: lost not in str(current["members"]), what="a-1 removed", timeout=90)
    etcd.wait_reconciled()


@pytest.mark.slow
@pytest.mark.alone
def test_rotated_ca_reaches_all_api_servers(hosted: HostedApiServer) -> None:
    with run_workload(hosted) as workload:
        rotate(hosted)
    workload.check()
    workload.elections.check_leaders_unchanged()
    wait_old_ca_dropped(hosted)


def rotate(hosted: HostedApiServer) -> None:
    """Rotate the client CA, and wait until all API servers have restarted."""
    etcd = etcd_of(hosted)
    old_ca = etcd.secret("client")["ca.crt"]
    annotate(etcd, "rotate-client-ca")
    etcd.cluster.wait_for_one(
        lambda _: etcd.secret("client")["ca.crt"] != old_ca, "secrets", etcd.namespace, "a-client", timeout=30
    )
    binding_of(hosted).wait_reason("Updating")
    binding_of(hosted).wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)
    etcd.wait_reconciled(timeout=ROLLOUT_TIMEOUT_SECONDS)


def wait_old_ca_dropped(hosted: HostedApiServer) -> None:
    """Wait for the rollout that follows a rotation, when the old CA leaves the client Secret."""
    digest = ca_bundle_digest(etcd_of(hosted).secret("client")["ca.crt"])

    def is_current(pod: Manifest) -> bool:
        return is_ready_pod(pod) and pod["metadata"].get("annotations", {}).get(CA_DIGEST_ANNOTATION) == digest

    hosted.cluster.wait_for(
        lambda pods: bool(pods) and all(map(is_current, pods.values())),
        "pods",
        hosted.namespace,
        labels=LABELS,
        what="all API servers have the current CA bundle",
        timeout=ROLLOUT_TIMEOUT_SECONDS,
    )
    binding_of(hosted).wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)


def annotate(etcd: Etcd, what: str) -> None:
    """Request an operation by setting its annotation to a new value."""
    words = ("annotate", "--overwrite", "etcd/a", f"externaletcd.io/{what}={time.time_ns()}")
    etcd.cluster.kubectl("-n", etcd.namespace, *words)


def check_switch(hosted: HostedApiServer, before: str, after: str) -> None:
    """Change the binding's spec.endpoints under load."""
    ensure_endpoints(hosted, before)
    with run_workload(hosted) as workload:
        ensure_endpoints(hosted, after)
    workload.check()
    workload.elections.check_leaders_unchanged()


def ensure_endpoints(hosted: HostedApiServer, endpoints: str) -> None:
    binding_of(hosted).apply(endpoints=endpoints)
    wait_running(hosted, members(hosted, 3) if endpoints == "Members" else proxy_url(hosted))
    binding_of(hosted).wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)


@pytest.fixture(scope="class")
def proxy_mode_afterward(hosted: HostedApiServer) -> Iterator[None]:
    yield
    ensure_endpoints(hosted, "Proxy")


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.usefixtures("proxy_mode_afterward")
class TestMembersMode:
    def test_switch_from_the_proxy_loses_no_writes(self, hosted: HostedApiServer) -> None:
        check_switch(hosted, "Proxy", "Members")

    def test_member_failures_are_tolerated(self, hosted: HostedApiServer) -> None:
        ensure_endpoints(hosted, "Members")
        with run_workload(hosted) as workload:
            kill_and_restart(etcd_of(hosted))
            lose_a_member(etcd_of(hosted))
        workload.check()
        workload.check_gap()
        workload.elections.check_leaders_unchanged()

    def test_rotated_ca_reaches_all_api_servers(self, hosted: HostedApiServer) -> None:
        ensure_endpoints(hosted, "Members")
        with run_workload(hosted) as workload:
            rotate(hosted)
        workload.check()
        workload.elections.check_leaders_unchanged()
        wait_old_ca_dropped(hosted)

    def test_api_servers_follow_scaling(self, hosted: HostedApiServer) -> None:
        ensure_endpoints(hosted, "Members")
        with run_workload(hosted) as workload:
            for count in (5, 3):
                etcd_of(hosted).apply(members=count, proxy=PROXY, tls=TLS)
                wait_running(hosted, members(hosted, count))
        workload.check()
        workload.elections.check_leaders_unchanged()
        assert "kept" in hosted.names()
        etcd_of(hosted).wait_reconciled()

    def test_switch_to_the_proxy_loses_no_writes(self, hosted: HostedApiServer) -> None:
        check_switch(hosted, "Members", "Proxy")


@pytest.mark.slow
def test_drift_is_corrected_and_repeated_drift_is_reported(hosted: HostedApiServer) -> None:
    binding, bound_arguments = binding_of(hosted), hosted.arguments()
    moved = hosted.deployment()
    arguments_of(moved).append("--etcd-prefix=/stray")
    path = f"/apis/apps/v1/namespaces/{hosted.namespace}/deployments/{NAME}"
    assert "would be stranded" in hosted.cluster.request("PUT", path, json=moved).text
    for _ in range(3):
        set_arguments(hosted, [item for item in bound_arguments if not item.startswith("--etcd-prefix")])
        hosted.cluster.wait_for_one(
            lambda observed: sorted(arguments_of(observed)) == sorted(bound_arguments),
            "deployments",
            hosted.namespace,
            NAME,
            what="arguments corrected",
            timeout=60,
        )
    set_arguments(hosted, [item for item in bound_arguments if not item.startswith("--etcd-prefix")])
    binding.wait_reason("RepeatedDrift", TEST_FIELD_MANAGER, NAME)
    set_arguments(hosted, bound_arguments)
    hosted.cluster.wait_for(
        lambda events: any(f"{TEST_FIELD_MANAGER} had changed" in event["message"] for event in events.values()),
        "events",
        hosted.namespace,
        fields="involvedObject.kind=ApiServerBinding,reason=DriftCorrected",
        what="DriftCorrected event",
    )
    binding.wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)


@pytest.mark.slow
@pytest.mark.alone
def test_rollout_to_another_prefix_during_an_operator_outage_is_reported(hosted: HostedApiServer) -> None:
    cluster, binding, bound_arguments = hosted.cluster, binding_of(hosted), hosted.arguments()
    binding.wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)
    with suspend_operator(cluster):
        set_arguments(hosted, [*bound_arguments, "--etcd-prefix=/stray"])
        cluster.wait_for(
            lambda pods: "/stray" in json.dumps(list(pods.values())),
            "pods",
            hosted.namespace,
            labels=LABELS,
            what="a stray pod exists",
        )
        cluster.kubectl("-n", hosted.namespace, "rollout", "undo", f"deployment/{NAME}")
        cluster.wait_for(
            lambda pods: "/stray" not in json.dumps(list(pods.values())),
            "pods",
            hosted.namespace,
            labels=LABELS,
            what="the stray pod is gone",
            timeout=ROLLOUT_TIMEOUT_SECONDS,
        )
    incident = binding.wait_reason("StrayWrites", "prefix /stray")["status"]["strayWrites"]["id"]
    acknowledgement = f"externaletcd.io/acknowledge-stray-writes={incident}"
    cluster.kubectl("-n", hosted.namespace, "annotate", "apibind/hosted", acknowledgement)
    binding.wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)


def set_arguments(hosted: HostedApiServer, arguments: list[str]) -> None:
    """Edit the workload as in an installation without the admission policy, which exempts this user."""
    user = {"Impersonate-User": f"test:{OPERATOR}", "Impersonate-Group": "system:masters"}
    patch = [{"op": "replace", "path": "/spec/template/spec/containers/0/args", "value": arguments}]
    response = hosted.cluster.request(
        "PATCH",
        f"/apis/apps/v1/namespaces/{hosted.namespace}/deployments/{NAME}",
        data=json.dumps(patch),
        headers={"Content-Type": "application/json-patch+json", **user},
    )
    response.raise_for_status()


def arguments_of(deployment: Manifest) -> list[str]:
    arguments: list[str] = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    return arguments


def test_cluster_with_different_data_is_rejected_with_key_counts(hosted: HostedApiServer) -> None:
    other = Etcd(cluster=hosted.cluster, namespace=hosted.namespace, name="other")
    other.create(members=1)
    before = hosted.arguments()
    binding = binding_of(hosted, "moved")
    binding.apply(clusterRef={"name": "other"})
    binding.wait_reason("TargetConflict", "ApiServerBinding hosted")
    hosted.cluster.delete("apiserverbindings", hosted.namespace, "hosted")
    current = binding.wait_reason("DifferentData", "uses another etcd", "the EtcdCluster has 0 keys")
    assert current["status"]["phase"] == "Degraded"
    assert hosted.arguments() == before
    hosted.cluster.delete("apiserverbindings", hosted.namespace, "moved")
    binding_of(hosted).apply()
    binding_of(hosted).wait_reason("Bound")
    other.delete()


REFUSED: list[tuple[str, dict[str, Any], str]] = [
    ("TargetNotFound", {"target": {"deployment": {"name": "none"}}, "prefix": "/b"}, "Cannot find deployment/none"),
    ("TargetNotFound", {"target": {"statefulSet": {"name": NAME}}, "prefix": "/b"}, f"Cannot find statefulset/{NAME}"),
    (
        "TargetNotFound",
        {"target": {"deployment": {"name": NAME, "container": "api"}}, "prefix": "/b"},
        f"Container api does not exist in deployment/{NAME} (found: {NAME})",
    ),
    ("ClusterNotFound", {"clusterRef": {"name": "none"}}, "EtcdCluster none was not found"),
    ("NamespaceNotAllowed", {"clusterRef": {"name": "a", "namespace": "kube-system"}}, "in namespace kube-system"),
    ("PrefixConflict", {"target": {"manual": {}}, "prefix": "/registry/sub"}, "ApiServerBinding hosted"),
    ("TargetConflict", {"prefix": "/b"}, "ApiServerBinding hosted"),
]


@pytest.mark.parametrize(("reason", "spec", "words"), REFUSED)
def test_unusable_binding_reports_reason(
    hosted: HostedApiServer, reason: str, spec: dict[str, Any], words: str
) -> None:
    binding = binding_of(hosted, "refused")
    binding.apply(**spec)
    binding.wait_reason(reason, words)
    hosted.cluster.delete("apiserverbindings", hosted.namespace, "refused")


def test_manual_binding_reports_arguments(hosted: HostedApiServer) -> None:
    binding = binding_of(hosted, "unit")
    binding.apply(target={"manual": {}}, prefix="/other")
    current = binding.wait_reason("Manual")["status"]
    assert current["arguments"][0] == f"--etcd-servers={proxy_url(hosted)}"
    assert current["arguments"][-1] == "--etcd-prefix=/other"
    assert current["secretName"] == "a-client"
    hosted.cluster.delete("apiserverbindings", hosted.namespace, "unit")


@pytest.mark.slow
def test_cross_namespace_binding_needs_permission_and_reverts_on_delete(hosted: HostedApiServer) -> None:
    etcd = etcd_of(hosted)
    with fresh_namespace(hosted.cluster) as namespace:
        guest = HostedApiServer(cluster=hosted.cluster, namespace=namespace)
        before = guest.manifests(replicas=1, arguments=("--etcd-servers=",))
        hosted.cluster.apply(*before)
        binding = binding_of(guest, "guest")
        binding.apply(clusterRef={"name": "a", "namespace": hosted.namespace}, prefix="/guest", deletionPolicy="Revert")
        binding.wait_reason("NamespaceNotAllowed", f"Add {namespace} to its spec.bindingNamespaces")
        assert hosted.cluster.get("secrets", namespace, "guest-etcd-client") is None
        etcd.apply(proxy=PROXY, tls=TLS, bindingNamespaces=[namespace], accessControl={"allowRootForBindings": True})
        binding.wait_reason("Bound", f"EtcdCluster a in namespace {hosted.namespace}", timeout=ROLLOUT_TIMEOUT_SECONDS)
        guest.put("theirs")
        assert "theirs" not in hosted.names()
        hosted.cluster.delete("apiserverbindings", namespace, "guest")
        hosted.cluster.wait_until_gone("apiserverbindings", namespace, name="guest")
        assert guest.arguments() == before[1]["spec"]["template"]["spec"]["containers"][0]["args"]
        template = guest.deployment()["spec"]["template"]["spec"]
        assert {volume["name"] for volume in template["volumes"]} == {"keys", "certificates"}
    etcd.apply(proxy=PROXY, tls=TLS)


@pytest.mark.slow
def test_recreated_cluster_waits_for_consent_while_an_api_server_would_reconnect(installed: Cluster) -> None:
    spec: Manifest = {"members": 1, "tls": {"client": {"mode": "Disabled"}}}
    with fresh_namespace(installed) as namespace:
        etcd = Etcd(cluster=installed, namespace=namespace, name="a")
        etcd.create(**spec)
        server = HostedApiServer(cluster=installed, namespace=namespace)
        installed.apply(*server.manifests(replicas=1))
        binding = Binding(cluster=installed, namespace=namespace)
        binding.apply(allowDifferentData=True)
        binding.wait_reason("Bound", "1 of 1 instance is ready", timeout=ROLLOUT_TIMEOUT_SECONDS)
        installed.delete("apiserverbindings", namespace, "hosted")
        etcd.delete()
        discard_volumes(installed, namespace)
        installed.kubectl("-n", namespace, "delete", "pvc", "--all")

        etcd.apply(**spec)
        binding.apply(allowDifferentData=True)
        consent = f"externaletcd.io/give-up-previous-data={etcd.get()['metadata']['uid']}"
        etcd.wait_condition("does not start empty", consent)
        binding.wait_reason("ClusterNotReady", consent)
        assert not etcd.pods()

        installed.kubectl("-n", namespace, "annotate", "etcd", "a", consent)
        etcd.wait_available()
        binding.wait_reason("Bound", timeout=ROLLOUT_TIMEOUT_SECONDS)
