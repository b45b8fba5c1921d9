"""Runs the node agent's programs on a fake node."""

import pytest

from etcd_operator.agent.__main__ import main
from etcd_operator.agent.apiserver.preflight import PreflightProbe
from etcd_operator.agent.apiserver.switch import Switch
from etcd_operator.core.apiserver.task import TASK_FILE, Result, Task
from etcd_operator.core.helper.protocol import Failed, parse_result
from support.fakes.node import CERTIFICATE, NEW_SERVERS, OLD_SERVERS, Node, plan

SAME = PreflightProbe(target_ids={NEW_SERVERS: "c"}, current_ids={OLD_SERVERS: "c"})


def run(node: Node, task: Task | str, certificate: dict[str, bytes], *more: str) -> tuple[int, Result]:
    folder, result = node.folder / "plan", node.folder / "result"
    folder.mkdir()
    (folder / TASK_FILE).write_text(task if isinstance(task, str) else task.to_json())
    for name, contents in certificate.items():
        (folder / name).write_bytes(contents)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("etcd_operator.agent.apiserver.main.NodeFiles", lambda: node.files)
        patch.setattr("etcd_operator.agent.apiserver.main.ApiServerMonitor", lambda: node.watch)
        code = main(["configure-apiserver", str(folder), "--result", str(result), *more])
    report = parse_result(result.read_text())
    assert report is not None
    if isinstance(report, Failed):
        return code, Result(result="Refused", message=report.message)
    return code, Result.model_validate(report.result)


def switch(node: Node, task: Task | None = None, probe: PreflightProbe = SAME, **overrides: object) -> Result:
    """Run one switch with `probe` as the preflight result."""
    options = {"certificate": CERTIFICATE, "prober": lambda desired, current: probe} | overrides
    return Switch(task=task or plan(), files=node.files, watch=node.watch, **options).run()  # type: ignore[arg-type]


def only_old(flags: object, ca: bytes | None) -> bool:
    return isinstance(flags, dict) and flags["etcd-servers"] == OLD_SERVERS
