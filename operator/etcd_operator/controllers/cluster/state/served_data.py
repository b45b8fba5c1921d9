"""Keeps a recreated cluster from starting with other data than the API servers of its predecessor used.

With a provided CA, an issuer or without TLS, those API servers would reconnect by themselves, so it is not enough that
their bindings refuse the cluster. `core.apiserver.served_data` explains the records.
"""

from collections.abc import Callable, Set
from dataclasses import replace
from itertools import chain
from urllib.parse import urlsplit

from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.state.observation import ApiServerUse, ApiServerUses, Observation
from etcd_operator.controllers.cluster.state.records.cluster import find_bootstrap_proof, is_leftover
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError, servers_and_prefix, split_servers
from etcd_operator.core.apiserver.overrides import container_overrides
from etcd_operator.core.apiserver.served_data import ServedData, describe_consent
from etcd_operator.core.kube.names import Manifest, Names
from etcd_operator.core.kube.views import Pod, Workload
from etcd_operator.core.problem import list_names, sentences
from etcd_operator.core.store.restore_history import lineage

_OUTDATED_RECORD_HINT = (
    "Without a binding, that ID was not updated by later restores. Do not choose an older backup to match it: if this "
    "is the API server's newest data, accept it instead."
)


def describe_refused_start(observed: Observation, applied: AppliedCluster) -> str | None:
    """Return why the cluster must not start empty or on its retained volumes, or `None` if it may."""
    if not observed.api_server_uses.items and not observed.api_server_uses.unreadable_namespaces:
        return None
    if find_bootstrap_proof(observed).conflicts:
        return None  # Conflicting records stop the cluster, and do not show which data it would start with.
    if applied.bootstrapped and observed.stateful_set is not None and not is_leftover(observed, observed.stateful_set):
        return None  # The members run already, or they start with a backup that was checked.
    if unreadable := observed.api_server_uses.unreadable_namespaces:
        return (
            "The cluster does not start, because it cannot check whether an API server used an earlier EtcdCluster "
            f"with this name. The ConfigMaps in namespace {list_names(unreadable)} are too large or forbidden. Delete "
            f"the large ones, or grant the permission to list them. {describe_consent(observed.cluster)}"
        )
    if applied.bootstrapped:
        ancestors = lineage(applied.cluster_id, applied.restore_history)
        return _describe_refusal(
            observed,
            f"The cluster does not start on its retained volumes, which have etcd cluster {applied.cluster_id} and "
            "take precedence over a backup.",
            # Volumes with a former ID are an old copy. Unlike a restore, they would take the revision back.
            lambda served: served.is_ancestor_of(ancestors) and applied.cluster_id not in served.former_cluster_ids,
        )
    if observed.cluster.spec.bootstrap.from_ is not None and not applied.empty_start:
        return None  # `describe_refused_backup` decides when the backup has been read.
    return describe_refused_empty_start(observed)


def may_start_empty(observed: Observation) -> bool:
    """Whether no API server of an earlier EtcdCluster with this name may connect."""
    return not any(_may_connect(use, observed.names) for use in observed.api_server_uses.items)


def describe_refused_empty_start(observed: Observation) -> str | None:
    """Return why `may_start_empty` is false, or `None` if it is true."""
    return _describe_refusal(observed, "The cluster does not start empty.", lambda served: False)


def describe_refused_backup(observed: Observation, source_hash: str, source_cluster_id: str) -> str | None:
    """Return why a new cluster must not start from its backup, or `None` if it may.

    Args:
        source_hash: The hash of `spec.bootstrap.from`.
        source_cluster_id: The etcd cluster that the backup is from, or "" if that is unknown.
    """
    first_uid = (observed.api_server_uses.bootstraps or {}).get(source_hash)
    if first_uid not in (None, observed.cluster.metadata.uid):
        state = "The cluster does not start from the backup, because it had this spec.bootstrap.from before."
        return _describe_refusal(observed, state, lambda served: False, backup="another backup")
    source = f"is from etcd cluster {source_cluster_id}" if source_cluster_id else "does not name its etcd cluster"
    return _describe_refusal(
        observed,
        f"The cluster does not start from the backup, which {source}.",
        lambda served: served.is_ancestor_of({source_cluster_id}),
    )


