"""Tests for the node agent's entry point, which reads a plan and writes a termination message."""

import errno
import fcntl
import shutil
from collections.abc import Mapping
from pathlib import Path

import pytest

from etcd_operator.agent.apiserver.node_files import Disk
from etcd_operator.core.apiserver.task import PKI_FOLDER, SAVED_FOLDER, STATIC_POD_PATH, Result
from support.fakes.node import CERTIFICATE, NEW_FLAGS, OLD_FLAGS, Node, ReadOnlyMount, plan, pod
from unit.agent.apiserver.helpers import run


@pytest.fixture
def node(tmp_path: Path) -> Node:
    fake_node = Node(folder=tmp_path / "node")
    fake_node.run_with(pod(OLD_FLAGS))
    return fake_node


def test_plan_is_applied(node: Node) -> None:
    ready = "The API server is ready with --etcd-servers=https://new:2379."
    assert run(node, plan(verify_target=False), CERTIFICATE) == (0, Result(result="Applied", message=ready))
    assert node.flags == NEW_FLAGS


def test_plan_without_certificate_is_applied(node: Node) -> None:
    flags = dict.fromkeys(NEW_FLAGS) | {"etcd-servers": "http://new:2379"}
    assert run(node, plan(verify_target=False, flags=flags), {})[1].result == "Applied"
    assert node.flags == {"etcd-servers": "http://new:2379"}


def test_invalid_plan_is_refused(node: Node) -> None:
    code, result = run(node, "{}", {})
    assert (code, result.result, result.reason) == (0, "Refused", "TaskInvalid")


def test_unreachable_endpoints_are_reported(node: Node) -> None:
    servers = "https://nowhere.invalid:2379,https://127.0.0.1:1"
    code, result = run(node, plan(flags=NEW_FLAGS | {"etcd-servers": servers}), CERTIFICATE)
    assert (code, result.reason) == (0, "EndpointUnreachable")
    assert "https://nowhere.invalid:2379 (" in result.message
    assert "https://127.0.0.1:1 (" in result.message


def test_concurrent_run_fails(node: Node) -> None:
    lock = node.files.path(f"{SAVED_FOLDER}/lock")
    lock.parent.mkdir()
    with lock.open("w") as contents:
        fcntl.flock(contents, fcntl.LOCK_EX)
        code, result = run(node, plan(verify_target=False), CERTIFICATE)
    assert (code, result.reason) == (0, "AgentFailed")
    assert "another agent is running" in result.message


def test_filesystem_error_is_reported(node: Node) -> None:
    path = node.files.path(STATIC_POD_PATH)
    path.unlink()
    path.mkdir()
    code, result = run(node, plan(verify_target=False), CERTIFICATE)
    assert (code, result.reason) == (0, "AgentFailed")
    assert "Is a directory" in result.message


@pytest.mark.parametrize("folder", [PKI_FOLDER, "/etc/kubernetes/pki", "/etc/kubernetes/manifests"])
def test_read_only_directory_is_refused_before_any_change(node: Node, folder: str) -> None:
    node.disk = ReadOnlyMount(node.files.path(folder))
    before = node.file_contents()
    code, result = run(node, plan(verify_target=False), CERTIFICATE)
    assert (code, result.reason) == (0, "FilesUnreadable")
    assert f"{folder} is read-only" in result.message
    assert node.file_contents() == before


class FullDisk(Disk):
    """A disk whose writes fail with ENOSPC while `full` is set."""

    full = False

    def write(self, path: Path, data: bytes, mode: int, owner: tuple[int, int] | None) -> None:
        if self.full:
            raise OSError(errno.ENOSPC, "No space left on device")
        super().write(path, data, mode, owner)


def test_disk_error_during_rollback_exits_nonzero_for_retry(node: Node) -> None:
    before, disk = node.file_contents(), FullDisk()
    node.disk = disk

    def accepts(flags: Mapping[str, str], ca: bytes | None) -> bool:
        disk.full = flags != OLD_FLAGS
        return not disk.full

    node.accepts = accepts
    code, result = run(node, plan(verify_target=False), CERTIFICATE)
    assert code == 1
    assert "No space left on device" in result.message
    assert node.file_contents() != before
    node.disk = Disk()
    shutil.rmtree(node.folder / "plan")
    code, result = run(node, plan(verify_target=False), CERTIFICATE)
    assert (code, result.reason) == (0, "ApiServerNotReady")
    assert node.file_contents() == before


@pytest.mark.parametrize("changed", [{}, {"tls.crt": b"other"}])
def test_plan_with_wrong_digest_is_refused(node: Node, changed: dict[str, bytes]) -> None:
    task, contents = plan(verify_target=False), node.file_contents()
    code, result = run(node, task, CERTIFICATE | changed, f"--digest={task.digest(CERTIFICATE)}")
    assert code == 0
    assert result.reason == ("TaskInvalid" if changed else "")
    assert (node.file_contents() == contents) is bool(changed)


def test_unwritable_result_file_raises(node: Node) -> None:
    (node.folder / "result").mkdir()
    with pytest.raises(IsADirectoryError):
        run(node, plan(verify_target=False), CERTIFICATE)
