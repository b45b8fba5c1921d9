"""Tests for the Kubernetes client against a scripted API server on a loopback port."""

import asyncio
import time
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from yarl import URL

from etcd_operator.clients.kube.connection import Connection, CredentialsError
from etcd_operator.clients.kube.errors import (
    Conflict,
    Forbidden,
    Invalid,
    KubeError,
    LeadershipLost,
    NotFound,
    Unauthorized,
    Unavailable,
)
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.rate_limit import RateLimiter
from etcd_operator.clients.kube.resources import ALL, CONFIGMAPS, ETCDCLUSTERS, NODES, PODS, resource_of
from unit.clients.kube.scripted_api import Answer, Script, api, ok, pod, refuse, text

__all__ = ["api"]  # a fixture


async def drop(request: web.Request) -> web.StreamResponse:
    assert request.transport is not None
    request.transport.abort()
    await asyncio.sleep(0.01)
    return web.Response()


async def hang(_: web.Request) -> web.StreamResponse:
    await asyncio.sleep(30)
    return web.Response()


async def garbage(_: web.Request) -> web.StreamResponse:
    return web.Response(text='{"half": ')


@pytest.mark.parametrize("failure", [refuse(500, "InternalError"), refuse(503), refuse(429), drop, garbage])
async def test_read_retries_transient_errors(api: Any, failure: Answer) -> None:
    script = Script(failure, failure, ok(pod()))
    async with api(script) as kube:
        assert (await kube.get(PODS, "ns", "a"))["metadata"]["name"] == "a"
    assert len(script.requests) >= 3


async def test_persistent_error_raises_unavailable(api: Any) -> None:
    async with api(Script(refuse(500, "InternalError", message="etcd is away"))) as kube:
        with pytest.raises(Unavailable, match="etcd is away") as caught:
            await kube.get(PODS, "ns", "a")
    assert caught.value.retryable
    assert "GET /api/v1/namespaces/ns/pods/a" in str(caught.value)


async def test_timeout_raises_unavailable(api: Any) -> None:
    async with api(Script(hang), timeout=0.1, retry_delays=()) as kube:
        with pytest.raises(Unavailable, match=r"timed out after \d") as caught:
            await kube.get(PODS, "ns", "a")
    assert caught.value.status == 0


async def test_create_is_not_retried_after_ambiguous_failure(api: Any) -> None:
    script = Script(refuse(500))
    async with api(script) as kube:
        with pytest.raises(Unavailable):
            await kube.create(pod())
    assert len(script.requests) == 1


async def test_throttled_create_is_retried(api: Any) -> None:
    script = Script(refuse(429), ok(pod()))
    async with api(script) as kube:
        await kube.create(pod())
    assert len(script.requests) == 2


async def test_long_retry_after_is_passed_to_caller(api: Any) -> None:
    script = Script(refuse(429, headers={"Retry-After": "30"}))
    async with api(script) as kube:
        with pytest.raises(Unavailable) as caught:
            await kube.get(PODS, "ns", "a")
    assert caught.value.retry_after == 30
    assert len(script.requests) == 1


@pytest.mark.parametrize(
    ("status", "kind"),
    [(400, Invalid), (403, Forbidden), (409, Conflict), (422, Invalid), (418, KubeError), (401, Unauthorized)],
)
async def test_client_errors_are_typed_and_not_retried(api: Any, status: int, kind: type[KubeError]) -> None:
    script = Script(refuse(status, "Why", message="because", details={"causes": [{"field": "spec"}]}))
    async with api(script) as kube:
        with pytest.raises(kind) as caught:
            await kube.apply(pod())
    error = caught.value
    assert (error.status, error.reason, error.message) == (status, "Why", "because")
    assert error.details["causes"] == [{"field": "spec"}]
    assert len(script.requests) == 1


async def test_not_found_returns_none_for_get_and_raises_for_status(api: Any) -> None:
    async with api(Script(refuse(404, "NotFound"))) as kube:
        assert await kube.get(PODS, "ns", "a") is None
        with pytest.raises(NotFound):
            await kube.apply_status(pod() | {"status": {}})


async def test_list_is_paginated_and_sets_item_kind(api: Any) -> None:
    first = {"metadata": {"continue": "more"}, "items": [{"metadata": {"name": "a"}}]}
    script = Script(ok(first), ok({"metadata": {}, "items": [{"metadata": {"name": "b"}}]}))
    async with api(script) as kube:
        items = await kube.list(PODS, "ns", labels={"b": "2", "a": "1"}, fields="spec.nodeName=n")
    assert [(item["kind"], item["apiVersion"], item["metadata"]["name"]) for item in items] == [
        ("Pod", "v1", "a"),
        ("Pod", "v1", "b"),
    ]
    first_query, second_query = (URL(url).query for _, url, _ in script.requests)
    assert first_query["labelSelector"] == "a=1,b=2"
    assert first_query["fieldSelector"] == "spec.nodeName=n"
    assert "resourceVersion" not in first_query
    assert second_query["continue"] == "more"


