"""Records that `spec.bootstrap.from` was used, so that a recreated EtcdCluster does not use it again."""

from etcd_operator.controllers.cluster.operations.common.steps import CreateMarker, Plan
from etcd_operator.controllers.cluster.resources.records import bootstrap_history_entry, hash_bootstrap_source
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.apiserver.served_data import bootstrap_marker, is_other_data_accepted


def mark_bootstrap_backup(state: ClusterState) -> Plan | None:
    """Create the bootstrap marker (see `core.apiserver.served_data`) before the cluster starts.

    Without earlier API servers, a restored backup needs none: it gives the data a new etcd cluster ID, and later
    records have only that one. Retained volumes keep the ID, so a backup that they took precedence over needs one.

    A source without a point needs none either. It selects anew for each cluster, and so resets no data.
    """
    observed, applied = state.observed, state.applied
    source, uses = applied.spec.bootstrap, observed.api_server_uses
    if source.from_ is None or source.from_.is_latest:
        return None
    if uses.bootstraps is None or hash_bootstrap_source(source) in uses.bootstraps:
        return None
    is_skipped = applied.bootstrapped and bootstrap_history_entry(source) not in applied.restore_history
    is_switching = applied.awaits_backup and applied.restore is not None and applied.restore.phase == "Stopping"
    # After consent, the records are not read.
    may_have_api_servers = bool(uses.items) or is_other_data_accepted(observed.cluster)
    if not (is_skipped or (is_switching and may_have_api_servers)):
        return None
    marker = bootstrap_marker(observed.cluster, hash_bootstrap_source(source), uses.marker_namespace)
    return Plan.of(CreateMarker(manifest=marker, reason="Recording spec.bootstrap.from, so that it is used only once."))
