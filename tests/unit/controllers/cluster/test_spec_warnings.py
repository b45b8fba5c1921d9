"""Tests for the warnings about settings that have no effect or do not fit each other."""

from dataclasses import replace
from typing import Any

import pytest
import yaml

from devtools.project import ROOT
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.events import events_for_status_change
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.conditions import find_condition
from support.builders import EARLIER, TLS_OFF, edited, make_state, observation, uninitialized, with_spec
from support.status import status_for

BY_CLUSTER = {"labelSelector": {"matchLabels": {n.CLUSTER_LABEL: "a"}}}
PEERS: list[n.Manifest] = [{"podSelector": {}}]


def warning(observed: Observation) -> str:
    condition = find_condition(status_for(make_state(observed)).conditions, "SpecWarning")
    return f"{condition.reason}: {condition.message}" if condition else ""


def etcd_container(**fields: Any) -> dict[str, Any]:
    return {"podTemplate": {"spec": {"containers": [{"name": "etcd", **fields}]}}}


@pytest.mark.parametrize(
    ("spec", "reason", "text"),
    [
        ({"options": {"quotaBackendBytes": "100Gi"}}, "VolumeTooSmall", "quotaBackendBytes (100Gi)"),
        ({"podTemplate": {"spec": {"topologySpreadConstraints": [BY_CLUSTER]}}}, "SelectorTooBroad", "name: etcd"),
        ({"storage": {"size": "2Gi"}}, "VolumeTooSmall", "of logs"),
        (
            {"storage": {"size": "1Gi"}, "options": {"quotaBackendBytes": "64Mi"}},
            "VolumeTooSmall",
            "snapshotCount to 395",
        ),
        ({"storage": {"size": "512Mi"}, "options": {"quotaBackendBytes": "64Mi"}}, "VolumeTooSmall", "Raise the size"),
        ({"options": {"snapshotCount": 10000}}, "VolumeTooSmall", "snapshotCount to 3851"),
        ({"options": {"extra": {"max-request-bytes": 10 * 2**20}}}, "VolumeTooSmall", "snapshotCount to 577"),
        ({"options": {"extra": {"max-wals": 100}}}, "VolumeTooSmall", "of logs"),
        ({"options": {"extra": {"max-wals": 0}}}, "VolumeTooSmall", "never deletes"),
        ({"resources": {"limits": {"memory": "1Gi"}}}, "MemoryLimitTooLow", "below spec.options.quotaBackendBytes"),
        (
            {"storage": {"medium": "Memory"}, "resources": {"limits": {"memory": "4Gi"}}},
            "MemoryLimitTooLow",
            "does not exceed spec.storage.size",
        ),
        (etcd_container(envFrom=[{"configMapRef": {"name": "x"}}]), "SettingIgnored", "in spec.options"),
        ({"proxy": {"enabled": False, "replicas": 3}}, "SettingIgnored", "is false: spec.proxy.replicas."),
        ({"network": {"policy": {"enabled": False}, "from": PEERS}}, "SettingIgnored", "spec.network.from"),
        ({"storage": {"medium": "Memory", "storageClassName": "x"}}, "SettingIgnored", "storageClassName"),
        ({"tls": {"client": {"mode": "Disabled", "extraSANs": ["x"]}}}, "SettingIgnored", "extraSANs"),
        ({"tls": {**TLS_OFF, "caDuration": "90000h"}}, "SettingIgnored", "spec.tls.caDuration"),
        ({"tls": TLS_OFF, "options": {"extra": {"tls-min-version": "TLS1.3"}}}, "SettingIgnored", "tls-min-version"),
        ({"options": {"autoCompaction": {"mode": "Disabled", "retention": "1h"}}}, "SettingIgnored", "retention"),
        ({"members": 1, "defragmentation": {"window": {"schedule": "@daily"}}}, "SettingIgnored", "to true, or"),
        ({"recovery": {"acceptDataLoss": "id"}}, "SettingIgnored", "spec.recovery.acceptDataLoss"),
    ],
)
def test_ineffective_setting_is_reported(spec: dict[str, Any], reason: str, text: str) -> None:
    reported = warning(uninitialized(**spec))
    assert reported.startswith(reason)
    assert text in reported


