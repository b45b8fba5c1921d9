"""Decodes the fixtures of k8s.io/api, which set every field of every kind, in protobuf and in JSON."""

import json

import pytest

from devtools.kubernetes_types.table import VERSIONS, module_source
from etcd_operator.core.keyspace.decoding import DecodedObject, decode_object

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", VERSIONS)
def test_each_fixture_decodes_to_its_json_twin(version: str, subtests: pytest.Subtests) -> None:
    fixtures = module_source("k8s.io/api", version) / "testdata/HEAD"
    twins = {file: json.loads(file.with_suffix(".json").read_bytes()) for file in sorted(fixtures.glob("*.pb"))}
    # Options, Status and reviews for webhooks have no ObjectMeta, and are never stored.
    objects = {file: twin for file, twin in twins.items() if "uid" in twin.get("metadata", {})}
    assert len(objects) > 100
    for file, twin in objects.items():
        with subtests.test(file.stem):
            assert decode_object(file.read_bytes()) == DecodedObject(twin, unknown_fields=())
