"""Tests for the limits on what controllers read from proxies, pods, annotations, schedules and kubeadm clusters."""

import asyncio
import json
from datetime import UTC, datetime, timedelta
from typing import Any, cast

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from pydantic import ValidationError

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.progress import fetch_progress
from etcd_operator.controllers.binding.observe import control_plane
from etcd_operator.controllers.binding.observe.target_objects import InvalidObjectError, known_fields
from etcd_operator.controllers.binding.state.client_config import parse_json_annotation
from etcd_operator.controllers.binding.state.observation import ControlPlane
from etcd_operator.controllers.cluster.execute import proxy_drain
from etcd_operator.controllers.cluster.resources.records import RECORD_BUDGET, decode_record
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.etcd.failures import FailureKind, diagnose_exit
from etcd_operator.core.etcd.model import Endpoint
from etcd_operator.core.helper.progress import NoProgress
from etcd_operator.core.helper.protocol import parse_result
from etcd_operator.core.kube.annotations import MAX_ANNOTATION_WARNINGS, annotation_warnings
from etcd_operator.core.kube.views import MAX_STATUS_MESSAGE_CHARS, KubeObject, Pod
from etcd_operator.core.problem import Problem
from etcd_operator.core.timetable import Timetable
from etcd_operator.runtime.logs import MAX_FIELD_CHARS, truncate_fields
from unit.controllers.binding.builders import binding
from unit.controllers.binding.kubeadm_world import NODES, TARGET, CrashingKube, CrashPoint, Scenario
from unit.controllers.cluster.proxy_stats import HEADER, UP, csv

# HAProxy

ROWS = proxy_drain.MAX_STATISTICS_ROWS - len(UP) - 1
COLUMNS = proxy_drain.MAX_STATISTICS_COLUMNS - HEADER.count(",")
STATISTICS = {
    "largest size": (csv(*UP).ljust(proxy_drain.MAX_STATISTICS_BYTES), 200, True),
    "too large": (csv(*UP).ljust(proxy_drain.MAX_STATISTICS_BYTES + 1), 200, False),
    "most rows": (csv(*UP, *["a"] * ROWS), 200, True),
    "too many rows": (csv(*UP, *["a"] * (ROWS + 1)), 200, False),
    "most columns": (csv(*UP).replace("\n", "," * COLUMNS + "\n", 1), 200, True),
    "too many columns": (csv(*UP).replace("\n", "," * (COLUMNS + 1) + "\n", 1), 200, False),
    "redirect": ("", 302, False),
}