@pytest.mark.parametrize(
    "spec",
    [
        {},
        {"tls": TLS_OFF},
        {"storage": {"size": "1Gi"}, "options": {"quotaBackendBytes": "64Mi", "snapshotCount": 395}},
        {"proxy": {"enabled": False, "image": "mirror/haproxy:3"}},
        {"proxy": {"enabled": False, "service": {"trafficDistribution": "PreferSameZone"}}},
        {"network": {"from": PEERS}},
        etcd_container(envFrom=[{"prefix": "GO", "configMapRef": {"name": "x"}}]),
        etcd_container(envFrom=5),
    ],
)
def test_other_settings_cause_no_warning(spec: dict[str, Any]) -> None:
    assert warning(observation(**spec)) == ""


def test_default_volume_holds_the_largest_log_during_a_defragmentation() -> None:
    assert warning(observation(options={"quotaBackendBytes": "4Gi"})) == "", "twice the default quota"


@pytest.mark.parametrize("sample", ["minimal", "production"])
def test_samples_cause_no_warning(sample: str) -> None:
    documents = yaml.safe_load_all((ROOT / "deploy" / "samples" / f"etcdcluster-{sample}.yaml").read_text())
    (spec,) = (document["spec"] for document in documents if document["kind"] == "EtcdCluster")
    assert warning(uninitialized(**spec)) == ""


def test_warning_keeps_cluster_ready_and_each_new_one_has_an_event() -> None:
    observed = observation(storage={"size": "1Gi"}, recovery={"acceptDataLoss": "id"})
    before = status_for(make_state(observed))
    after = status_for(make_state(with_spec(observed, recovery={"allowRevisionDecrease": True})))
    assert before.phase == "Ready"
    assert before.message == f"The cluster is healthy. Warning: {before.conditions[-1].message}"
    assert events_for_status_change(before, before) == []
    (event,) = events_for_status_change(before, after)
    assert (event.type, event.reason) == ("Warning", "SettingIgnored")
    assert "allowRevisionDecrease" in event.message
    assert "The volumes can fill up" in event.message


def test_rotation_request_without_managed_ca_is_reported() -> None:
    observed = observation(tls=TLS_OFF)
    metadata = observed.cluster.metadata.model_copy(update={"annotations": {n.ROTATE_PEER: "1"}})
    observed = replace(observed, cluster=observed.cluster.model_copy(update={"metadata": metadata}))
    assert "rotate-peer-ca has no effect while spec.tls.peer.mode is Disabled" in warning(observed)
    assert warning(with_spec(observed, tls={"peer": {"mode": "Issuer", "issuerRef": {"name": "ca"}}})) == ""


def test_pod_field_that_the_api_server_dropped_is_reported() -> None:
    observed = observation(podTemplate={"spec": {"hostUsers": False}})
    assert warning(observed) == ""
    observed = edited(observed, "stateful_sets", "a", lambda live: live["spec"]["template"]["spec"].pop("hostUsers"))
    assert "spec.podTemplate.spec.hostUsers is missing from StatefulSet a" in warning(observed)


def test_rollout_restart_is_reported_until_all_pods_have_restarted() -> None:
    def restart(manifest: n.Manifest) -> None:
        manifest["metadata"]["annotations"][n.KUBECTL_RESTARTED_AT] = "now"

    observed = edited(observation(), "stateful_sets", "a", lambda live: restart(live["spec"]["template"]))
    for member in ("a-0", "a-1", "a-2"):
        assert f"Set the annotation {n.RESTART}" in warning(observed)
        observed = edited(observed, "pods", member, restart)
    assert warning(observed) == ""


def test_etcd_variable_on_the_stateful_set_is_reported() -> None:
    def set_env(live: n.Manifest) -> None:
        live["spec"]["template"]["spec"]["containers"][0]["env"].append({"name": "ETCD_LOG_LEVEL", "value": "debug"})

    assert "Set log-level in spec.options.extra" in warning(edited(observation(), "stateful_sets", "a", set_env))


@pytest.mark.parametrize(
    ("ready", "has_policy", "is_reported"), [(False, True, True), (True, True, False), (False, False, False)]
)
def test_unready_sidecar_points_to_the_network_policy(ready: bool, has_policy: bool, is_reported: bool) -> None:
    sidecar = {"name": "mesh", "ready": ready, "state": {"running": {"startedAt": EARLIER}}}
    observed = observation(network={"policy": {"enabled": has_policy}})
    observed = edited(observed, "pods", "a-0", lambda pod: pod["status"]["containerStatuses"].append(sidecar))
    assert ("not ready: mesh. NetworkPolicy a-members" in warning(observed)) == is_reported
