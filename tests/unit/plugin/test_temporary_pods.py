"""The plugin reads the result of its pod, even if the cluster deletes finished pods at once."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any, cast

import pytest

from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_pod import STORE_CONTAINER, StoreTask
from etcd_operator.core.helper.protocol import LINGER_VARIABLE, PLUGIN_PROTOCOL_FLAG, parse_result
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands.temporary import run_agent
from kubectl_etcd.errors import CommandError
from support.helpers import agent_error, agent_result


class ClusterWithCleaner:
    """Runs one pod, whose agent ends at once with `report`, or is killed if that is None."""

    def __init__(self, report: Manifest | None) -> None:
        self.report = report
        self.pod: Manifest = {}

    def items(self, resource: str, *_: str) -> list[Manifest]:
        return []

    def manifest(self, verb: str, *_: str, body: Manifest | None = None) -> Manifest:
        if body:
            self.pod = body
            return body
        spec = self.pod["spec"]
        status: Manifest = {"name": STORE_CONTAINER, "state": {"running": {}}}
        if self.report is None and spec["restartPolicy"] == "OnFailure":
            status["lastState"] = {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}
        elif self.report is None or LINGER_VARIABLE not in {item["name"] for item in spec["containers"][0]["env"]}:
            raise KubectlError('pods "p" not found', reason="NotFound")
        return {**self.pod, "status": {"phase": "Running", "containerStatuses": [status]}}

    def run(self, verb: str, *arguments: str) -> str:
        lines = ["1/1 {}", json.dumps(self.report), "peak memory 50 MiB"]
        tail = next((int(word.removeprefix("--tail=")) for word in arguments if word.startswith("--tail=")), 0)
        return "".join(f"{line}\n" for line in lines[-tail:])


def run(report: Manifest | None) -> tuple[Any, str]:
    store = Store.model_validate({"s3": {"bucket": "etcd"}})
    pod = StoreTask(name="p", store=store, arguments=["list"], settings=HelperSpec(), network=None).build_pod("i", {})
    return run_agent(cast(Kubectl, ClusterWithCleaner(report)), pod, None, lambda _: None, field="count", outcome="No")


def test_result_and_log_are_read() -> None:
    count, log = run(agent_result({"count": 1}))
    assert (count, log.splitlines()[0]) == (1, "1/1 {}")


@pytest.mark.parametrize(("report", "cause"), [(agent_error("Access denied."), "Access denied"), (None, "OOMKilled")])
def test_failure_names_its_cause(report: Manifest | None, cause: str) -> None:
    with pytest.raises(CommandError, match=cause):
        run(report)


def test_agent_without_a_protocol_version_is_explained() -> None:
    with pytest.raises(CommandError, match="from different releases"):
        run(agent_error(f"python -m etcd_operator.agent: error: unrecognized arguments: {PLUGIN_PROTOCOL_FLAG}"))


@pytest.mark.merge
def test_agent_keeps_running_after_it_has_printed_its_result(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "etcd_operator.agent", "read-log", str(tmp_path), "--result=/dev/null"]
    with subprocess.Popen(
        command, env={**os.environ, LINGER_VARIABLE: "60"}, stdout=subprocess.PIPE, text=True
    ) as agent:
        try:
            assert agent.stdout is not None
            assert parse_result(agent.stdout.readline()) is not None
            with pytest.raises(subprocess.TimeoutExpired):
                agent.wait(0.5)
        finally:
            agent.kill()
