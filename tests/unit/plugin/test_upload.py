"""The objects and the transfer of `kubectl etcd restore --from-file`."""

import itertools
from collections.abc import Iterable

import pytest

from etcd_operator.api.cluster.status import HelpersStatus
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.units import Quantity
from etcd_operator.core.kube.names import CLUSTER_LABEL
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.uploads import Upload, is_claim_unneeded, restore_source, upload_claim, upload_pod
from support.plugin import cluster

UPLOAD = Upload(name="r-upload", cluster_name="a", size=1 << 29, sha256="ab" * 32)
ENDLESS = itertools.repeat(bytes(1 << 16))


@pytest.mark.parametrize(
    ("quota", "safety_snapshot", "size"), [("8Gi", False, "1Gi"), ("8Gi", True, "11Gi"), ("100Mi", True, "2Gi")]
)
def test_claim_has_room_for_the_largest_possible_safety_snapshot(quota: str, safety_snapshot: bool, size: str) -> None:
    claim = upload_claim(cluster({"options": {"quotaBackendBytes": quota}}), UPLOAD, safety_snapshot=safety_snapshot)
    assert claim["spec"]["resources"]["requests"]["storage"] == size


@pytest.mark.parametrize("storage_class", ["cheap", ""])
def test_chosen_storage_class_replaces_that_of_the_members(storage_class: str) -> None:
    owner = cluster({"storage": {"storageClassName": "fast"}})
    claim = upload_claim(owner, UPLOAD, safety_snapshot=True, storage_class=storage_class)
    assert claim["spec"]["storageClassName"] == storage_class


def test_chosen_size_must_hold_the_file_and_the_current_database() -> None:
    claim = upload_claim(cluster(), UPLOAD, safety_snapshot=False, storage_size=Quantity("700Mi"))
    assert claim["spec"]["resources"]["requests"]["storage"] == "700Mi"
    with pytest.raises(CommandError, match="--storage-size=2Gi"):
        upload_claim(cluster(), UPLOAD, safety_snapshot=True, storage_size=Quantity("1Gi"))


def test_objects_follow_the_clusters_settings_without_belonging_to_it() -> None:
    owner = cluster({"storage": {"storageClassName": "fast"}, "objectMetadata": {"common": {"labels": {"team": "a"}}}})
    claim = upload_claim(owner, UPLOAD, safety_snapshot=True)
    pod = upload_pod(owner, UPLOAD, HelpersStatus(image="operator:1", pull_secrets=("registry",)))
    assert (claim["spec"]["storageClassName"], claim["metadata"]["labels"]["team"]) == ("fast", "a")
    assert pod["spec"]["imagePullSecrets"] == [{"name": "registry"}]
    for manifest in (claim, pod):
        assert "ownerReferences" not in manifest["metadata"]
        assert CLUSTER_LABEL not in manifest["metadata"]["labels"]


@pytest.mark.parametrize(
    ("phase", "is_requested", "snapshot", "expected"),
    [
        ("Completed", False, None, True),
        ("Failed", False, None, True),
        ("Staging", False, None, False),
        ("Pending", False, None, False),
        ("Completed", True, None, False),
        ("Failed", False, "r-before", False),
    ],
)
def test_claim_is_kept_while_it_can_be_needed(
    phase: str, is_requested: bool, snapshot: str | None, expected: bool
) -> None:
    source = restore_source(UPLOAD, allow_missing_checksum=False)
    spec = {"clusterRef": {"name": "a"}, "from": source, "safetySnapshot": is_requested}
    restore = EtcdRestore.model_validate({"spec": spec, "status": {"phase": phase, "safetySnapshot": snapshot}})
    assert is_claim_unneeded(restore) == expected


@pytest.mark.parametrize(
    ("script", "blocks", "output", "error"),
    [
        ("cat", [b"one", b"two"], "onetwo", "without a result"),
        ("echo error: connection lost >&2; exit 1", ENDLESS, "", "connection lost"),
        ("exec sleep 60", ENDLESS, "", "stalled"),
    ],
)
def test_stream_ends_with_the_process(
    monkeypatch: pytest.MonkeyPatch, script: str, blocks: Iterable[bytes], output: str, error: str
) -> None:
    monkeypatch.setattr(Kubectl, "command", lambda *_: ["sh", "-c", script])
    timeout = 0.1 if error == "stalled" else 60
    kubectl = Kubectl(namespace=None, context=None, kubeconfig=None, user=None, timeout=timeout)
    result, failure = kubectl.stream("exec", blocks=blocks)
    assert result == output
    assert error in str(failure)
