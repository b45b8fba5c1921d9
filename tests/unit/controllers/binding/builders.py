"""Builders for the observations of a binding with a hosted API server."""

import copy
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.binding.plan import rules
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import BindingSummary, Observation
from etcd_operator.core.etcd.model import KeyspaceSummary
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod, Workload
from support.merge_patch import merged

AT = datetime(2026, 11, 30, tzinfo=UTC)
ACCESS = {"ca.crt": b"ca", "tls.crt": b"cert", "tls.key": b"key"}
HOST = "https://a.ns.svc:2379"
FOREIGN = "--etcd-servers=https://old:2379"


def binding(name: str = "b", namespace: str = "ns", **spec: Any) -> ApiServerBinding:
    fields = {"clusterRef": {"name": "a"}, "target": {"deployment": {"name": "api"}}, **spec}
    metadata = {"name": name, "namespace": namespace, "uid": name, "generation": 1}
    return ApiServerBinding.model_validate({"metadata": metadata, "spec": fields})


def as_raw(source: ApiServerBinding) -> Manifest:
    """Serialize the binding as the API server returns it."""
    raw: Manifest = source.model_dump(by_alias=True, exclude_none=True, mode="json")
    return raw


def cluster(members: int = 3, learners: int = 0, **spec: Any) -> EtcdCluster:
    names = [f"a-{number}" for number in range(members + learners)]
    member_statuses = [
        {"name": name, "role": "Voter" if number < members else "Learner", "healthy": True}
        for number, name in enumerate(names)
    ]
    endpoints = {"client": HOST, "members": [f"https://{name}.a-peers.ns.svc.cluster.local:2379" for name in names]}
    bootstrap = {"clusterID": "1", "id": "i"}
    return EtcdCluster.model_validate(
        {
            "metadata": {"name": "a", "namespace": "ns"},
            "spec": spec,
            "status": {"endpoints": endpoints, "members": member_statuses, "bootstrap": bootstrap},
        }
    )


def workload(*arguments: str, replicas: int = 2) -> Manifest:
    container = {"name": "kube-apiserver", "command": ["kube-apiserver"], "args": ["--v=2", *arguments]}
    return {
        "metadata": {"name": "api", "namespace": "ns", "resourceVersion": "7"},
        "spec": {"replicas": replicas, "template": {"metadata": {}, "spec": {"containers": [container]}}},
    }


def pod(name: str, source: Manifest, *, ready: bool = True, ip: str = "192.0.2.1") -> Manifest:
    template = copy.deepcopy(source["spec"]["template"])
    conditions = [{"type": "Ready", "status": "True" if ready else "False"}]
    started = "2026-11-30T00:00:00Z"
    pod_status = {"podIP": ip, "conditions": conditions, "startTime": started}
    return {"metadata": {**template["metadata"], "name": name}, "spec": template["spec"], "status": pod_status}


def make_observation(**changes: Any) -> Observation:
    built = Observation(
        binding=binding(),
        raw={},
        at=AT,
        cluster=cluster(),
        client_secret_data=ACCESS,
        secret_copy=None,
        other_bindings=(),
        workload=Workload.optional(changes.pop("workload", workload())),
        pods=tuple(map(Pod, changes.pop("pods", ()))),
        host_addresses=frozenset({"192.0.2.99"}),
    )
    built = replace(built, **changes)
    return built if built.raw else replace(built, raw=as_raw(built.binding))


def desired_config(observed: Observation) -> client_config.EtcdClientConfig:
    found = client_config.desired_client_config(observed)
    assert found is not None
    return found


def configured_workload(observed: Observation) -> Manifest:
    """Return the workload with the binding's patch applied."""
    before = copy.deepcopy(observed.workload)
    patch = client_config.workload_patch(observed, desired_config(observed))
    assert patch is not None
    assert patch["metadata"]["resourceVersion"] == "7"
    assert observed.workload == before
    assert observed.workload
    after: Manifest = merged(observed.workload.raw, patch)
    return after


def reason(observed: Observation) -> str:
    found = rules.find_problem(observed, client_config.desired_client_config(observed))
    return found.reason if found else ""


def competing_binding(prefix: str, name: str = "a-first", holds_prefix: bool = False, **spec: Any) -> BindingSummary:
    built = binding(name=name, prefix=prefix, **{"target": {"deployment": {"name": "another"}}, **spec})
    return BindingSummary.from_manifest(as_raw(with_reservation(built) if holds_prefix else built))


def with_reservation(source: ApiServerBinding) -> ApiServerBinding:
    """Return the binding with its prefix recorded in the status."""
    binding_status = source.status.model_copy(update={"arguments": (f"--etcd-prefix={source.spec.prefix}",)})
    return source.model_copy(update={"status": binding_status})


def content(digest: str, keys: int = 3, *, revision: int = 9) -> KeyspaceSummary:
    return KeyspaceSummary(keys=keys, revision=revision, digest=digest)
