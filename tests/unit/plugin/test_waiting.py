"""What a command says when an operation does not end."""

import pytest

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.progress import OPERATOR_IS_SILENT, WAITING_FOR_OPERATOR, Progress
from support.plugin import healthy_status

KUBECTL = Kubectl(namespace=None, context=None, kubeconfig=None, user=None, timeout=1)
CLUSTER: Manifest = {"metadata": {"name": "a", "uid": "u", "generation": 1}, "spec": {}, "status": healthy_status()}
WORKING = Progress("Working.")


class Clock:
    """Passes ten seconds in each sleep."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def monotonic(self) -> float:
        return self.seconds

    def sleep(self, _: float) -> None:
        self.seconds += 10


@pytest.fixture(autouse=True)
def surroundings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Kubectl, "items", lambda *_: [CLUSTER])
    monkeypatch.setattr(changes, "time", Clock())


def test_timeout_says_that_the_operation_continues() -> None:
    with pytest.raises(CommandError, match=r"EtcdCluster a after 60s\. The operation continues"):
        changes.wait(KUBECTL, EtcdCluster, CLUSTER, lambda _: WORKING, 60)


def test_interrupt_says_that_the_operation_continues(capsys: pytest.CaptureFixture[str]) -> None:
    def interrupt(_: EtcdCluster) -> Progress:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        changes.wait(KUBECTL, EtcdCluster, CLUSTER, interrupt, 60)
    assert "Stopped waiting for EtcdCluster a. The operation continues." in capsys.readouterr().err


@pytest.mark.parametrize(
    ("polls", "is_reported"),
    [([WAITING_FOR_OPERATOR] * 4, True), ([WORKING] * 4 + [WAITING_FOR_OPERATOR], False)],
    ids=["stopped", "between two steps"],
)
def test_only_a_lasting_silence_of_the_operator_is_reported(
    capsys: pytest.CaptureFixture[str], polls: list[Progress], is_reported: bool
) -> None:
    results = iter([*polls, Progress("Done.", done=True)])
    changes.wait(KUBECTL, EtcdCluster, CLUSTER, lambda _: next(results), 600)
    assert (OPERATOR_IS_SILENT.message in capsys.readouterr().err) == is_reported
