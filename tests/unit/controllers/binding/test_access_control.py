"""Tests for bindings to a cluster with access control."""

import json
from dataclasses import replace
from typing import Any

import pytest
import yaml

from etcd_operator.api.cluster.access import AccessControlSpec, AccessControlStatus, PrefixOwner, UserStatus
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.binding.controller import ApiServerBindingController
from etcd_operator.controllers.binding.plan.kubeadm_config import kubeadm_config_patch, kubeadm_revert_patch
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import COMPACTION_FLAG, ORIGINAL
from etcd_operator.controllers.binding.status import build_status
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.identity import BindingIdentity, is_binding_user
from etcd_operator.core.kube.names import Manifest, Names
from etcd_operator.core.kube.views import Secret
from etcd_operator.runtime.controller import Key
from support.fakes.context import make_context
from support.merge_patch import merged
from unit.controllers.binding import fakes
from unit.controllers.binding import kubeadm_nodes as nodes
from unit.controllers.binding.builders import (
    cluster,
    configured_workload,
    desired_config,
    make_observation,
    pod,
    reason,
    workload,
)

NAMES = Names(name="a", namespace="ns", domain="")
IDENTITY = BindingIdentity(namespace="ns", name="b", prefix="/registry")


def confining(base: EtcdCluster, *users: UserStatus) -> EtcdCluster:
    spec = base.spec.model_copy(update={"access_control": AccessControlSpec(enabled=True)})
    status = base.status.model_copy(update={"access_control": AccessControlStatus(phase="Enforced", users=users)})
    return base.model_copy(update={"spec": spec, "status": status})


def interval_of(manifest: Manifest) -> str | None:
    return arguments.flags(manifest["spec"]["template"]["spec"]["containers"][0]).get(COMPACTION_FLAG)


def test_users_are_unique_and_fit_in_a_common_name() -> None:
    long = BindingIdentity(namespace="n" * 63, name="b" * 253, prefix="/a")
    identities = [long, replace(long, name="b" * 252), replace(long, prefix="/b"), IDENTITY]
    assert len({identity.user for identity in identities}) == len(identities)
    assert all(len(identity.user) <= 64 and is_binding_user(identity.user) for identity in identities)
    assert not is_binding_user("binding:by-hand")


def test_edited_secret_does_not_widen_an_identity() -> None:
    name = IDENTITY.secret_name(NAMES)
    assert BindingIdentity.from_secret(NAMES, name, IDENTITY.secret_data) == IDENTITY
    assert BindingIdentity.from_secret(NAMES, name, {**IDENTITY.secret_data, "prefix": b"/other"}) is None


@pytest.mark.parametrize("original", [None, "10m"])
def test_workload_is_confined_and_gets_its_compaction_interval_back(original: str | None) -> None:
    flags = [f"--{COMPACTION_FLAG}={original}"] if original else []
    bound = configured_workload(make_observation(workload=workload(*flags)))
    confined = configured_workload(make_observation(workload=bound, cluster=confining(cluster())))
    assert interval_of(confined) == "0"
    assert confined["spec"]["template"]["spec"]["volumes"][0]["secret"] == {"secretName": IDENTITY.secret_name(NAMES)}
    observed = make_observation(workload=confined, cluster=confining(cluster()))
    assert client_config.workload_patch(observed, desired_config(observed)) is None

    reverted = merged(confined, client_config.workload_revert_patch(observed))
    assert reverted["spec"]["template"]["spec"]["containers"][0]["args"] == ["--v=2", *flags]
    assert configured_workload(make_observation(workload=confined)) == bound


def test_pod_with_the_root_certificate_is_not_bound() -> None:
    bound = configured_workload(make_observation(workload=workload(f"--{COMPACTION_FLAG}=0")))
    observed = make_observation(workload=bound, pods=[pod("old", bound)], cluster=confining(cluster()))
    assert not build_status(observed, desired_config(observed), None).instances[0].bound


def test_binding_waits_for_its_user_or_reports_the_refusal() -> None:
    assert reason(make_observation(cluster=confining(cluster()), client_secret_data={})) == "ClusterNotReady"
    refused = UserStatus(name=IDENTITY.user, state="Refused", message="Enable compaction.")
    assert reason(make_observation(cluster=confining(cluster(), refused), client_secret_data={})) == "AccessRefused"


