"""Gives the pods of a backup Job their network access in a namespace that denies traffic by default.

Each Job has its own NetworkPolicy, because a stored backup can be looked up or deleted without an EtcdCluster.
"""

from contextlib import suppress

from etcd_operator.api.cluster.access import AccessSpec
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, Invalid
from etcd_operator.clients.kube.events import EventRecorder
from etcd_operator.clients.kube.resources import NETWORKPOLICIES
from etcd_operator.controllers.backup.resources import JOB_NAME_LABEL, job_name, job_settings
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.helper.settings import HELPER_CONTAINER
from etcd_operator.core.kube.merge import keyed_items
from etcd_operator.core.kube.names import CLIENT_PORT, Manifest, selector_labels
from etcd_operator.core.kube.network_policy import (
    allow_dns,
    allow_from,
    allow_object_store,
    allow_to,
    operator_pods,
    pods,
    policy_spec,
)
from etcd_operator.core.problem import sentences


def build_job_policy(observed: Observation, job: Manifest, operator_namespace: str) -> Manifest | None:
    """Build the policy of a Job, or return None if the EtcdCluster disables NetworkPolicies."""
    access = observed.cluster.spec.access if observed.cluster else AccessSpec()
    if access.network_policy == "Disabled":
        return None
    members = pods(selector_labels(observed.backup.spec.cluster_ref.name))
    egress = [allow_to(members, CLIENT_PORT), *allow_dns()]
    if observed.backup.spec.store.volume is None:
        egress.append(allow_object_store(access))
    ingress = [allow_from([operator_pods(operator_namespace)], PROGRESS_PORT)]
    selector = {"matchLabels": {JOB_NAME_LABEL: job["metadata"]["name"]}}
    spec = policy_spec(selector, ingress=ingress, egress=egress)
    if _leaves_egress_to_namespace(observed):
        spec = {"podSelector": selector, "policyTypes": ["Ingress"], "ingress": ingress}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": job["metadata"],
        "spec": spec,
    }


def _leaves_egress_to_namespace(observed: Observation) -> bool:
    """Whether the policy must omit its egress rules, so that only the namespace's own policies govern egress.

    Without `spec.access.backupsTo`, the rule for an object store allows all destinations. A policy applies to the whole
    pod, so anyone who can create an EtcdBackup could add a container that escapes the restrictions of the namespace.
    Containers from the EtcdCluster do not count, because whoever sets them can also set `spec.access.backupsTo`.
    """
    backup, cluster = observed.backup, observed.cluster
    if backup.spec.store.volume or (cluster and cluster.spec.access.backups_to):
        return False
    pod = (backup.spec.helpers if cluster else job_settings(backup, None)).pod_template.spec
    containers = {container["name"] for container in keyed_items(pod.get("containers"), "name")}
    return bool(containers - {HELPER_CONTAINER} or pod.get("initContainers"))


class JobPolicies:
    """Creates and deletes the policies. A rejected write does not block the Job, which may not need a policy."""

    def __init__(self, kube: Kube, events: EventRecorder, operator_namespace: str) -> None:
        self._kube = kube
        self._events = events
        self._operator_namespace = operator_namespace

    async def apply(self, observed: Observation, job: Manifest) -> None:
        """Apply the policy of a Job that is about to be created. The EtcdBackup owns it."""
        policy = build_job_policy(observed, job, self._operator_namespace)
        if policy is None:
            return
        if _leaves_egress_to_namespace(observed):
            message = (
                "The NetworkPolicy of the backup Job has no egress rules, because they would let the pod's additional "
                "containers reach any destination. If the namespace denies egress by default, list the object store in "
                "spec.access.backupsTo of the EtcdCluster."
            )
            self._events.emit(observed.raw, "Normal", "EgressNotGranted", message)
        try:
            await self._kube.apply(policy)
        except (Forbidden, Invalid) as error:
            message = (
                f"The API server rejected NetworkPolicy {policy['metadata']['name']}: {sentences(error.message)} "
                "If the namespace denies traffic by default, the Job fails until another policy allows its traffic."
            )
            self._events.emit(observed.raw, "Warning", "NetworkPolicyRejected", message)

    async def delete(self, observed: Observation) -> None:
        """Delete the policy of the finished save Job, so that retained backups do not accumulate policies."""
        backup = observed.backup
        with suppress(Forbidden, Invalid):  # The garbage collector deletes it with the EtcdBackup.
            await self._kube.delete(NETWORKPOLICIES, backup.metadata.namespace, job_name(backup, "save"))