@pytest.mark.parametrize(("page", "status", "is_used"), STATISTICS.values(), ids=STATISTICS)
async def test_proxy_statistics_limits(page: str, status: int, is_used: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(proxy_drain, "PROXY_TIMEOUT_SECONDS", 10.0)
    monkeypatch.setattr(proxy_drain, "MAX_DRAIN_SECONDS", 0.0)
    methods = []

    async def answer(request: web.Request) -> web.Response:
        methods.append(request.method)
        return web.Response(text=page, status=status, headers={"Location": "/elsewhere"})

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    async with TestServer(app) as server:
        await proxy_drain.Proxies((str(server.make_url("/stats")),), "Basic a").drain(Endpoint(address="10.0.0.1:2379"))
    assert methods == (["GET", "POST", "POST"] if is_used else ["GET"])


# Pods and annotations


@pytest.mark.parametrize(
    "response",
    [
        b"[" * 100_000,
        b'{"phase": "", "done": 1e999, "total": 1}',
        b'{"phase": "", "done": 1e308, "total": 1}',
        b'{"phase": "", "done": 0, "total": -1e30}',
    ],
    ids=["deep", "inf", "huge", "negative"],
)
async def test_invalid_backup_progress_is_ignored(response: bytes) -> None:
    def answer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(response)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        assert await fetch_progress("127.0.0.1", server.sockets[0].getsockname()[1]) is NoProgress.UNKNOWN


@pytest.mark.parametrize("text", ['{"a":' + "[" * 4000, '"msg":"\\x","stacktrace":'], ids=["deep", "invalid escape"])
def test_malformed_json_from_a_user_is_not_an_exception(text: str) -> None:
    assert parse_result(text) is None
    assert diagnose_exit(text, 1).kind is FailureKind.UNKNOWN
    with pytest.raises(ValueError, match="not a JSON object"):
        parse_json_annotation("a", text)


def test_status_messages_are_truncated() -> None:
    message = {"message": "x" * (MAX_STATUS_MESSAGE_CHARS + 1)}
    container = {"name": "a", "state": {"terminated": message}}
    pod = Pod({"status": {"conditions": [{"type": "Ready", **message}], "containerStatuses": [container]}})
    terminated = pod.container("a").terminated
    assert terminated is not None
    assert len(terminated.message) == len(pod.condition("Ready").message) == MAX_STATUS_MESSAGE_CHARS


def test_cluster_record_is_measured_before_parsing() -> None:
    for values, problem in (
        (RECORD_BUDGET.max_values, "should be an object"),
        (RECORD_BUDGET.max_values + 1, "more than"),
    ):
        with pytest.raises(ValidationError, match=problem):
            decode_record(json.dumps([0] * values))


def test_log_fields_are_truncated() -> None:
    fields = truncate_fields(None, "info", {"a": "x" * MAX_FIELD_CHARS, "b": "x" * (MAX_FIELD_CHARS + 1)})
    assert fields == {"a": "x" * MAX_FIELD_CHARS, "b": "x" * (MAX_FIELD_CHARS - 1) + "…"}


def test_annotation_warnings_are_limited() -> None:
    resource = KubeObject({"metadata": {"annotations": {f"externaletcd.io/{n}": "" for n in range(10_000)}}})
    assert len(annotation_warnings("EtcdCluster", resource)) == MAX_ANNOTATION_WARNINGS


@pytest.mark.parametrize("words", [["-"] * arguments.MAX_ARGUMENTS, ["-" * arguments.MAX_ARGUMENT_CHARS]], ids=len)
def test_api_server_argument_limits(words: list[str]) -> None:
    assert arguments.flags({"args": words}) == {}
    with pytest.raises(arguments.UnreadableArgumentsError, match="Shorten"):
        arguments.flags({"args": [*words, "-"]})


def test_last_run_does_not_visit_every_missed_run(monkeypatch: pytest.MonkeyPatch) -> None:
    timetable = Timetable("* * * 1-6 *", "UTC")
    searches = []
    search = timetable.next

    def counted(after: datetime) -> datetime | None:
        searches.append(after)
        return search(after)

    monkeypatch.setattr(timetable, "next", counted)
    now = datetime(2026, 12, 1, tzinfo=UTC)
    assert timetable.last(now - timedelta(days=3650), now) == datetime(2026, 6, 30, 23, 59, tzinfo=UTC)
    assert len(searches) < 30


# A kubeadm cluster


@pytest.fixture
def scenario(monkeypatch: pytest.MonkeyPatch) -> Scenario:
    created = Scenario(monkeypatch=monkeypatch)
    monkeypatch.setattr(control_plane, "Kube", lambda connection, **_: CrashingKube(created.tenant, CrashPoint()))
    return created


async def observe(scenario: Scenario) -> ControlPlane | Problem:
    planes = control_plane.ControlPlanes(cast(Kube, CrashingKube(scenario.host, CrashPoint())))
    return await planes.observe(binding(target=TARGET))


async def test_workers_of_a_large_cluster_are_not_read(scenario: Scenario) -> None:
    for number in range(2000):
        scenario.tenant.put("Node", f"worker-{number}", {}, None)
        scenario.tenant.put("Pod", f"proxy-{number}", {}, "kube-system")
    found = await observe(scenario)
    assert isinstance(found, ControlPlane)
    assert tuple(node.name for node in found.nodes) == NODES


async def test_yaml_bomb_in_kubeadm_config_is_reported(scenario: Scenario) -> None:
    bomb = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}, *a{n}]\n" for n in range(40))
    scenario.tenant.named("ConfigMap", "kubeadm-config", "kube-system")["data"] = {"ClusterConfiguration": bomb}
    problem = await observe(scenario)
    assert isinstance(problem, Problem)
    assert problem.reason == "TargetResponseInvalid"
    assert "ClusterConfiguration in ConfigMap kubeadm-config has more than 2000 values" in problem.message


async def test_all_requests_share_one_timeout(scenario: Scenario, monkeypatch: pytest.MonkeyPatch) -> None:
    async def slow_list(*_: Any, **__: Any) -> list[Any]:
        await asyncio.sleep(0.05)
        return []

    monkeypatch.setattr(control_plane, "READ_TIMEOUT_SECONDS", 0.1)
    monkeypatch.setattr(scenario.tenant, "list", slow_list)
    problem = await observe(scenario)
    assert isinstance(problem, Problem)
    assert problem.reason == "ApiServerUnreachable"


def test_only_known_fields_of_a_guest_pod_are_kept(scenario: Scenario) -> None:
    pod = scenario.tenant.server("n1")
    pod["spec"] = {"containers": [{"name": "a", "env": [{}] * 1000}] * 32}
    assert known_fields("Pod", pod)["spec"] == {"containers": [{"name": "a"}] * 32}
    for containers in ([{"name": "a"}] * 33, [{"name": "a", "args": [{}]}], "secret"):
        with pytest.raises(InvalidObjectError, match=r"spec\.containers") as raised:
            known_fields("Pod", {**pod, "spec": {"containers": containers}})
        assert "secret" not in str(raised.value)
