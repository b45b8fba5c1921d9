"""The operator owns a cluster's objects, and restores changed or deleted ones without losing data."""

import json
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from devtools import environment
from e2e.framework.cluster import Etcd, Manifest, Writer, addresses_in, identity, kill_operator

pytestmark = pytest.mark.slow

OBJECTS = [
    ("configmaps", "a-config"),
    ("services", "a"),
    ("services", "a-peers"),
    ("poddisruptionbudgets", "a"),
    ("networkpolicies", "a-members"),
    ("secrets", "a-client"),
    ("secrets", "a-server"),
    ("secrets", "a-peer"),
    ("secrets", "a-peer-ca"),
    ("secrets", "a-client-ca"),
    ("statefulsets", "a"),
]
IDS = [f"{plural}/{name}" for plural, name in OBJECTS]


@pytest.fixture
def made(shared: Etcd) -> Iterator[Etcd]:
    """The shared EtcdCluster. Teardown asserts that its identity and data are unchanged."""
    before = identity(shared)
    yield shared
    environment.wait_for_operator(shared.cluster)
    shared.wait_three_ready(timeout=150)
    for plural, name in OBJECTS:
        shared.cluster.wait_for_one(bool, plural, shared.namespace, name, timeout=15)
    assert identity(shared) == before
    assert shared.read("kept") == "yes"


def get(etcd: Etcd, plural: str, name: str) -> Manifest:
    manifest = etcd.cluster.get(plural, etcd.namespace, name)
    assert manifest is not None, f"{plural}/{name}"
    return manifest


def test_objects_have_owner_reference_and_labels(shared: Etcd) -> None:
    for plural, name in OBJECTS:
        metadata = get(shared, plural, name)["metadata"]
        (owner,) = metadata["ownerReferences"]
        assert (owner["kind"], owner["uid"]) == ("EtcdCluster", shared.get()["metadata"]["uid"]), name
        assert metadata["labels"]["app.kubernetes.io/managed-by"] == "external-etcd-operator", name
        assert metadata["labels"]["externaletcd.io/cluster"] == "a", name


@pytest.mark.parametrize(("plural", "name"), OBJECTS[:-1], ids=IDS[:-1])
def test_deleted_object_is_recreated(made: Etcd, plural: str, name: str) -> None:
    delete_and_wait(made, plural, name)


def delete_and_wait(etcd: Etcd, plural: str, name: str) -> None:
    """Delete an object, and wait until it is recreated."""
    before = get(etcd, plural, name)["metadata"]["uid"]
    etcd.cluster.delete(plural, etcd.namespace, name)
    etcd.cluster.wait_for_one(
        lambda observed: bool(observed["metadata"]["uid"] != before),
        plural,
        etcd.namespace,
        name,
        timeout=15,
        what=f"another {plural}/{name}",
    )


def test_deleted_ca_secret_is_restored_with_same_key(made: Etcd) -> None:
    for side in ("peer-ca", "client-ca"):
        before = made.secret(side)
        delete_and_wait(made, "secrets", f"a-{side}")
        assert made.secret(side) == before


def test_deleting_all_secrets_preserves_cas(made: Etcd) -> None:
    cas = {side: made.secret(side) for side in ("peer-ca", "client-ca")}
    made.cluster.kubectl("-n", made.namespace, "delete", "secrets", "-l", made.labels)
    made.cluster.wait_for(
        lambda observed: {name for plural, name in OBJECTS if plural == "secrets"} <= set(observed),
        "secrets",
        made.namespace,
        timeout=15,
        what="all Secrets are recreated",
    )
    assert {side: made.secret(side) for side in ("peer-ca", "client-ca")} == cas


#: A JSON pointer into each object, and the value that the test writes there.
CHANGES: dict[tuple[str, str], tuple[str, Any]] = {
    ("configmaps", "a-config"): ("/data/a-0.yaml", "name: somebody-else"),
    ("services", "a"): ("/spec/selector/added", "b"),
    ("services", "a-peers"): ("/spec/publishNotReadyAddresses", False),
    ("poddisruptionbudgets", "a"): ("/spec/maxUnavailable", 3),
    ("networkpolicies", "a-members"): ("/spec/ingress/0", {"ports": [{"protocol": "TCP", "port": "peer"}]}),
    ("secrets", "a-client"): ("/data/endpoints", "aHR0cDovL2VsZXNld2hlcmU="),
    ("secrets", "a-client-ca"): ("/data/tls.key", "bm9uc2Vuc2U="),
    ("statefulsets", "a"): ("/spec/template/spec/containers/0/image", "example.com/etcd:other"),
}


@pytest.mark.parametrize(("plural", "name"), CHANGES, ids=[f"{plural}/{name}" for plural, name in CHANGES])
def test_changed_object_is_reverted(made: Etcd, plural: str, name: str) -> None:
    pointer, value = CHANGES[plural, name]
    before = resolve_pointer(get(made, plural, name), pointer)
    patch = json.dumps([{"op": "add" if before is None else "replace", "path": pointer, "value": value}])
    made.cluster.kubectl("-n", made.namespace, "patch", plural, name, "--type=json", "-p", patch)
    made.cluster.wait_for_one(
        lambda observed: bool(resolve_pointer(observed, pointer) == before),
        plural,
        made.namespace,
        name,
        timeout=15,
        what=f"{plural}/{name} is restored",
    )