async def test_list_restarts_after_expired_continue_token(api: Any) -> None:
    first = ok({"metadata": {"continue": "old"}, "items": [{"metadata": {"name": "a"}}]})
    whole = ok({"metadata": {}, "items": [{"metadata": {"name": "a"}}, {"metadata": {"name": "b"}}]})
    async with api(Script(first, refuse(410, "Expired"), whole)) as kube:
        assert len(await kube.list(PODS, "ns")) == 2


async def test_apply_is_server_side_and_forced(api: Any) -> None:
    script = Script(ok(pod()))
    async with api(script) as kube:
        await kube.apply(pod())
    method, path, body = script.requests[0]
    assert (method, body["metadata"]["name"]) == ("PATCH", "a")
    assert path == "/api/v1/namespaces/ns/pods/a?fieldManager=external-etcd-operator&force=true"
    assert script.headers[0]["Content-Type"] == "application/apply-patch+yaml"


async def test_dry_run_sets_query_parameter(api: Any) -> None:
    script = Script(ok(pod()))
    async with api(script) as kube:
        await kube.apply(pod(), dry_run=True)
    assert script.requests[0][1].endswith("&force=true&dryRun=All")


async def test_delete_returns_whether_object_was_deleted(api: Any) -> None:
    script = Script(ok({}), refuse(404), refuse(409))
    async with api(script) as kube:
        assert await kube.delete(PODS, "ns", "a", uid="u", grace=0, propagation="Orphan") is True
        assert await kube.delete(PODS, "ns", "a", uid="u") is False
        assert await kube.delete(PODS, "ns", "a", uid="u") is False
        with pytest.raises(Conflict):
            await kube.delete(PODS, "ns", "a")
    options = script.requests[0][2]
    assert options["preconditions"] == {"uid": "u"}
    assert (options["gracePeriodSeconds"], options["propagationPolicy"]) == (0, "Orphan")


async def test_writes_are_fenced_without_leadership(api: Any) -> None:
    script = Script(ok(pod()))
    async with api(script, may_write=lambda: False) as kube:
        for write in (kube.apply(pod()), kube.create(pod()), kube.replace(pod()), kube.delete(PODS, "ns", "a")):
            with pytest.raises(LeadershipLost):
                await write
        assert await kube.get(PODS, "ns", "a") is not None
    assert [method for method, _, _ in script.requests] == ["GET"]


