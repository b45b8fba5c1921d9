"""Tests for reading and validating settings from the environment."""

import os
from pathlib import Path
from unittest import mock

import pytest

from etcd_operator.runtime import settings as settings_module
from etcd_operator.runtime.settings import Settings, SettingsError


@pytest.fixture(autouse=True)
def namespace_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "namespace"
    path.write_text("own")
    monkeypatch.setattr(settings_module, "OWN_NAMESPACE_FILE", path)
    return path


def read(variables: dict[str, str]) -> Settings:
    """Read the settings in a pod."""
    with mock.patch.dict(os.environ, {"KUBERNETES_SERVICE_HOST": "127.0.0.1", **variables}, clear=True):
        return Settings.from_environment()


def test_an_empty_environment_gives_the_documented_defaults() -> None:
    settings = read({})
    assert settings.watch_namespaces == ()
    assert (settings.workers, settings.resync_seconds, settings.lease_duration_seconds) == (32, 600.0, 30.0)
    assert settings.health_port == 8080
    assert settings.log_level == "info"
    assert (settings.lease_namespace, settings.pod_namespace) == ("own", "own")


def test_pod_keeps_its_namespace_if_the_lease_is_elsewhere() -> None:
    assert read({"LEASE_NAMESPACE": "system"}).pod_namespace == "own"


@pytest.mark.parametrize("variables", [{"KUBERNETES_SERVICE_HOST": ""}, {"KUBECONFIG": "other"}], ids=str)
def test_process_with_a_kubeconfig_needs_the_namespace_of_the_lease(variables: dict[str, str]) -> None:
    """A CI job or a development container is a pod too, but its namespace says nothing about the operator's."""
    with pytest.raises(SettingsError, match="LEASE_NAMESPACE"):
        read(variables)
    assert read({**variables, "LEASE_NAMESPACE": "system"}).pod_namespace == "system"


def test_pod_without_a_service_account_needs_the_namespace_of_the_lease(namespace_file: Path) -> None:
    namespace_file.unlink()
    with pytest.raises(SettingsError, match="LEASE_NAMESPACE"):
        read({})


def test_empty_variable_counts_as_unset() -> None:
    assert read({"WORKERS": "", "CLUSTER_DOMAIN": "", "WATCH_NAMESPACES": ""}) == read({})


def test_all_variables_are_read() -> None:
    settings = read(
        {
            "WATCH_NAMESPACES": " one, two ,one,",
            "WORKERS": "8",
            "RESYNC_SECONDS": "30.5",
            "RECONCILE_TIMEOUT_SECONDS": "20",
            "LEASE_NAME": "lease",
            "LEASE_NAMESPACE": "system",
            "LEASE_DURATION_SECONDS": "20",
            "POD_NAME": "operator-0",
            "POD_NAMESPACE": "operators",
            "LOG_FORMAT": "Console",
            "LOG_LEVEL": "DEBUG",
            "HEALTH_PORT": "0",
            "HEALTH_ADDRESS": "127.0.0.1",
            "CLUSTER_DOMAIN": "cluster.example",
        }
    )
    assert settings == Settings(
        watch_namespaces=("one", "two"),
        workers=8,
        resync_seconds=30.5,
        reconcile_timeout_seconds=20.0,
        lease_name="lease",
        lease_namespace="system",
        lease_duration_seconds=20.0,
        pod_name="operator-0",
        pod_namespace="operators",
        log_format="console",
        log_level="debug",
        health_port=0,
        health_address="127.0.0.1",
        cluster_domain="cluster.example",
    )


@pytest.mark.parametrize(
    ("name", "value", "why"),
    [
        ("WORKERS", "many", "valid integer"),
        ("WORKERS", "0", "greater than or equal to 1"),
        ("WORKERS", "-3", "greater than or equal to 1"),
        ("RESYNC_SECONDS", "10m", "valid number"),
        ("RESYNC_SECONDS", "nan", "than or equal to"),
        ("LEASE_DURATION_SECONDS", "1", "greater than or equal to 2"),
        ("LOG_LEVEL", "loud", "'debug', 'info', 'warning' or 'error'"),
        ("LOG_FORMAT", "xml", "'json' or 'console'"),
        ("HEALTH_PORT", "99999", "less than or equal to 65535"),
        ("WATCH_NAMESPACES", "good,Bad_Name", "match pattern"),
        ("CLUSTER_DOMAIN", "-x", "match pattern"),
    ],
)
def test_invalid_value_error_is_one_line_and_names_variable(name: str, value: str, why: str) -> None:
    with pytest.raises(SettingsError) as caught:
        read({name: value})
    sentence = str(caught.value)
    assert sentence.startswith(f"{name} has the invalid value {value.split(',')[-1]!r}. ")
    assert why in sentence
    assert "\n" not in sentence
