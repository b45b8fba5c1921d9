"""Follows the documentation from a fresh checkout to a kind cluster that runs on an EtcdCluster."""

import json
import shutil
import time
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509

from devtools.project import OPERATOR, ROOT
from etcd_operator.core.apiserver.task import PKI_FOLDER
from kind.workstation import Docker, Workstation
from localcluster import versions
from localcluster.build import programs
from localcluster.progress import Progress
from support.docs import code_blocks, section

pytestmark = pytest.mark.slow

CLUSTERS = ("etcd-operator", "tenant-a")
#: The shortest lifetime that the API allows. It stands for the default of 90 days.
CERTIFICATE_MINUTES = 10
README = (ROOT / "README.md").read_text()
TENANT = "kubectl --kubeconfig sample-etcd/kubeconfig"
ON_TENANT_NODE = "docker exec tenant-a-control-plane"
WAIT_UNTIL_READY = "kubectl wait etcd/sample apiserverbinding/sample --for=condition=Ready --timeout=10m"


def guide(page: str, heading: str) -> list[str]:
    """Return the shell blocks in one section of a how-to page."""
    return code_blocks(section((ROOT / "docs/content/how-to" / page).read_text(), heading), "sh")


@pytest.fixture(scope="module", autouse=True)
def tools(user: Workstation, docker: Docker) -> None:
    """Install what the guides list as prerequisites."""
    progress = Progress()
    for program in (programs.kind(progress), programs.helm(progress), programs.kubectl(versions.KUBERNETES, progress)):
        shutil.copy(program, user.programs)
    if docker.has_stand_ins:
        # kind names its default node image by a digest, which a stand-in cannot have.
        (user.programs / "kind").rename(user.programs / "real-kind")
        select_image = f'[ "$1" != create ] || set -- "$@" --image {versions.KIND_NODE_IMAGE}'
        user.add_program("kind", f'{select_image}\nexec real-kind "$@"')


def assert_tenant_has_its_data_and_accepts_writes(user: Workstation, name: str) -> None:
    assert user.run(f"{TENANT} get configmap prices --output=jsonpath={{.data.book}}") == "42"
    user.run(f"{TENANT} create configmap {name}")
    assert name in user.run(f"kubectl etcd ctl sample -- get /registry/configmaps/default/{name} --keys-only")


def test_operator_and_plugin_are_installed(user: Workstation) -> None:
    assert user.run("id -u").strip() != "0"
    script, install_plugin = code_blocks(section(README, "Install"), "sh")
    assert script == "".join(guide("install.md", "Install on kind"))
    user.run(script)
    assert "2/2" in user.run(f"kubectl get deployment -n {OPERATOR}")
    user.run(install_plugin)


def test_examples_of_the_readme(user: Workstation) -> None:
    create, back_up_and_restore = code_blocks(section(README, "Run etcd and connect an API server"), "sh")
    assert "EtcdCluster default/sample: Ready" in user.run(create)
    user.run(back_up_and_restore, typed="sample\n")
    assert user.run("kubectl etcd ctl sample -- get greeting").split()[-2:] == ["greeting", "hello"]
    assert user.run("kubectl get etcd sample --output=jsonpath={.status.readyMembers}") == "5"


def test_second_kind_cluster_stores_its_objects_in_the_etcd(user: Workstation) -> None:
    tls = {"certificateDuration": f"{CERTIFICATE_MINUTES}m", "renewBefore": "5m"}
    user.run(f"kubectl patch etcd sample --type merge -p '{json.dumps({'spec': {'tls': tls}})}'")
    user.run("kubectl delete secret sample-client && kubectl wait secret/sample-client --for=create --timeout=2m")

    use_node_port, wait_for_addresses, _ = guide("expose.md", "Steps")
    user.run(use_node_port + wait_for_addresses)
    user.run("".join(guide("external-etcd.md", "kind")))
    assert "/registry/namespaces/kube-system" in user.run("".join(guide("external-etcd.md", "Check the result")))
    user.run(f"{TENANT} create configmap prices --from-literal=book=42")


def test_binding_names_a_read_only_directory(user: Workstation) -> None:
    user.run(f"{ON_TENANT_NODE} mount --mkdir -t tmpfs -o ro none {PKI_FOLDER}")
    store_kubeconfig, create_binding, _ = guide("external-etcd.md", "Bind the control plane")
    user.run(store_kubeconfig + create_binding)
    user.wait_until(f"kubectl get apiserverbinding sample --output=json | grep '{PKI_FOLDER} is read-only'")
    assert_tenant_has_its_data_and_accepts_writes(user, "refused")
    user.run(f"{ON_TENANT_NODE} umount {PKI_FOLDER}")


def test_second_cluster_is_bound(user: Workstation) -> None:
    *_, wait_for_binding = guide("external-etcd.md", "Bind the control plane")
    assert "Bound" in user.run(wait_for_binding)
    assert_tenant_has_its_data_and_accepts_writes(user, "bound")


@pytest.mark.parametrize("members", [3, 5])
def test_second_cluster_survives_scaling(user: Workstation, members: int) -> None:
    user.run(f"kubectl scale etcd/sample --replicas={members}\n{WAIT_UNTIL_READY}")
    assert user.run("kubectl etcd ctl sample -- member list").count(", started,") == members
    assert_tenant_has_its_data_and_accepts_writes(user, f"members-{members}")


def test_second_cluster_outlives_the_exported_certificate(user: Workstation) -> None:
    exported = (user.checkout / "sample-etcd/pki/apiserver-etcd-client.crt").read_bytes()
    remaining = x509.load_pem_x509_certificate(exported).not_valid_after_utc - datetime.now(UTC)
    assert remaining < timedelta(minutes=CERTIFICATE_MINUTES)
    print(f"Waiting {remaining.total_seconds():.0f} s for the exported certificate to expire.")
    time.sleep(max(0, remaining.total_seconds()))

    # etcd checks a certificate only when a connection starts.
    assert "deleted" in user.run("kubectl delete pods --selector=app.kubernetes.io/name=etcd-proxy")
    user.wait_until(f"{TENANT} get --raw /readyz")
    user.run(WAIT_UNTIL_READY)
    assert_tenant_has_its_data_and_accepts_writes(user, "renewed")