async def test_token_is_reloaded_after_unauthorized(api: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcd_operator.clients.kube.connection.RELOAD_INTERVAL_SECONDS", 0.0)

    async def check(request: web.Request) -> web.StreamResponse:
        good = request.headers["Authorization"] == "Bearer fresh"
        return await (ok(pod()) if good else refuse(401, "Unauthorized"))(request)

    async with api(Script(check)) as kube:
        (tmp_path / "token").write_text("fresh")
        assert await kube.get(PODS, "ns", "a") is not None


async def test_every_attempt_is_counted(api: Any) -> None:
    counted: list[tuple[str, str]] = []
    script = Script(refuse(503), ok({"items": [], "metadata": {}}))
    async with api(script, observer=lambda verb, code: counted.append((verb, code))) as kube:
        await kube.list(PODS, None)
    assert counted == [("list", "503"), ("list", "200")]


async def test_missing_credentials_error_names_path(tmp_path: Path) -> None:
    with pytest.raises(CredentialsError, match="nowhere"):
        await Connection.open({"KUBECONFIG": str(tmp_path / "nowhere")})


async def test_events_are_deduplicated_ordered_and_never_raise(api: Any) -> None:
    script = Script(refuse(403), ok({}))
    async with api(script) as kube:
        events = EventRecorder(kube, instance="operator-0")
        involved = pod(uid="1")
        events.emit(involved, "Normal", "Dropped", "refused by the server")
        for _ in range(3):
            events.emit(involved, "Warning", "Lost", "x" * 2000)
        events.emit(involved, "Normal", "Found", "again")
        events.emit(pod(uid="2"), "Normal", "Found", "again")
        await events.close(grace=30.0)
    emitted = [body for _, _, body in script.requests]
    assert [event["reason"] for event in emitted] == ["Dropped", "Lost", "Found", "Found"]
    assert emitted[1]["type"] == "Warning"
    assert len(emitted[1]["message"]) == 1024
    assert emitted[1]["involvedObject"] == {
        "apiVersion": "v1", "kind": "Pod", "name": "a", "namespace": "ns", "uid": "1",
    }  # fmt: skip
    assert len({event["metadata"]["name"] for event in emitted}) == 4


async def test_repeated_event_backs_off_exponentially(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr("etcd_operator.clients.kube.events.monotonic", lambda: now)
    emitted = []
    script = Script(*[ok({})] * 20)
    async with api(script) as kube:
        events = EventRecorder(kube, instance="operator-0")
        for now in (0.0, 9.0, 11.0, 30.0, 32.0, 60.0, 80.0, 1000.0, 1009.0, 1011.0):
            before = dict(events._recent)
            events.emit(pod(uid="1"), "Normal", "Added", "once more")
            if dict(events._recent) != before:
                emitted.append(now)
        await events.close(grace=30.0)
    assert emitted == [0.0, 11.0, 32.0, 80.0, 1000.0, 1011.0]
    assert len(script.requests) == 6


async def test_event_retry_reuses_name(api: Any) -> None:
    script = Script(refuse(503), refuse(409, "AlreadyExists"), refuse(500), ok({}))
    async with api(script) as kube:
        events = EventRecorder(kube, instance="operator-0", retry_delays=(0.0, 0.0))
        events.emit(pod(uid="1"), "Normal", "First", "posted by the attempt that was not answered")
        events.emit(pod(uid="1"), "Normal", "Second", "after it")
        await events.close(grace=30.0)
    emitted = [(body["reason"], body["metadata"]["name"]) for _, _, body in script.requests]
    assert [reason for reason, _ in emitted] == ["First", "First", "Second", "Second"]
    assert len(set(emitted)) == 2


async def test_failing_event_does_not_block_later_events(api: Any) -> None:
    script = Script(refuse(503), refuse(503), refuse(503), ok({}))
    async with api(script) as kube:
        events = EventRecorder(kube, instance="operator-0", retry_delays=(0.0, 0.0))
        events.emit(pod(uid="1"), "Normal", "Lost", "three times refused")
        events.emit(pod(uid="1"), "Normal", "Reported", "then this")
        await events.close(grace=30.0)
    assert [body["reason"] for _, _, body in script.requests] == ["Lost", "Lost", "Lost", "Reported"]


async def test_event_flood_does_not_delay_or_drop_events_of_other_namespaces(
    api: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcd_operator.clients.kube.events.MAX_QUEUED_EVENTS", 5)
    script = Script(ok({}))
    async with api(script) as kube:
        events = EventRecorder(kube, instance="operator-0")
        for number in range(20):
            events.emit(pod(uid="1"), "Normal", "Flood", str(number))
            if number == 3:
                events.emit(pod(uid="2", namespace="other"), "Normal", "Quiet", "once")
        await events.close(grace=30.0)
    assert [body["message"] for _, _, body in script.requests] == ["once", "16", "17", "18", "19"]


async def test_throttled_write_is_not_sent_after_the_lease_is_lost(api: Any) -> None:
    is_leader = True
    limiter = RateLimiter(rate=10, burst=1)
    script = Script(ok({}))
    async with api(script, limiter=limiter, may_write=lambda: is_leader) as kube:
        await limiter.acquire()
        write = asyncio.create_task(kube.apply(pod()))
        await asyncio.sleep(0)
        is_leader = False
        with pytest.raises(LeadershipLost):
            await write
    assert script.requests == []


# Untrusted (untrusted) API servers


async def broken(request: web.Request) -> web.StreamResponse:
    """Respond with a protocol other than HTTP."""
    assert request.transport is not None
    assert isinstance(request.transport, asyncio.WriteTransport)
    request.transport.write(b"-ERR secret command\r\n\r\n")
    await asyncio.sleep(0.01)
    return await drop(request)


def page(token: str = "more", **more: Any) -> Answer:
    return ok({"metadata": {"continue": token}, "items": [{"metadata": {"name": "a"}}], **more})


async def test_untrusted_server_supports_reads_and_writes(api: Any) -> None:
    script = Script(ok(pod()), ok(pod()), page("x"), page(""), refuse(409, "Conflict", message="changed"))
    async with api(script, untrusted=True, retry_delays=()) as kube:
        assert await kube.get(PODS, "ns", "a") == pod()
        assert await kube.apply(pod()) == pod()
        assert len(await kube.list(PODS, "ns")) == 2
        with pytest.raises(Conflict, match="changed"):
            await kube.replace(pod())
    assert script.requests[1][2] == pod()
    assert script.headers[1]["Content-Type"] == "application/apply-patch+yaml"
    assert {item["Accept-Encoding"] for item in script.headers} == {"identity"}


@pytest.mark.parametrize(
    ("answer", "expected_text"),
    [
        (text("", 307, Location="/elsewhere"), "HTTP status 307"),
        (text("secret", 302, Location="/elsewhere"), "HTTP status 302"),
        (text("secret", 418), "HTTP status 418"),
        (text("secret", 500), "HTTP status 500"),
        (text('{"kind": "Secret", "message": "secret"}', 403), "HTTP status 403"),
        (text('{"kind": "Status", "message": ["x"], "details": "y", "reason": 3}', 400), "x"),
        (text('{"kind": "Status", "details": {"causes": "y"}}', 422), "no error message"),
        (text('["secret"]'), "not a JSON object"),
        (text("secret"), "Error"),
        (text("[" * 10**4), "nested more than 64 levels"),
        (broken, "Error"),
    ],
)
async def test_untrusted_response_is_not_followed_or_leaked(api: Any, answer: Answer, expected_text: str) -> None:
    script = Script(answer)
    async with api(script, untrusted=True, retry_delays=()) as kube:
        with pytest.raises(KubeError, match=expected_text) as raised:
            await kube.apply(pod())
    assert "secret" not in str(raised.value)
    assert len(script.requests) == 1


async def test_untrusted_server_bypasses_proxy(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    async with api(Script(ok(pod())), untrusted=True) as kube:
        assert await kube.get(PODS, "ns", "a") == pod()


async def test_untrusted_list_page_count_is_limited(api: Any) -> None:
    script = Script(page())
    async with api(script, untrusted=True) as kube:
        with pytest.raises(KubeError, match="longer than 20 pages") as raised:
            await kube.list(PODS, "ns")
    assert not raised.value.retryable
    assert len(script.requests) == 20


@pytest.mark.parametrize("more", [{"items": ["x"]}, {"items": {"a": 1}}, {"metadata": "x"}])
async def test_malformed_untrusted_list_is_rejected(api: Any, more: dict[str, Any]) -> None:
    async with api(Script(page("", **more)), untrusted=True) as kube:
        with pytest.raises(KubeError, match="not a list"):
            await kube.list(PODS, "ns")


@pytest.mark.parametrize("expected_text", ["nan", "inf", "-5", "soon"])
async def test_invalid_retry_after_is_ignored(api: Any, expected_text: str) -> None:
    async with api(Script(refuse(503, headers={"Retry-After": expected_text})), retry_delays=()) as kube:
        with pytest.raises(Unavailable) as raised:
            await kube.get(PODS, "ns", "a")
    assert raised.value.retry_after is None


def test_paths() -> None:
    assert ETCDCLUSTERS.path("ns", "a", "status") == (
        "/apis/externaletcd.io/v1alpha1/namespaces/ns/etcdclusters/a/status"
    )
    assert NODES.path(None, "n1") == "/api/v1/nodes/n1"
    assert PODS.path() == "/api/v1/pods"
    assert CONFIGMAPS.path("a/b") == "/api/v1/namespaces/a%2Fb/configmaps"
    with pytest.raises(ValueError, match="namespace"):
        PODS.path(None, "a")


def test_every_resource_is_found_by_its_manifest() -> None:
    for resource in ALL:
        assert resource_of({"apiVersion": resource.api_version, "kind": resource.kind}) is resource
    with pytest.raises(LookupError, match="Toaster"):
        resource_of({"apiVersion": "v1", "kind": "Toaster"})


def dated(date: str) -> Answer:
    async def answer(_: web.Request) -> web.Response:
        return web.json_response(pod(), headers={"Date": date})

    return answer


async def test_server_time_moves_backward_only_with_the_clock_of_the_server(api: Any) -> None:
    noon, earlier = dated("Wed, 01 Jan 2020 12:00:00 GMT"), dated("Wed, 01 Jan 2020 11:00:00 GMT")
    async with api(Script(noon, noon, earlier)) as kube:
        await kube.get(PODS, "ns", "a")
        await asyncio.sleep(0.05)
        before = kube.server_time
        await kube.get(PODS, "ns", "a")
        assert kube.server_time >= before
        await kube.get(PODS, "ns", "a")
        assert kube.server_time.hour == 11


@pytest.mark.parametrize("date", ["Fri, 31 Dec 9999 23:59:59 GMT", "Wed, 01 Jan 2020 12:00:00 -0000", "noon"])
async def test_unusable_date_header_is_ignored(api: Any, date: str) -> None:
    async with api(Script(dated(date))) as kube:
        await kube.get(PODS, "ns", "a")
        assert kube.server_time is None


async def test_server_time_advances_between_requests(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    async with api(Script(ok(pod()))) as kube:
        unknown = kube.server_time
        assert unknown is None
        await kube.get(PODS, "ns", "a")
        then: datetime = kube.server_time
        monkeypatch.setattr("etcd_operator.clients.kube.client.monotonic", lambda: time.monotonic() + 3600)
        assert timedelta(minutes=59) < kube.server_time - then < timedelta(minutes=61)