def resolve_pointer(manifest: Manifest, pointer: str) -> Any:
    target: Any = manifest
    for part in pointer.split("/")[1:]:
        target = target[int(part)] if isinstance(target, list) else target.get(part.replace("~1", "/"))
    return target


def test_corrupt_certificate_is_reissued(made: Etcd) -> None:
    made.cluster.kubectl(
        "-n",
        made.namespace,
        "patch",
        "secret",
        "a-server",
        "--type=merge",
        "-p",
        '{"data": {"tls.crt": "bm9uc2Vuc2U="}}',
    )
    made.cluster.wait_for_one(
        lambda _: made.secret("server")["tls.crt"].startswith(b"-----BEGIN"), "secrets", made.namespace, "a-server"
    )


def test_drift_correction_keeps_foreign_annotations(made: Etcd) -> None:
    made.cluster.kubectl("-n", made.namespace, "annotate", "service", "a", "example.com/note=ours-too")
    made.cluster.kubectl(
        "-n", made.namespace, "label", "service", "a", "app.kubernetes.io/managed-by=me", "--overwrite"
    )
    observed = made.cluster.wait_for_one(
        lambda observed: observed["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "external-etcd-operator",
        "services",
        made.namespace,
        "a",
        timeout=15,
        what="the operator's label is restored",
    )
    assert observed["metadata"]["annotations"]["example.com/note"] == "ours-too"


def test_service_selects_members_when_proxy_is_disabled(shared: Etcd) -> None:
    shared.cluster.wait_for(
        lambda _: shared.ready_addresses() == {pod["status"]["podIP"] for pod in shared.pods().values()},
        "endpointslices",
        shared.namespace,
        timeout=15,
        what="all three members behind the Service",
    )


def test_only_ready_members_are_behind_the_service(made: Etcd) -> None:
    address = made.pods()["a-2"]["status"]["podIP"]
    made.kill("a-2", grace=0)

    def without(slices: dict[str, Manifest]) -> bool:
        ready = addresses_in(slices)
        return bool(ready) and address not in ready

    made.cluster.wait_for(
        without,
        "endpointslices",
        made.namespace,
        labels="kubernetes.io/service-name=a",
        timeout=15,
        what="the Service without the killed member",
    )


# --- Faults. The `made` fixture verifies the cluster's identity and data after each one.


def kill_pods(*pods: str) -> Callable[[Etcd], None]:
    def kill(etcd: Etcd) -> None:
        uids = {pod: etcd.kill(pod, grace=0) for pod in pods}
        for pod, uid in uids.items():
            etcd.wait_replaced(pod, uid)

    return kill


def delete_status(etcd: Etcd) -> None:
    etcd.cluster.kubectl(
        "-n",
        etcd.namespace,
        "patch",
        "etcd/a",
        "--subresource=status",
        "--type=json",
        "-p",
        '[{"op": "remove", "path": "/status"}]',
    )


def delete_stateful_set(how: str) -> Callable[[Etcd], None]:
    def delete(etcd: Etcd) -> None:
        etcd.cluster.kubectl("-n", etcd.namespace, "delete", "sts", "a", f"--cascade={how}", "--wait=false")

    return delete


def scale_stateful_set(replicas: int) -> Callable[[Etcd], None]:
    def scale(etcd: Etcd) -> None:
        etcd.cluster.kubectl("-n", etcd.namespace, "scale", "sts/a", f"--replicas={replicas}")

    return scale


def remove_cluster_id(etcd: Etcd) -> None:
    """Remove the cluster ID annotation from the StatefulSet and the ConfigMap."""
    for plural, name in (("statefulset", "a"), ("configmap", "a-config")):
        etcd.cluster.kubectl("-n", etcd.namespace, "annotate", plural, name, "externaletcd.io/cluster-id-")


def inject_all_faults(etcd: Etcd) -> None:
    """The operator restarts too, so that it has nothing but the claims to go by."""
    kill_operator(etcd.cluster)
    delete_status(etcd)
    etcd.cluster.delete("configmaps", etcd.namespace, "a-config")
    delete_stateful_set("background")(etcd)
    for pod in etcd.pods():
        etcd.cluster.delete("pods", etcd.namespace, pod, gracePeriodSeconds=0)


FAULTS: dict[str, Callable[[Etcd], None]] = {
    "one pod killed": kill_pods("a-1"),
    "all pods killed": kill_pods("a-0", "a-1", "a-2"),
    "status deleted": delete_status,
    "StatefulSet deleted": delete_stateful_set("background"),
    "StatefulSet deleted, pods kept": delete_stateful_set("orphan"),
    "StatefulSet deleted, in the foreground": delete_stateful_set("foreground"),
    "StatefulSet scaled to 1": scale_stateful_set(1),
    "StatefulSet scaled to 0": scale_stateful_set(0),
    "StatefulSet scaled to 5": scale_stateful_set(5),
    "record taken off": remove_cluster_id,
    "everything at once": inject_all_faults,
}


@pytest.mark.parametrize("fault", FAULTS)
def test_identity_and_data_survive_fault(made: Etcd, fault: str) -> None:
    FAULTS[fault](made)


def test_no_acknowledged_write_is_lost_while_pods_are_killed(made: Etcd) -> None:
    with Writer(etcd=made) as writer:
        for pods in (["a-0"], ["a-1"], ["a-0", "a-1", "a-2"]):
            kill_pods(*pods)(made)
            made.wait_available()
    assert len(writer.acknowledged) > 3
    assert not writer.lost()
