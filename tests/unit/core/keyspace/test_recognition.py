"""Objects are recognized by their values, also where no Namespace kube-system reveals their prefix."""

import io
import json
from pathlib import Path

import pytest

from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.keyspace.usage import measure_usage
from etcd_operator.core.snapshot.database import CurrentKeys
from kubectl_etcd.errors import CommandError
from support.histories import History
from support.keyspace import ENCRYPTED, in_protobuf
from support.past import SINCE_START, Past, stored_object
from support.snapshots import database

EVENT = in_protobuf("v1 Event", "e", "shop")
ROUTE = in_protobuf("route.openshift.io/v1 Route", "web", "shop")
FLUNDER = stored_object("Flunder", apiVersion="wardle.example.com/v1", metadata={"name": "a", "namespace": "shop"})
WARDLE = "/registry/wardle.example.com/"
FLUNDER_KEY = f"{WARDLE}wardle.example.com/flunders/shop/a"

#: The key and the value, the type for `get`, and the prefix, the resource and the namespace.
OBJECTS = [
    ("/registry/events/shop/e", EVENT, "event", ("/registry/", "events", "shop")),
    ("/registry/events/shop/e", stored_object("Event"), "ev", ("/registry/", "events", "shop")),
    ("/events/shop/e", EVENT, "event", ("/", "events", "shop")),
    ("/t/a.b/events/shop/e", EVENT, "event", ("/t/a.b/", "events", "shop")),
    ("/registry/b/events/shop/e", EVENT, "event", ("/registry/b/", "events", "shop")),
    ("/registry/events/pods/e", in_protobuf("v1 Event", "e", "pods"), "event", ("/registry/", "events", "pods")),
    ("/t/1/secrets/shop/a", ENCRYPTED, "secret", ("/t/1/", "secrets", "shop")),
    ("/t/1/secrets/shop/a", b"\xd9\xd9\xf7\xa0", "secret", ("/t/1/", "secrets", "shop")),
    ("/t/1/minions/a", in_protobuf("v1 Node", "a"), "node", ("/t/1/", "nodes", "")),
    ("/t/1/services/specs/shop/a", in_protobuf("v1 Service", "a", "shop"), "svc", ("/t/1/", "services", "shop")),
    ("/openshift.io/routes/shop/web", ROUTE, "route", ("/openshift.io/", "routes.route.openshift.io", "shop")),
    ("/openshift.io/routes/shop/web", ENCRYPTED, "routes.route.openshift.io", ("/openshift.io/", "routes", "shop")),
    ("/openshift.io/oauth/accesstokens/a", ENCRYPTED, "oauthaccesstoken", ("/openshift.io/", "oauthaccesstokens", "")),
    (
        "/openshift.io/useridentities/a",
        in_protobuf("user.openshift.io/v1 Identity", "a"),
        "identity",
        ("/openshift.io/", "identities.user.openshift.io", ""),
    ),
    (
        "/openshift.io/oauth/clients/a",
        in_protobuf("oauth.openshift.io/v1 OAuthClient", "a"),
        "oauthclient",
        ("/openshift.io/oauth/", "oauthclients.oauth.openshift.io", ""),
    ),
    (FLUNDER_KEY, FLUNDER, "flunder", (WARDLE, "flunders.wardle.example.com", "shop")),
    (FLUNDER_KEY, ENCRYPTED, "flunder", (WARDLE, "flunders.wardle.example.com", "shop")),
    ("/registry/api/flunders/shop/a", FLUNDER, "flunder", ("/registry/api/", "flunders.wardle.example.com", "shop")),
]


@pytest.fixture
def past(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Past:
    return Past(tmp_path, capsys, monkeypatch)


@pytest.mark.parametrize("neighbors", [[], [(b"/registry/namespaces/kube-system", stored_object("Namespace"))]])
@pytest.mark.parametrize(("key", "value", "kind", "place"), OBJECTS, ids=[item[0] for item in OBJECTS])
def test_get_history_and_usage_find_the_object(
    neighbors: list[tuple[bytes, bytes]], key: str, value: bytes, kind: str, place: tuple[str, str, str]
) -> None:
    selection = Selection(objects=(f"{kind}/{key.rpartition('/')[2]}",))
    snapshot = database([(key.encode(), value), *neighbors])
    (found,) = KeyFilter(selection).select(CurrentKeys(io.BytesIO(snapshot)))
    assert found.key == key.encode()

    snapshot = database([(key.encode(), value), (key.encode(), None), *neighbors])
    assert [write.value for write in KeyFilter(selection).read_uncompacted_writes(io.BytesIO(snapshot))] == [
        value,
        None,
    ]
    assert place in [
        (group.prefix.decode(), group.resource, group.namespace) for group in measure_usage(io.BytesIO(snapshot)).groups
    ]


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (b"/app/jobs/shop/a", b'{"state": "done"}'),
        (b"/app/jobs/shop/a", b'{"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"}}'),
        (b"/app/copies/shop/a", stored_object("Job", metadata={"name": "a", "namespace": "shop"})),
        (b"/app/queue/17", FLUNDER),
        (b"/app/jobs/shop/a", b'{"apiVersion": "v1", "kind": "Job", "metadata": 1}'),
        (b"a", ENCRYPTED),
    ],
)
def test_key_of_an_application_is_no_object(key: bytes, value: bytes) -> None:
    (found,) = KeyFilter(Selection()).select(CurrentKeys(io.BytesIO(database([(key, value)]))))
    assert found.location is None


@pytest.mark.merge
async def test_recorded_objects_are_found_in_an_etcd_for_events(past: Past) -> None:
    past.history = History()
    past.put("compact", b"1")
    await past.back_up()
    past.put("events/shop/e", EVENT)
    past.put("events/shop/e", None)
    await past.record()
    assert [change["type"] for change in past.changes("event/e", "--prefix=/registry")] == ["Created", "Deleted"]
    assert json.loads(past.read("history", SINCE_START, "-ojson")[0])["heartbeats"] == 2


@pytest.mark.merge
async def test_namespace_includes_the_objects_of_aggregated_apis(past: Past) -> None:
    past.put("configmaps/shop/a", stored_object("ConfigMap"))
    past.put(FLUNDER_KEY, FLUNDER)
    await past.back_up()
    listed = json.loads(past.read("get", "--kube-namespace=shop", "-ojson")[0])
    assert [item["kind"] for item in listed["items"]] == ["ConfigMap", "Flunder"]


@pytest.mark.merge
@pytest.mark.parametrize(("path", "value"), [("events/shop/e", EVENT), ("flunders/shop/a", FLUNDER)])
async def test_objects_of_two_clusters_are_not_mixed(past: Past, path: str, value: bytes) -> None:
    past.put(f"/red/{path}", value)
    past.put(f"/blue/{path}", value)
    await past.back_up()
    with pytest.raises(CommandError, match="/blue/, /red/"):
        past.read("get", "--kube-namespace=shop", "-ojson")
