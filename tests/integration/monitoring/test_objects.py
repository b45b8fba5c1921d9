"""The monitoring objects that Helm renders."""

import json

import pytest
import yaml

from devtools.helm import Helm, HelmError
from etcd_operator.runtime.settings import Settings
from support.monitoring import ENABLED, FILES, render, scrape_config


def test_plain_files_match_rendered_objects() -> None:
    objects = Helm().template({"monitoring": ENABLED})
    jobs = [scrape_config(item) for item in objects if item["kind"] == "PodMonitor"]
    assert jobs == yaml.safe_load((FILES / "scrape-configs.yaml").read_text())["scrape_configs"]
    by_kind = {item["kind"]: item for item in objects}
    assert by_kind["PrometheusRule"]["spec"] == yaml.safe_load((FILES / "alerts.yaml").read_text())
    (dashboard,) = by_kind["ConfigMap"]["data"].values()
    assert json.loads(dashboard) == json.loads((FILES / "dashboard.json").read_text())


def test_prometheus_namespaces_reach_operator_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    (deployment,) = render("Deployment", prometheusNamespaces=["one", "two"])
    for variable in deployment["spec"]["template"]["spec"]["containers"][0]["env"]:
        monkeypatch.setenv(variable["name"], variable.get("value", "from-the-pod"))
    assert Settings.from_environment().metrics_namespaces == ("one", "two")


def test_pod_monitors_require_prometheus_namespaces() -> None:
    with pytest.raises(HelmError, match=r"Set monitoring\.prometheusNamespaces"):
        render("PodMonitor", prometheusNamespaces=[])


def test_alerts_can_be_disabled_and_linked_to_runbooks() -> None:
    options = {"enabled": True, "disabledAlerts": ["EtcdSlowFsync"], "runbookURL": "https://example.com/alerts/"}
    (rule,) = render("PrometheusRule", prometheusRule=options)
    links = {item["alert"]: item["annotations"]["runbook_url"] for item in rule["spec"]["groups"][0]["rules"]}
    assert links["EtcdQuorumLost"] == "https://example.com/alerts/#etcdquorumlost"
    assert "EtcdSlowFsync" not in links
