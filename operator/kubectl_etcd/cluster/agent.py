"""Finds the image of the operator's agent, which temporary pods run."""

from contextlib import suppress

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import AgentStatus
from etcd_operator.core.kube.merge import keyed_items
from etcd_operator.core.kube.names import Manifest
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.errors import CommandError


def find_agent(kubectl: Kubectl) -> AgentStatus:
    """Return the image that an EtcdCluster in the namespace reports, or else that of the operator.

    Raises:
        CommandError: Neither is readable, or the operator's pods disagree.
    """
    for cluster in objects.list_all(kubectl, EtcdCluster):
        if cluster.status.agent:
            return cluster.status.agent
    agents = set()
    with suppress(KubectlError):
        pods = kubectl.items("pods", objects.OPERATOR_SELECTOR, all_namespaces=True)
        containers = (container for pod in pods for container in pod["spec"]["containers"])
        agents = {_agent_of(container) for container in containers if container["name"] == "operator"}
    # The pod gets the store's credentials, and any tenant can give a pod the operator's labels.
    if len(agents) != 1:
        raise CommandError("The image of the operator is unknown. Pass it with --image.")
    return agents.pop()


def _agent_of(container: Manifest) -> AgentStatus:
    variables = {item["name"]: item.get("value", "") for item in keyed_items(container.get("env"), "name")}
    pull_secrets = tuple(filter(None, variables.get("AGENT_PULL_SECRETS", "").split(",")))
    return AgentStatus(image=variables.get("AGENT_IMAGE") or container["image"], pull_secrets=pull_secrets)
