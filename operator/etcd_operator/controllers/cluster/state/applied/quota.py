"""Refuses a quota that is too low for the existing data. One member with such a quota stops all writes."""

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.model import FULL_QUOTA_FRACTION


def quota_problems(observed: Observation, running: EtcdClusterSpec) -> list[str]:
    """Return a message if the user's spec lowers the quota so far that a database file would be full."""
    quota = observed.cluster.spec.options.quota_backend_bytes
    size = largest_database_bytes(observed)
    if quota >= running.options.quota_backend_bytes or size <= FULL_QUOTA_FRACTION * quota.bytes:
        return []
    # The message omits the size, so that the status is not written whenever the database grows.
    return [
        f"The database file does not fit into spec.options.quotaBackendBytes ({quota}), so etcd would reject all "
        "writes. Raise the quota well above status.members[].dbSize, or first delete keys and defragment."
    ]


def largest_database_bytes(observed: Observation) -> int:
    """Return the size of the largest database file. If no member responds, use the sizes in the status."""
    sizes = [answer.status.db_size for answer in observed.answers.values() if answer.status]
    return max(sizes, default=observed.cluster.status.largest_database_bytes)
