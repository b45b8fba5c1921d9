"""Tests for the pull secrets of helper pods."""

from etcd_operator.core.helper.pod import Purpose, helper_pod, with_pull_secrets


def test_pull_secrets_of_cluster_and_operator_are_merged() -> None:
    inherited = [{"name": "etcd"}, {"name": "shared"}]
    container = {"name": "a", "command": ["true"]}
    pod = helper_pod(Purpose.CLEANUP, "task", metadata={}, spec={"imagePullSecrets": inherited}, containers=[container])
    secrets = with_pull_secrets(pod, ["shared", "operator"])["spec"]["imagePullSecrets"]
    assert secrets == [*inherited, {"name": "operator"}]


def test_members_do_not_get_the_operators_pull_secrets() -> None:
    stateful_set = {"kind": "StatefulSet", "metadata": {}, "spec": {"template": {"spec": {}}}}
    assert with_pull_secrets(stateful_set, ["operator"]) == stateful_set
