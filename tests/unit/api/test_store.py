"""Tests for the validation of backup stores."""

import pytest
from pydantic import ValidationError

from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.store import BackupLocation, SnapshotFile, Store


@pytest.mark.parametrize("endpoint", ["https://s3.example", "http://minio:9000", "http://[fd00::1]:9000/path"])
def test_valid_endpoint_is_accepted(endpoint: str) -> None:
    store = Store.model_validate({"s3": {"bucket": "etcd", "endpoint": endpoint}})
    assert store.s3 is not None
    assert store.s3.endpoint == endpoint


@pytest.mark.parametrize("endpoint", ["minio:9000", "http://minio:port", "http://fd00::1:9000"])
def test_invalid_endpoint_is_rejected(endpoint: str) -> None:
    with pytest.raises(ValidationError, match="endpoint"):
        Store.model_validate({"s3": {"bucket": "etcd", "endpoint": endpoint}})


@pytest.mark.parametrize("path", ["", "/etc/db", "../db", "a/../db", "a//db", "a/", "$(AWS_SECRET_ACCESS_KEY)", "a?b"])
def test_invalid_snapshot_path_is_rejected(path: str) -> None:
    with pytest.raises(ValidationError):
        SnapshotFile(path=path)


@pytest.mark.parametrize("fields", [{}, {"name": "old", "snapshot": {"path": "db"}}])
def test_location_needs_a_name_or_a_snapshot(fields: dict[str, object]) -> None:
    with pytest.raises(ValidationError, match="exactly one"):
        BackupLocation.model_validate({"store": {"s3": {"bucket": "b"}}, **fields})


def test_request_id_depends_on_the_snapshot_path_but_not_on_its_checks() -> None:
    def request_id(**snapshot: object) -> str:
        source = {"store": {"s3": {"bucket": "b"}}, "snapshot": snapshot}
        return EtcdRestore.model_validate({"spec": {"clusterRef": {"name": "a"}, "from": source}}).request_id

    assert request_id(path="db") == request_id(path="db", sha256="a" * 64) != request_id(path="other")
