"""Renders the chart with real Helm, and checks the effect of its values."""

import json
from typing import Any

import pytest
import yaml

from devtools.helm import Helm, HelmError
from devtools.project import CHART, CRDS, OPERATOR
from etcd_operator.api.cluster.proxy import ProxySpec
from etcd_operator.api.cluster.spec import ImageSpec
from etcd_operator.runtime.settings import Settings
from localcluster import versions


def render(kind: str, **values: Any) -> list[dict[str, Any]]:
    return [item for item in Helm().template(values) if item["kind"] == kind]


def operator_pod(**values: Any) -> Any:
    (deployment,) = render("Deployment", **values)
    return deployment["spec"]["template"]


def test_chart_passes_lint() -> None:
    Helm().run("lint", "--strict", f"--kube-version={versions.KUBERNETES}", CHART)


def test_rendering_does_not_change_the_crds() -> None:
    expected = [yaml.load(path.read_text(), yaml.CSafeLoader)["spec"] for path in sorted(CRDS.glob("*.yaml"))]
    crds = render("CustomResourceDefinition")
    assert [crd["spec"] for crd in crds] == expected
    assert {crd["metadata"]["annotations"]["helm.sh/resource-policy"] for crd in crds} == {"keep"}


def test_default_images_replace_every_upstream_default() -> None:
    upstream = json.dumps(render("CustomResourceDefinition"))
    expected = upstream.replace(ImageSpec().repository, "mirror/etcd").replace(ProxySpec().image, "mirror/haproxy:3")
    images = {"etcdRepository": "mirror/etcd", "haproxy": "mirror/haproxy:3"}
    assert render("CustomResourceDefinition", defaultImages=images) == json.loads(expected)


def test_rollout_values_become_operator_settings() -> None:
    (container,) = operator_pod(rollout={"mode": "Manual", "maxConcurrent": 3})["spec"]["containers"]
    variables = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert (variables["ROLLOUT_MODE"], variables["ROLLOUT_MAX_CONCURRENT"]) == ("Manual", "3")


def test_binding_networks_become_operator_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    values = {"etcdNetworks": ["192.0.2.0/24", "2001:db8::/32"], "kubeconfigNetworks": ["198.51.100.7/32"]}
    (container,) = operator_pod(bindings=values)["spec"]["containers"]
    for variable in container["env"]:
        monkeypatch.setenv(variable["name"], variable.get("value", "from-the-pod"))
    settings = Settings.from_environment()
    assert [list(map(str, settings.etcd_networks)), list(map(str, settings.kubeconfig_networks))] == [*values.values()]


@pytest.mark.parametrize("image", ["registry.k8s.io/etcd:3.6.18-0", "mirror:5000/etcd@sha256:" + "a" * 64])
def test_default_image_can_be_pinned_together_with_the_version(image: str) -> None:
    crds = render("CustomResourceDefinition", defaultImages={"etcdRepository": image, "etcdVersion": "3.6.18"})
    (crd,) = (crd for crd in crds if crd["spec"]["names"]["kind"] == "EtcdCluster")
    spec = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    assert (spec["default"]["image"]["repository"], spec["default"]["version"]) == (image, "3.6.18")
    assert spec["properties"]["version"]["default"] == "3.6.18"


def test_digest_takes_precedence_over_tag() -> None:
    digest = "sha256:" + "a" * 64
    pod = operator_pod(image={"repository": "registry.example:5000/operator", "tag": "v1", "digest": digest})
    assert pod["spec"]["containers"][0]["image"] == f"registry.example:5000/operator@{digest}"


def test_null_removes_user_and_group() -> None:
    pod = operator_pod(podSecurityContext={"runAsUser": None, "runAsGroup": None})
    assert set(pod["spec"]["securityContext"]) == {"runAsNonRoot", "seccompProfile"}