def test_refusal_is_reported_although_the_binding_has_a_certificate() -> None:
    refused = UserStatus(name=IDENTITY.user, state="Refused", message="The keys belong to another namespace.")
    assert reason(make_observation(cluster=confining(cluster(), refused))) == "AccessRefused"


def owned(**prefixes: str) -> EtcdCluster:
    """Return a cluster without access control in which these namespaces own prefixes."""
    owners = tuple(PrefixOwner(prefix=prefix, namespace=namespace) for namespace, prefix in prefixes.items())
    return cluster().model_copy(update={"status": cluster().status.model_copy(update={"key_prefixes": owners})})


@pytest.mark.parametrize("prefix", ["/registry/", "/registry/secrets/", "/reg"])
def test_prefix_of_another_namespace_requires_a_handover_even_without_access_control(prefix: str) -> None:
    assert reason(make_observation(cluster=owned(red=prefix))) == "PrefixConflict"
    assert not reason(make_observation(cluster=owned(red=prefix, ns="/registry/")))


def test_older_binding_that_is_refused_does_not_displace_the_owner() -> None:
    observed = make_observation(cluster=owned(ns="/registry/"))
    waiting = replace(observed.binding_summary, namespace="blue", name="older", age=("", ""), target={"manual": {}})
    assert not reason(replace(observed, other_bindings=(waiting,)))
    assert reason(replace(observed, cluster=cluster(), other_bindings=(waiting,))) == "PrefixConflict"


async def test_another_namespace_never_receives_the_root_certificate() -> None:
    kube = fakes.FakeKube()
    spec = {"accessControl": {"enabled": True}, "bindingNamespaces": ["red"]}
    kube.put("EtcdCluster", "a", {**fakes.cluster(), "spec": spec})
    kube.put("Secret", "a-client", fakes.secret(fakes.ACCESS))
    binding = fakes.binding(clusterRef={"name": "a", "namespace": "ns"}, target={"manual": {}})
    kube.put("ApiServerBinding", "b", binding, "red")
    controller, key = ApiServerBindingController(make_context(kube)), Key("ApiServerBinding", "red", "b")
    await controller.reconcile(key, changed=True)
    assert kube.writes == ["status b"]

    own = {**fakes.ACCESS, "tls.crt": b"confined"}
    kube.put("Secret", replace(IDENTITY, namespace="red").secret_name(NAMES), fakes.secret(own))
    await controller.reconcile(key, changed=True)
    assert Secret(kube.named("Secret", "b-etcd-client", "red")).data == own


def test_node_is_confined_and_gets_its_compaction_interval_back() -> None:
    confined_cluster = confining(nodes.exposed_cluster())
    bound = nodes.node("n1", nodes.configured_node("n1").api_server)
    confine = nodes.expect_start_agent(nodes.observe_nodes(bound, cluster=confined_cluster))
    assert confine.task.flags[COMPACTION_FLAG] == "0"
    original = json.loads(confine.task.annotations[ORIGINAL] or "")
    assert original == {**json.loads(bound.annotations[ORIGINAL]), COMPACTION_FLAG: None}

    release = nodes.expect_start_agent(nodes.observe_nodes(nodes.node("n1", nodes.configured_pod(confine))))
    assert release.task.flags[COMPACTION_FLAG] is None
    assert release.task.annotations[ORIGINAL] == bound.annotations[ORIGINAL]


@pytest.mark.parametrize("text", [nodes.V1BETA3, nodes.V1BETA4], ids=["v1beta3", "v1beta4"])
def test_kubeadm_upgrade_keeps_the_compaction_interval_only_while_confined(text: str) -> None:
    def patched(config_map: Manifest, **changes: Any) -> Manifest:
        observed = nodes.observe_nodes(nodes.node("n1"), **changes)
        patch = kubeadm_config_patch(config_map, nodes.desired_config(observed), "b")
        result: Manifest = merged(config_map, patch)
        assert kubeadm_config_patch(result, nodes.desired_config(observed), "b") is None
        return result

    def has_flag(config_map: Manifest) -> bool:
        return COMPACTION_FLAG in str(yaml.safe_load(config_map["data"]["ClusterConfiguration"])["apiServer"])

    confined = patched(patched(nodes.config_map(text)), cluster=confining(nodes.exposed_cluster()))
    assert has_flag(confined)
    assert not has_flag(patched(confined))
    assert not has_flag(merged(confined, kubeadm_revert_patch(confined, "b")))
