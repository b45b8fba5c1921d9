"""Tests for the plan and result that the operator and the node agent exchange."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.task import (
    BOUND_BY,
    MAX_RESULT_BYTES,
    ORIGINAL_ARGUMENTS_ANNOTATION,
    Result,
    Task,
    TaskInvalidError,
)
from support.fakes.node import NEW_FLAGS, OLD_FLAGS, plan


def test_plan_round_trips() -> None:
    task = plan(
        known_endpoints=("https://a:2379",),
        cluster_id="c",
        allow_different_data=True,
        verify_target=False,
        annotations={"a": "b", "c": None},
    )
    assert Task.parse(task.to_json()) == task
    assert json.loads(task.to_json()) == {
        "container": "kube-apiserver",
        "flags": NEW_FLAGS,
        "annotations": {"a": "b", "c": None},
        "observedFlags": OLD_FLAGS,
        "knownEndpoints": ["https://a:2379"],
        "clusterId": "c",
        "eventsClusterId": "",
        "allowDifferentData": True,
        "verifyTarget": False,
        "requireSameEtcd": False,
        "readyTimeoutSeconds": 10.0,
        "cutover": None,
        "retireStackedEtcd": False,
    }


def test_plan_defaults_are_safe() -> None:
    task = Task.parse('{"flags": {"etcd-servers": "http://a:2379"}, "observedFlags": {}}')
    assert task.verify_target
    assert not task.allow_different_data
    assert not task.cluster_id
    assert task.ready_timeout_seconds == 180


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("{", "Invalid JSON"),
        ("[]", "an object"),
        ('{"flags": {}}', "observedFlags"),
        ('{"flags": {"token-auth-file": "/x"}, "observedFlags": {}}', "only etcd flags"),
        ('{"flags": {}, "observedFlags": {}, "readyTimeoutSeconds": 0}', "readyTimeoutSeconds"),
        ('{"flags": {}, "observedFlags": {}, "newer": 1}', "newer"),
    ],
)
def test_invalid_plan_is_rejected(text: str, problem: str) -> None:
    with pytest.raises(TaskInvalidError, match=problem):
        Task.parse(text)


@given(message=st.text(max_size=6000))
def test_a_result_fits_into_a_termination_message(message: str) -> None:
    result = Result(result="Refused", reason=Reason.DIFFERENT_DATA, message=message)
    text = result.to_json()
    assert len(text.encode()) <= MAX_RESULT_BYTES
    read = Result.model_validate_json(text)
    assert (read.result, read.reason) == (result.result, result.reason)
    assert read == result or (read.message.endswith("…") and message.startswith(read.message[:-1]))
    assert len(read.message) == len(message) or len(text.encode()) > MAX_RESULT_BYTES * 0.7


def test_only_a_result_without_a_reason_is_a_success() -> None:
    assert Result(result="Unchanged").succeeded
    assert not Result(result="Unchanged", reason=Reason.API_SERVER_NOT_READY).succeeded


def test_digest_covers_only_desired_node_state() -> None:
    task, files = plan(annotations={ORIGINAL_ARGUMENTS_ANNOTATION: "{}", BOUND_BY: "ns/name"}), {"ca.crt": b"a"}
    same = plan(
        annotations={ORIGINAL_ARGUMENTS_ANNOTATION: "null", BOUND_BY: "ns/name"},
        observed_flags={},
        known_endpoints=("x",),
        ready_timeout_seconds=1,
    )
    assert same.digest(files) == task.digest(files)
    others = (task.digest({"ca.crt": b"b"}), plan(annotations={}).digest(files), plan(flags={}).digest(files))
    assert len({task.digest(files), *others}) == 4