def test_pod_fields_are_passed_through() -> None:
    fields = {
        "imagePullSecrets": [{"name": "registry"}],
        "nodeSelector": {"pool": "system"},
        "tolerations": [{"operator": "Exists"}],
        "affinity": {"nodeAffinity": {}},
        "priorityClassName": "high",
    }
    spec = operator_pod(**fields)["spec"]
    assert {name: spec[name] for name in fields} == fields


def test_pod_labels_cannot_replace_the_selector() -> None:
    pod = operator_pod(podLabels={"team": "a", "app.kubernetes.io/name": "other"})
    assert pod["metadata"]["labels"] == {"team": "a", "app.kubernetes.io/name": OPERATOR}


def test_operator_parses_the_rendered_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    pod = operator_pod(
        watchNamespaces=["a", "b"],
        imagePullSecrets=[{"name": "one"}, {"name": "two"}],
        extraEnv=[{"name": "WORKERS", "value": "4"}],
        kubeAPI={"qps": 20, "burst": 30},
    )
    for variable in pod["spec"]["containers"][0]["env"]:
        monkeypatch.setenv(variable["name"], variable.get("value", "from-the-pod"))
    settings = Settings.from_environment()
    assert settings.watch_namespaces == ("a", "b")
    assert settings.agent_pull_secrets == ("one", "two")
    assert settings.workers == 4
    assert (settings.kube_api_qps, settings.kube_api_burst) == (20, 30)


def test_watched_namespaces_get_roles() -> None:
    objects = Helm().template({"watchNamespaces": ["a", "123"], "rbac": {"clusterResources": False}})
    bindings = [item for item in objects if item["kind"].endswith("RoleBinding")]
    assert {binding["metadata"].get("namespace") for binding in bindings} == {OPERATOR, "a", "123"}


@pytest.mark.parametrize(
    ("has_crds", "rbac", "expected"),
    [
        (True, {}, True),
        (False, {}, False),
        (False, {"clusterResources": True}, True),
        (True, {"clusterResources": False}, False),
    ],
)
def test_release_with_the_crds_may_retain_volumes_by_default(has_crds, rbac, expected) -> None:
    objects = Helm().template({"watchNamespaces": ["a"], "crds": {"enabled": has_crds}, "rbac": rbac})
    (container,) = next(item for item in objects if item["kind"] == "Deployment")["spec"]["template"]["spec"][
        "containers"
    ]
    assert ({"name": "CLUSTER_RESOURCES", "value": "true"} in container["env"]) == expected
    assert any(item["kind"] == "ClusterRoleBinding" for item in objects) == expected


def test_optional_cluster_role_grants_no_access_to_workloads() -> None:
    (role,) = render("ClusterRole", watchNamespaces=["a"], rbac={"clusterResources": True}, crds={"enabled": False})
    resources = {resource for rule in role["rules"] for resource in rule["resources"]}
    assert resources == {"nodes", "persistentvolumes", "endpointslices"}


@pytest.mark.parametrize(
    ("values", "expected_text"),
    [
        ({"watchNamespace": ["a"]}, "watchNamespace"),
        ({"image": {"repository": "operator:1"}}, "repository"),
        ({"bindings": {"etcdNetworks": ["10.0.0.0/33"]}}, "etcdNetworks"),
        ({"bindings": {"kubeconfigNetworks": ["300.0.0.0/8"]}}, "kubeconfigNetworks"),
        ({"rollout": {"maxConcurrent": 0}}, "maxConcurrent"),
        ({"defaultImages": {"etcdRepository": "mirror.example/etcd:v3"}}, "Set defaultImages.etcdVersion"),
        ({"defaultImages": {"etcdRepository": "etcd:v3.7.5", "etcdVersion": "3.6.18"}}, "the same version"),
        ({"defaultImages": {"haproxy": "haproxy:3"}, "crds": {"enabled": False}}, "has no effect"),
    ],
)
def test_invalid_values_are_rejected(values: dict[str, Any], expected_text: str) -> None:
    with pytest.raises(HelmError, match=expected_text):
        Helm().template(values)
