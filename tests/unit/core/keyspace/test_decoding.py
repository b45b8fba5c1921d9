import json
from contextlib import suppress
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from devtools.kubernetes_types.table import OUTPUT
from etcd_operator.core.budget import MIB
from etcd_operator.core.keyspace.decoding import UndecodableError, decode_object
from etcd_operator.core.protobuf import encode_fields
from support.memory import allocates_at_most

KINDS = sorted(json.loads(OUTPUT.read_text())["kinds"])
#: Values by field number. A list is a repeated field.
Message = dict[int, Any]


def encode(message: Message) -> bytes:
    return b"".join(
        encode_fields({number: encode(item) if isinstance(item, dict) else item})
        for number, value in message.items()
        for item in (value if isinstance(value, list) else [value])
    )


def stored(kind: str, body: Message | bytes) -> bytes:
    api_version, name = kind.encode().split(b" ")
    return b"k8s\0" + encode({1: {1: api_version, 2: name}, 2: body})


def decode(kind: str, body: Message) -> dict[str, Any]:
    return decode_object(stored(kind, body)).content


def custom_resource(spec: bytes) -> bytes:
    return b'{"spec":%s,"kind":"Widget","apiVersion":"example.com/v1"}' % spec


def refusal(value: bytes) -> str:
    with pytest.raises(UndecodableError) as raised:
        decode_object(value)
    return str(raised.value)


def assert_printable_or_refused(value: bytes) -> None:
    with suppress(UndecodableError):
        content = decode_object(value).content
        json.dumps(content, ensure_ascii=False, allow_nan=False).encode()
        yaml.safe_dump(content)


def test_built_in_object_starts_with_its_type() -> None:
    content = decode("v1 ConfigMap", {1: {1: b"settings"}, 2: {1: b"color", 2: b"blue"}})
    assert list(content.items()) == [
        ("apiVersion", "v1"),
        ("kind", "ConfigMap"),
        ("metadata", {"name": "settings"}),
        ("data", {"color": "blue"}),
    ]


def test_custom_resource_starts_with_its_type() -> None:
    content = decode_object(custom_resource(b"[1.5]")).content
    assert list(content.items()) == [("apiVersion", "example.com/v1"), ("kind", "Widget"), ("spec", [1.5])]


@pytest.mark.parametrize(
    ("time", "expected"),
    [
        ({1: 1_700_000_000, 2: 5000}, {"creationTimestamp": "2023-11-14T22:13:20Z"}),
        ({1: 0, 2: 0}, {"creationTimestamp": "1970-01-01T00:00:00Z"}),
        ({}, {}),
    ],
)
def test_time_has_whole_seconds(time: Message, expected: dict[str, str]) -> None:
    assert decode("v1 Pod", {1: {8: time}})["metadata"] == expected


def test_micro_time_has_six_decimals() -> None:
    spec = decode("coordination.k8s.io/v1 Lease", {2: {3: {1: 60, 2: 0}, 4: {1: 60, 2: 5999}}})["spec"]
    assert spec == {"acquireTime": "1970-01-01T00:01:00.000000Z", "renewTime": "1970-01-01T00:01:00.000005Z"}


def test_zero_time_without_omitzero_is_null() -> None:
    assert decode("v1 Event", {6: {}})["firstTimestamp"] is None


def test_quantity_is_a_string() -> None:
    assert decode("v1 ResourceQuota", {2: {1: {1: b"cpu", 2: {1: b"500m"}}}})["spec"] == {"hard": {"cpu": "500m"}}


@pytest.mark.parametrize(("port", "expected"), [({1: 0, 2: 80, 3: b""}, 80), ({1: 1, 2: 0, 3: b"http"}, "http")])
def test_int_or_string_follows_its_type(port: Message, expected: int | str) -> None:
    assert decode("v1 Service", {2: {1: {4: port}}})["spec"]["ports"] == [{"targetPort": expected}]


def test_raw_extension_and_managed_fields_are_json() -> None:
    content = decode("apps/v1 ControllerRevision", {1: {17: {7: {1: b'{"f:data":{}}'}}}, 2: {1: b'{"spec":1}'}})
    assert content["metadata"]["managedFields"] == [{"fieldsV1": {"f:data": {}}}]
    assert content["data"] == {"spec": 1}


def test_extra_value_is_a_list() -> None:
    content = decode("certificates.k8s.io/v1 CertificateSigningRequest", {2: {6: {1: b"scopes", 2: {1: [b"a", b"b"]}}}})
    assert content["spec"]["extra"] == {"scopes": ["a", "b"]}


def test_bytes_are_base64() -> None:
    content = decode("v1 Secret", {2: [{1: b"empty"}, {1: b"key", 2: b"\xff\0"}]})
    assert content["data"] == {"empty": "", "key": "/wA="}


def test_zero_is_omitted_unless_the_field_is_a_pointer() -> None:
    spec = decode("apps/v1 Deployment", {2: {1: 0, 5: 0, 7: 0}})["spec"]
    assert spec == {"replicas": 0, "selector": None}


def test_negative_number_keeps_its_sign() -> None:
    assert decode("scheduling.k8s.io/v1 PriorityClass", {2: 2**64 - 10})["value"] == -10


def test_inlined_struct_adds_its_fields_to_the_parent() -> None:
    spec = decode("v1 Pod", {2: {1: {1: b"scratch", 2: {2: {}}}}})["spec"]
    assert spec["volumes"] == [{"name": "scratch", "emptyDir": {}}]


def test_field_that_a_later_version_removed_is_decoded() -> None:
    assert decode("v1 Pod", {2: {42: {1: b"training"}}})["spec"]["workloadRef"] == {"name": "training"}


