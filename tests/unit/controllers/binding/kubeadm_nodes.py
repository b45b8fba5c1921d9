"""Builders for the control plane nodes of a kubeadm cluster."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.pods import HelperSpec
from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.kubeadm import NodeStep
from etcd_operator.controllers.binding.plan.steps import StartAgent
from etcd_operator.controllers.binding.resources import agent_pod
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.observation import ControlPlane, ControlPlaneNode, Observation
from etcd_operator.core.apiserver.task import Result
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod
from unit.controllers.binding.builders import AT, binding, cluster, make_observation

LOCAL = ("--etcd-servers=https://127.0.0.1:2379", "--etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt")
URLS = ["https://192.0.2.1:32379", "https://192.0.2.2:32379"]
TARGET = {"kubeadm": {"kubeconfigRef": {"name": "admin"}}}
V1BETA3 = (
    "apiVersion: kubeadm.k8s.io/v1beta3\netcd:\n  local:\n    dataDir: /var/lib/etcd\nkubernetesVersion: v1.30.0\n"
)
V1BETA4 = """apiVersion: kubeadm.k8s.io/v1beta4
etcd:
  local:
    dataDir: /var/lib/etcd
apiServer:
  extraArgs:
  - name: v
    value: '2'
"""


def exposed_cluster(*, exposure: str = "Internal", service: str = "NodePort") -> EtcdCluster:
    base = cluster(network={"memberExposure": exposure}, proxy={"service": {"type": service}})
    raw = base.model_dump(by_alias=True, exclude_none=True, mode="json")
    raw["status"]["endpoints"]["external"] = URLS if service != "ClusterIP" else []
    for index, member in enumerate(raw["status"]["members"]):
        if exposure == "NodePort":
            member["external"] = f"https://192.0.2.{index + 1}:3000{index}"
    return EtcdCluster.model_validate(raw)


def static_pod(*flags: str, ready: bool = True, annotations: dict[str, str] | None = None) -> Pod:
    container = {"name": "kube-apiserver", "command": ["kube-apiserver", "--v=2", *flags]}
    return Pod(
        {
            "metadata": {"name": "kube-apiserver", "annotations": annotations or {}},
            "spec": {"containers": [container]},
            "status": {"conditions": [{"type": "Ready", "status": "True" if ready else "False"}]},
        }
    )


def node(name: str, server: Pod | None = None, agent: Pod | None = None, *, ready: bool = True) -> ControlPlaneNode:
    return ControlPlaneNode(name=name, ready=ready, api_server=server or static_pod(*LOCAL), agent=agent)


def observe_nodes(*nodes: ControlPlaneNode, secrets: tuple[str, ...] = (), **changes: Any) -> Observation:
    plane = ControlPlane(
        uid="k",
        is_host=False,
        nodes=nodes,
        secrets=frozenset(secrets),
        configuration=None,
    )
    pods = tuple(item.api_server.raw for item in nodes if item.api_server)
    base = {
        "binding": binding(target=TARGET),
        "cluster": exposed_cluster(),
        "workload": None,
        "agent_image": "operator:1",
    }
    return make_observation(**{**base, "control_plane": plane, "pods": pods, **changes})


def desired_config(observed: Observation) -> client_config.EtcdClientConfig:
    config = client_config.desired_client_config(observed)
    assert config is not None
    return config


def next_step(observed: Observation) -> NodeStep | None:
    assert rules.find_problem(observed, client_config.desired_client_config(observed)) is None
    return kubeadm.plan_node_step(observed, desired_config(observed))


def expect_start_agent(observed: Observation) -> StartAgent:
    step = next_step(observed)
    assert isinstance(step, StartAgent), step
    return step


def agent(
    step: StartAgent, observed: Observation, result: Result | None = None, *, ago: float = 3600, phase: str = ""
) -> Pod:
    """Build the agent pod for a step. The pod has finished with `result`, or is in `phase` if `result` is None."""
    pod = agent_pod(
        step.node, step.task, step.files, binding=observed.identity, image=observed.agent_image, settings=HelperSpec()
    )
    pod["metadata"] |= {"uid": "u", "creationTimestamp": AT.isoformat()}
    if result is None:
        return Pod({**pod, "status": {"phase": phase or "Running"}})
    pod["metadata"]["creationTimestamp"] = (AT - timedelta(seconds=ago + 5)).isoformat()
    ended = {
        "finishedAt": (AT - timedelta(seconds=ago)).isoformat(),
        "exitCode": 0,
        "message": Succeeded(result.model_dump(by_alias=True)).to_json(),
    }
    statuses = [{"name": "agent", "state": {"terminated": ended}}]
    return Pod({**pod, "status": {"phase": "Succeeded", "containerStatuses": statuses}})


def configured_pod(step: StartAgent, **more: Any) -> Pod:
    """Build the static pod that results from the step."""
    flags = [f"--{name}={value}" for name, value in step.task.flags.items() if value is not None]
    return static_pod(*flags, annotations={k: v for k, v in step.task.annotations.items() if v}, **more)


def configured_node(name: str, **more: Any) -> ControlPlaneNode:
    """Build a node that the agent configured an hour ago."""
    observed = observe_nodes(node(name))
    step = expect_start_agent(observed)
    return node(name, configured_pod(step, **more), agent(step, observed, Result(result="Applied")))


def with_status(observed: Observation, **status: Any) -> Observation:
    """Return the observation with the desired arguments recorded in the binding's status."""
    fields = {"arguments": list(desired_config(observed).arguments), "targetUID": "k", **status}
    raw = observed.binding.model_dump(by_alias=True, exclude_none=True, mode="json") | {"status": fields}
    return replace(observed, binding=type(observed.binding).model_validate(raw), raw=raw)


def without_annotations(server: Pod | None) -> Pod:
    """Return the static pod as kubeadm writes it during an upgrade or a join."""
    assert server
    return Pod({**server.raw, "metadata": {"name": "kube-apiserver"}})


def config_map(text: str) -> Manifest:
    metadata = {"name": "kubeadm-config", "resourceVersion": "9"}
    return {"metadata": metadata, "data": {"ClusterConfiguration": text}}
