"""An error found after admission produces a condition with the object and the reason, and clears once it is fixed.

All errors are introduced together in one namespace and fixed together, so none may hide or delay another.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest

from devtools import environment
from e2e.framework.cluster import SMALL_RESOURCES, Cluster, Etcd, Manifest, find_condition_text, fresh_namespace

pytestmark = pytest.mark.slow

#: Time for an error to appear in the status.
STATUS_TIMEOUT_SECONDS = 15.0
#: Time for all clusters to become available after the fixes, including container restart backoff.
RECOVERY_TIMEOUT_SECONDS = 90.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Mistake:
    """An invalid spec or environment, and the words expected in the resulting condition.

    If `fix_environment` is None, the test fixes the spec instead.
    """

    expected_words: tuple[str, ...]
    spec: dict[str, Any] = field(default_factory=dict)
    fix_environment: Callable[[Cluster, str], None] | None = None


def make_class(cluster: Cluster, namespace: str) -> None:
    stock = cluster.get("storageclasses", None, "local-path")
    assert stock is not None
    fields = {key: stock[key] for key in ("provisioner", "reclaimPolicy", "volumeBindingMode")}
    cluster.apply(
        {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": namespace}, **fields}
    )


def make_account(cluster: Cluster, namespace: str) -> None:
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "runner", "namespace": namespace}}
    cluster.apply(account)


def forbid_pods(cluster: Cluster, namespace: str) -> None:
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}}
    cluster.apply(quota, namespace=namespace)


def allow_pods(cluster: Cluster, namespace: str) -> None:
    cluster.delete("resourcequotas", namespace, "none")


def node_selector_spec(key: str) -> dict[str, Any]:
    return {"podTemplate": {"spec": {"nodeSelector": {key: "yes"}}}}


def config_map_mount(config_map: str) -> dict[str, Any]:
    return {
        "volumes": [{"name": "more", "configMap": {"name": config_map}}],
        "containers": [{"name": "etcd", "volumeMounts": [{"name": "more", "mountPath": "/more"}]}],
    }


def mistakes(namespace: str) -> dict[str, Mistake]:
    """Return the test cases by EtcdCluster name."""
    privileged = {"name": "etcd", "securityContext": {"privileged": True, "allowPrivilegeEscalation": True}}
    return {
        "image": Mistake(
            spec={"image": {"repository": "registry.example.com/no/such"}},
            expected_words=("ImageUnavailable", "image-0", "registry.example.com/no/such:v3.7.5"),
        ),
        "class": Mistake(
            spec={"storage": {"size": "1Gi", "storageClassName": namespace}},
            fix_environment=make_class,
            expected_words=("data-class-0", namespace),
        ),
        "class-edited": Mistake(
            spec={"storage": {"size": "1Gi", "storageClassName": "no-such-class"}},
            expected_words=("data-class-edited-0", "no-such-class"),
        ),
        "room": Mistake(
            spec={"resources": {"requests": {"cpu": "1000"}}},
            expected_words=("Unschedulable", "room-0", "Insufficient cpu"),
        ),
        "node": Mistake(
            spec=node_selector_spec("example.com/no-such"),
            expected_words=("Unschedulable", "node-0", "node affinity/selector"),
        ),
        "unknown-option": Mistake(
            spec={"options": {"extra": {"max-reqest-bytes": 1}}},
            expected_words=("InvalidSpec", "max-reqest-bytes", "max-request-bytes"),
        ),
        "wrong-option": Mistake(
            spec={"options": {"extra": {"log-level": "loud"}}},
            expected_words=("InvalidOption", "wrong-option-0", "loud"),
        ),
        "overlay": Mistake(
            spec={"podTemplate": {"spec": {"hostNetwork": True}}},
            expected_words=("InvalidSpec", "spec.podTemplate.spec.hostNetwork is managed by the operator"),
        ),
        "malformed": Mistake(
            spec={"podTemplate": {"spec": {"tolerations": [{"key": "x", "operator": "Perhaps"}]}}},
            expected_words=("APIRequestFailed", "StatefulSet", "Perhaps"),
        ),
        "pod-security": Mistake(
            spec={"podTemplate": {"spec": {"containers": [privileged]}}},
            expected_words=("PodCreationFailed", "StatefulSet pod-security", "violates PodSecurity"),
        ),
        "account": Mistake(
            spec={"podTemplate": {"spec": {"serviceAccountName": "runner"}}},
            fix_environment=make_account,
            expected_words=("PodCreationFailed", "StatefulSet account", 'serviceaccount "runner" not found'),
        ),
        "config-map": Mistake(
            spec={"podTemplate": {"spec": config_map_mount("no-such-map")}},
            expected_words=("config-map-0", "no-such-map"),
        ),
    }


@dataclass(frozen=True, kw_only=True, slots=True)
class MisconfiguredClusters:
    """The misconfigured clusters and what they reported before any fix, by name.

    Attributes:
        messages: The expected condition texts that appeared in time.
        availability: The status of the Available condition.
    """

    etcds: dict[str, Etcd]
    mistakes: dict[str, Mistake]
    messages: dict[str, str]
    availability: dict[str, str | None]


@pytest.fixture(scope="module")
def made(installed: Cluster) -> Iterator[MisconfiguredClusters]:
    environment.wait_for_operator(installed)
    with fresh_namespace(installed) as namespace:
        wrong = mistakes(namespace)
        etcds = {name: Etcd(cluster=installed, namespace=namespace, name=name) for name in wrong}
        manifests = [etcds[name].manifest(**{**base(), **item.spec}) for name, item in wrong.items()]
        installed.apply(*manifests)
        messages: dict[str, str] = {}
        # Double the timeout, because a dozen pods start at once and compete for two cores.
        for observed in installed.snapshots("etcdclusters", namespace, timeout=2 * STATUS_TIMEOUT_SECONDS):
            for name, etcd in observed.items():
                if name not in messages and (words := find_condition_text(etcd, *wrong[name].expected_words)):
                    messages[name] = words
            if len(messages) == len(wrong):
                break
        availability = {name: etcds[name].condition("Available").get("status") for name in wrong}
        yield MisconfiguredClusters(etcds=etcds, mistakes=wrong, messages=messages, availability=availability)
        installed.delete("storageclasses", None, namespace)


def base() -> dict[str, Any]:
    return {"members": 1, "storage": {"size": "1Gi"}, "resources": SMALL_RESOURCES, "proxy": {"enabled": False}}


@pytest.mark.parametrize("name", mistakes("any"))
def test_error_is_reported_with_object_and_reason(made: MisconfiguredClusters, name: str) -> None:
    assert name in made.messages, made.etcds[name].status().get("conditions")
    assert made.availability[name] == "False"


@pytest.fixture(scope="module")
def corrected(made: MisconfiguredClusters) -> dict[str, Manifest]:
    """Fix every error, and return the EtcdClusters that become available in time, by name."""
    for name, mistake in made.mistakes.items():
        etcd = made.etcds[name]
        if mistake.fix_environment:
            mistake.fix_environment(etcd.cluster, etcd.namespace)
        else:
            etcd.apply(members=1)
    some = next(iter(made.etcds.values()))
    observed: dict[str, Manifest] = {}
    for observed in some.cluster.snapshots("etcdclusters", some.namespace, timeout=RECOVERY_TIMEOUT_SECONDS):
        if all(map(environment.is_available, observed.values())):
            break
    return {name: etcd for name, etcd in observed.items() if environment.is_available(etcd)}


@pytest.mark.parametrize("name", mistakes("any"))
def test_cluster_becomes_available_after_fix(
    made: MisconfiguredClusters, corrected: dict[str, Manifest], name: str
) -> None:
    assert name in corrected, made.etcds[name].status().get("conditions")


def test_exceeded_pod_quota_is_reported_until_removed(etcd: Etcd) -> None:
    forbid_pods(etcd.cluster, etcd.namespace)
    etcd.apply(members=1)
    etcd.wait_condition("PodCreationFailed", "StatefulSet a", "exceeded quota", timeout=STATUS_TIMEOUT_SECONDS)
    allow_pods(etcd.cluster, etcd.namespace)
    etcd.wait_available()


def test_invalid_edit_is_reported_without_outage(etcd: Etcd) -> None:
    etcd.create(members=1)
    etcd.put("kept", "yes")
    etcd.apply(members=1, options={"extra": {"max-reqest-bytes": 1}})
    etcd.wait_condition("InvalidSpec", "max-reqest-bytes", timeout=STATUS_TIMEOUT_SECONDS)
    assert etcd.condition("Available")["status"] == "True"
    assert etcd.read("kept") == "yes"
    etcd.apply(members=1)
    etcd.wait_condition("Reconciled", timeout=STATUS_TIMEOUT_SECONDS)