def test_unknown_fields_are_reported_once_with_their_path() -> None:
    decoded = decode_object(stored("v1 Pod", {900: [1, 2], 2: {2: [{1: b"a"}, {1: b"b", 901: b"new"}]}}))
    assert decoded.unknown_fields == ("#900", "spec.containers[1].#901")
    assert decoded.content["spec"]["containers"] == [{"name": "a"}, {"name": "b"}]


def test_field_with_another_wire_type_is_reported() -> None:
    assert decode_object(stored("v1 Pod", {1: {1: 7}})).unknown_fields == ("metadata.#1",)


def test_invalid_characters_are_replaced() -> None:
    assert decode("v1 Pod", {1: {1: b"a\xff"}})["metadata"] == {"name": "a\ufffd"}
    assert decode_object(custom_resource(rb'{"\ud800":"\ud83d\ude00"}')).content["spec"] == {"\ufffd": "\U0001f600"}


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (b"k8s:enc:aescbc:v1:key1:\xffdata:more", "is encrypted at rest (provider aescbc, key key1)"),
        (b"k8s:enc:aescbc:v1:a-08:30:00Z:\xff", "is encrypted at rest (provider aescbc, key a-08:30:00Z)"),
        (b"k8s:enc:kms:v2:a:\n\4data\x12\1b", "is encrypted at rest (provider kms, key a (key ID b))"),
        (b"k8s:enc:kms:v1:\x1b[2J:data", r"is encrypted at rest (provider kms, key \x1b[2J)"),
        (b"\xd9\xd9\xf7\xa0", "is stored as CBOR, which is not supported"),
        (stored("example.com/v1 Widget", {}), "has the unknown protobuf kind example.com/v1 Widget"),
        (stored("v1 \x1b[2J", {}), r"has the unknown protobuf kind v1 \x1b[2J"),
        (b"", "is not a Kubernetes object"),
        (b"password", "is not a Kubernetes object"),
        (b"[]", "is not a Kubernetes object"),
        (b'{"apiVersion":"v1","kind":1}', "is not a Kubernetes object"),
        (b"k8s\0", "is not a Kubernetes object"),
        (stored("v1 Pod", {1: {1: b"web"}})[:-1], "is damaged"),
        (stored("v1 Pod", {1: {8: {1: 2**62}}}), "is damaged"),
        (stored("apps/v1 ControllerRevision", {2: {1: b"password"}}), "is damaged"),
        (custom_resource(b"password"), "is damaged"),
        (custom_resource(b"NaN"), "is damaged"),
        (custom_resource(b"1e999"), "is damaged"),
        (custom_resource(b"1" * 5000), "is damaged"),
        (custom_resource(b'"\xff"'), "is damaged"),
    ],
    ids=lambda value: ascii(value[:40]),
)
def test_refusal_names_the_cause_without_data(value: bytes, message: str) -> None:
    assert refusal(value) == f"The value {message}."


@pytest.mark.merge
@pytest.mark.parametrize(
    "item",
    [
        pytest.param(b"\x12\0", id="containers"),
        pytest.param(b"\xf8\x7f\0", id="unknown fields"),
        pytest.param(encode({2: {3: [b""] * 1000}}), id="arguments of many containers"),
        pytest.param(encode({2: {900: [0] * 1000}}), id="unknown fields of many containers"),
    ],
)
def test_protobuf_with_too_many_values_is_refused(item: bytes) -> None:
    value = stored("v1 Pod", {2: item * (MIB // len(item))})
    with allocates_at_most(16):
        assert refusal(value) == "The value has more than 100000 values."


def test_embedded_json_shares_the_budget_of_its_object() -> None:
    entry = {7: {1: json.dumps([0] * 60_000).encode()}}
    assert refusal(stored("v1 Pod", {1: {17: [entry, entry]}})) == "The value has more than 100000 values."


def test_huge_value_is_refused() -> None:
    assert refusal(stored("v1 Secret", {2: {2: bytes(4 * MIB)}})) == "The value is larger than 4 MiB."


def test_deepest_accepted_value_is_printable() -> None:
    assert yaml.safe_dump(decode_object(custom_resource(b"[" * 99 + b"]" * 99)).content)
    assert refusal(custom_resource(b"[" * 100 + b"]" * 100)) == "The value is nested more than 100 levels deep."


@pytest.mark.parametrize(("depth", "name_bytes"), [(2000, 1), (25, 3 * MIB)])
def test_deeply_nested_protobuf_is_refused(depth: int, name_bytes: int) -> None:
    template = encode({1: bytes(name_bytes)})
    for _ in range(depth):
        template = encode({9: template})  # compositePodGroupTemplates
    value = stored("scheduling.k8s.io/v1alpha3 Workload", {2: {3: template}})
    with allocates_at_most(48):
        assert refusal(value) == "The value is nested too deeply."


def test_list_of_unknown_fields_is_limited() -> None:
    assert len(decode_object(stored("v1 Pod", {2: {2: [{900: 0}] * 2000}})).unknown_fields) == 1000


MESSAGES = st.recursive(
    st.integers(0, 2**64 - 1) | st.binary(max_size=8),
    lambda values: st.dictionaries(st.integers(1, 9), values, max_size=5),
).filter(lambda value: not isinstance(value, int))


@pytest.mark.merge
@given(st.sampled_from(KINDS), MESSAGES)
def test_random_message_is_printable_or_refused(kind: str, body: Message | bytes) -> None:
    assert_printable_or_refused(stored(kind, body))


@given(st.sampled_from([b"", b"{", b"k8s\0", b"k8s:enc:"]), st.binary())
def test_random_bytes_are_printable_or_refused(prefix: bytes, rest: bytes) -> None:
    assert_printable_or_refused(prefix + rest)
