"""Preconditions for starting an EtcdBackup. The first rule that returns a problem wins.

No problem is permanent: the backup starts as soon as the cause is fixed.
"""

from collections.abc import Callable
from dataclasses import dataclass

from etcd_operator.controllers.backup.state import Observation
from etcd_operator.core.backup.identity import has_unreadable_id, is_recreated
from etcd_operator.core.backup.store_access import store_access
from etcd_operator.core.kube.names import BACKUP_ID, RECORD_UNREADABLE


@dataclass(frozen=True, kw_only=True, slots=True)
class Problem:
    """Why the backup cannot start: a condition reason, a summary for the STATUS column, and a condition message."""

    reason: str
    summary: str
    message: str


Rule = Callable[[Observation], Problem | None]


def find_problem(observed: Observation) -> Problem | None:
    """Return the first problem that blocks the backup, or None if it can start."""
    rules = LOOKUP_RULES if is_recreated(observed.backup) else RULES
    return next((problem for rule in rules if (problem := rule(observed))), None)


def check_backup_id(observed: Observation) -> Problem | None:
    """Block saving and deleting while it is unknown which stored backup belongs to the object."""
    if not has_unreadable_id(observed.backup):
        return None
    return Problem(
        reason=RECORD_UNREADABLE,
        summary="Waiting: the backup ID cannot be read",
        message=f"annotation {BACKUP_ID} does not have the form NAMESPACE/NAME/ID; correct or remove it",
    )


def check_image(observed: Observation) -> Problem | None:
    """Require a known image for the Job."""
    if observed.image:
        return None
    return Problem(
        reason="ImageUnknown",
        summary="Waiting: the operator does not know its image",
        message="the operator does not know its own image, which the backup runs from: set AGENT_IMAGE on it",
    )


def check_cluster_exists(observed: Observation) -> Problem | None:
    """Wait for the EtcdCluster, which may be created later when both objects are applied together."""
    if observed.cluster is not None:
        return None
    name = observed.backup.spec.cluster_ref.name
    return Problem(
        reason="ClusterNotFound",
        summary=f"Waiting: no EtcdCluster {name}",
        message=f"there is no EtcdCluster {name} in this namespace; the backup begins when there is one",
    )


def check_cluster_bootstrapped(observed: Observation) -> Problem | None:
    """Wait until the cluster has bootstrapped and published its member endpoints."""
    assert observed.cluster is not None
    status = observed.cluster.status
    if status.bootstrap and status.cluster_id and status.endpoints and status.endpoints.members:
        return None
    name = observed.cluster.metadata.name
    return Problem(
        reason="ClusterNotReady",
        summary=f"Waiting: {name} is not founded yet",
        message=f"EtcdCluster {name} has no data yet; the backup begins once it is founded",
    )


def check_secrets(observed: Observation) -> Problem | None:
    """Wait for the store's Secrets and their keys. The pod would also wait, but with a less helpful message."""
    for name, required_keys in store_access(observed.backup.spec.store, observed.backup.metadata.name).secrets.items():
        keys = observed.secrets.get(name)
        if keys is None:
            return Problem(
                reason="SecretNotFound",
                summary=f"Waiting: no Secret {name}",
                message=f"there is no Secret {name} in this namespace, which spec.store names",
            )
        if missing := [key for key in required_keys if key not in keys]:
            return Problem(
                reason="SecretIncomplete",
                summary=f"Waiting: Secret {name} lacks {missing[0]}",
                message=f"Secret {name}, which spec.store names, has no {' and no '.join(missing)}",
            )
    return None


def check_claim(observed: Observation) -> Problem | None:
    """Wait for the claim of a volume store."""
    volume = observed.backup.spec.store.volume
    if volume is None or observed.claim_exists:
        return None
    return Problem(
        reason="ClaimNotFound",
        summary=f"Waiting: no PersistentVolumeClaim {volume.claim_name}",
        message=f"there is no PersistentVolumeClaim {volume.claim_name} in this namespace, which spec.store names",
    )


RULES: tuple[Rule, ...] = (
    check_backup_id,
    check_image,
    check_cluster_exists,
    check_cluster_bootstrapped,
    check_secrets,
    check_claim,
)
#: A recreated EtcdBackup does not wait for its cluster, which may be waiting to be restored from this backup.
LOOKUP_RULES: tuple[Rule, ...] = (check_image, check_secrets, check_claim)
