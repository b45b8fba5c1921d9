"""Keeps an API server on the data that it uses. `core.apiserver.served_data` explains the record."""

from etcd_operator.controllers.binding.plan.kubeadm import uses_cluster
from etcd_operator.controllers.binding.plan.messages import cluster_name
from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig, uses_other_etcd
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError, servers_and_prefix
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.served_data import ApiServer, ServedData, describe_consent, is_other_data_accepted
from etcd_operator.core.backup.lineage import cluster_lineage
from etcd_operator.core.backup.restore_history import former_cluster_ids
from etcd_operator.core.kube.conditions import find_condition
from etcd_operator.core.problem import Problem, sentences


def check_same_data(observed: Observation, desired: EtcdClientConfig | None) -> Problem | None:
    """Refuse an EtcdCluster whose data does not descend from the data that the API server has used.

    `spec.acceptDifferentData` has no effect here. It was set for the first switch, and often stays in Git.
    """
    served, cluster = observed.served_data, observed.cluster
    if served is None or cluster is None or is_other_data_accepted(cluster):
        return None
    state = f"The API server's data is in etcd cluster {served.cluster_id}."
    if cluster.status.bootstrap is None:
        cause = (
            f"{cluster_name(observed)} was created again, and starts only on its retained volumes or from a backup of"
            " that data. Its status shows the progress."
        )
        degraded = find_condition(cluster.status.conditions, "Degraded")
        return Problem(
            reason=Reason.CLUSTER_NOT_READY,
            message=sentences(state, cause, describe_consent(cluster)),
            transient=degraded is None or degraded.status != "True",
        )
    if served.is_ancestor_of(cluster_lineage(cluster.status)):
        return None
    cause = (
        f"{cluster_name(observed)} was created again with other data, so the API server is not changed. Restore a"
        f" backup of etcd cluster {served.cluster_id} into it."
    )
    return Problem(reason=Reason.CLUSTER_ID_MISMATCH, message=sentences(state, cause, describe_consent(cluster)))


def record_to_write(observed: Observation, *, is_switching: bool = False) -> ServedData | None:
    """Return the record of the EtcdCluster's present data if it must be written, otherwise None.

    A binding that is refused before its first switch records nothing, so that it does not hold on to the cluster.

    Args:
        is_switching: Whether the API server is about to be pointed at the EtcdCluster.
    """
    cluster = observed.cluster
    if cluster is None or cluster.status.bootstrap is None or check_same_data(observed, None):
        return None
    if observed.served_data is None and not is_switching and not _is_configured_for_cluster(observed):
        return None
    current = ServedData(
        api_server=ApiServer.of(observed.raw),
        cluster_id=cluster.status.bootstrap.cluster_id,
        former_cluster_ids=former_cluster_ids(cluster.status.restore_history or ()),
    )
    return None if current == observed.data_record else current


def _is_configured_for_cluster(observed: Observation) -> bool:
    assert observed.cluster is not None
    try:
        if observed.container is not None:
            servers, _ = servers_and_prefix(observed.container)
            return bool(servers) and not uses_other_etcd(
                observed.container, observed.cluster, observed.binding.spec.prefix
            )
        return any(uses_cluster(observed, node) for node in observed.nodes)
    except UnreadableArgumentsError:
        return False