def _describe_refusal(
    observed: Observation, state: str, is_continued: Callable[[ServedData], bool], backup: str = "a backup"
) -> str | None:
    uses = observed.api_server_uses.items
    refused = [use for use in uses if not is_continued(use.served) and _may_connect(use, observed.names)]
    if not refused:
        return None
    cluster_ids = sorted({use.served.cluster_id for use in refused})
    api_servers = sorted({_describe_api_server(use.served) for use in refused})
    return sentences(
        state,
        f"An earlier EtcdCluster with this name had the data of {list_names(api_servers, limit=3)}, in etcd cluster "
        f"{list_names(cluster_ids, limit=3)}.",
        f"Set spec.bootstrap.from to {backup} of that data, or bring its volumes back.",
        None if all(use.has_binding for use in refused) else _OUTDATED_RECORD_HINT,
        describe_consent(observed.cluster),
    )


def describe_remaining_use(uses: ApiServerUses, names: Names, ancestors: Set[str], *, has_waited: bool) -> str | None:
    """Return why the volumes of a deleted cluster must be kept despite its policy, or `None` if they may be deleted.

    Args:
        ancestors: The lineage of the cluster's data.
        has_waited: A binding delayed the deletion, so a record must exist. Otherwise, the user may have deleted the
            record to retire its API server.
    """
    own = [use for use in uses.items if use.served.is_ancestor_of(ancestors)]
    if running := [_describe_api_server(use.served) for use in own if _may_be_running(use, names)]:
        return f"{list_names(running, limit=3)} may still use them"
    if has_waited and (uses.unreadable_namespaces or not own):
        namespaces = list_names(uses.unreadable_namespaces or (names.namespace,))
        return f"no record in namespace {namespaces} shows that its API servers have stopped or moved"
    return None


def _may_be_running(use: ApiServerUse, names: Names) -> bool:
    """Whether an instance of the API server may run on this cluster now. Only a workload can show that none does."""
    if use.remaining_pods is not None:
        pods = tuple(pod for pod in use.remaining_pods if not pod.is_terminating)
        return _may_connect(replace(use, remaining_pods=pods), names)
    if use.workload is None:
        return True
    has_replicas = use.workload.spec.get("replicas", 1) or use.workload.status.get("replicas", 0)
    return bool(has_replicas) and _may_connect(use, names)


def _describe_api_server(served: ServedData) -> str:
    api_server = served.api_server
    target = f"{api_server.kind.lower()}/{api_server.name}" if api_server.name else api_server.kind
    return f"API server {target} in namespace {api_server.namespace}"


def _may_connect(use: ApiServerUse, names: Names) -> bool:
    """Whether the API server may connect, now or when it is scaled up. Only a workload can show that it will not."""
    container_name = use.served.api_server.container
    if use.remaining_pods is not None:
        return not all(_names_other_etcd(pod, container_name, names) for pod in use.remaining_pods)
    return use.workload is None or not _has_moved(use.workload, container_name, names)


def _has_moved(workload: Workload, container_name: str, names: Names) -> bool:
    """Whether all pods of the workload name only etcd servers that cannot be this cluster."""
    status = workload.status
    is_observed = status.get("observedGeneration", 0) >= workload.metadata.get("generation", 0)
    if not is_observed or status.get("updatedReplicas", 0) < status.get("replicas", 0):
        return False
    return _names_other_etcd(workload.template, container_name, names)


def _names_other_etcd(pod: Pod, container_name: str, names: Names) -> bool:
    container: Manifest = next((item for item in pod.spec["containers"] if item["name"] == container_name), {})
    try:
        servers, _ = servers_and_prefix(container)
        urls = chain(split_servers(servers), *container_overrides(container).values())
        hosts = [urlsplit(url).hostname or names.client_service for url in urls]
    except (UnreadableArgumentsError, ValueError):
        return False
    return bool(split_servers(servers)) and not any(_may_be_cluster(host, names) for host in hosts)


def _may_be_cluster(host: str, names: Names) -> bool:
    """Whether the host may be a Service or a member of the cluster. All their names begin with the cluster's name."""
    first_label = host.partition(".")[0]
    return first_label == names.name or first_label.startswith(f"{names.name}-")
