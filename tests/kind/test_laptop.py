"""Runs `hack/demo` as a user who has Docker, but neither root nor a suitable kind or kubectl."""

import pytest

from kind.workstation import Docker, Workstation

pytestmark = pytest.mark.slow

CLUSTERS = ("etcd-demo",)
KUBECONFIG = "~/.cache/external-etcd-operator/kind/etcd-demo.kubeconfig"
#: Selects the kubectl that the first run has installed.
WITH_KUBECTL = "PATH=$(dirname ~/.cache/external-etcd-operator/lab/conda/*/bin/kubectl):$PATH"


def test_demo_creates_a_kind_cluster_and_runs_to_its_end(user: Workstation, docker: Docker) -> None:
    if docker.has_stand_ins:  # The other journey builds the image without buildx.
        user.run('mkdir -p ~/.docker/cli-plugins && ln -s "$(command -v docker-buildx)" ~/.docker/cli-plugins')
    for name in ("kind", "kubectl"):
        user.add_program(name, "exit 127")
    output = user.run("hack/demo")
    assert "\n42 EUR" in output
    next_steps = output.partition("Try next:")[2].partition("\n")[2].partition("To clean up:")[0]
    assert "EtcdCluster etcd-demo/sample: Ready" in user.run(next_steps)
    user.run("test ! -e ~/.kube/config")


def test_demo_says_why_the_operator_cannot_start(user: Workstation) -> None:
    code, output = user.try_run(f"{WITH_KUBECTL} hack/demo --kubeconfig {KUBECONFIG} --image registry.invalid/typo:1")
    assert code == 1, output
    assert "The operator cannot start." in output
    assert "Image" in output.partition("The operator cannot start.")[2], "ErrImagePull or ImagePullBackOff"
    assert "Traceback" not in output


@pytest.mark.parametrize("content", ["", "{not yaml", "current-context: missing"])
def test_demo_reports_an_unusable_kubeconfig(user: Workstation, content: str) -> None:
    code, output = user.try_run(f"echo '{content}' > broken\n{WITH_KUBECTL} hack/demo --kubeconfig broken --image a:1")
    assert code == 1, output
    assert "hack/demo: kubectl " in output
    assert "Traceback" not in output


def test_demo_runs_again_and_its_cluster_can_be_deleted(user: Workstation) -> None:
    output = user.run("hack/demo")
    assert "\n42 EUR" in output
    user.run(output.partition("To clean up:")[2])
    assert "etcd-demo" not in user.run("docker ps --all")
