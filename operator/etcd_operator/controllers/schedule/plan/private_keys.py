"""Finds the private keys that a rebuild or a test restore would need, and reports those that do not fit."""

from dataclasses import dataclass
from datetime import timedelta

from etcd_operator.api.encryption import Decryption
from etcd_operator.api.store import Store
from etcd_operator.controllers.schedule.state.observation import Observation
from etcd_operator.core.backup.encryption import IdentitySecret, identity_problem
from etcd_operator.core.backup.reasons import ScheduleReason
from etcd_operator.core.backup.store_access import store_identity
from etcd_operator.core.problem import Problem, list_names

#: No watch reports a change of the Secret.
RECHECK_INTERVAL = timedelta(minutes=5)
RECHECK_INTERVAL_AFTER_PROBLEM = timedelta(seconds=30)
_REBUILD = "A rebuild from the EtcdCluster's spec.bootstrap"


@dataclass(frozen=True, kw_only=True, slots=True)
class RequiredKey:
    """The Secret of `decryption` must have the private key of one of `recipients`.

    Attributes:
        reader, backups: Who decrypts which backups, for messages.
    """

    reader: str
    backups: str
    recipients: tuple[str, ...]
    decryption: Decryption | None


def required_keys(observed: Observation, rebuild_store: Store | None) -> list[RequiredKey]:
    """Return the required keys. `rebuild_store` is the store whose latest data `spec.bootstrap.from` would restore."""
    spec, cluster = observed.schedule.spec, observed.cluster.managed
    store = store_identity(spec.store)
    keys = []
    if cluster and rebuild_store and store_identity(rebuild_store) == store:
        decryption = cluster.spec.bootstrap.decryption
        stored = [backup for backup in observed.good_backups if backup.store == store]
        latest = {f"backup {backup.name}": backup.recipients for backup in stored[-1:]}
        for backups, recipients in {"new backups": spec.recipients, **latest}.items():
            keys.append(RequiredKey(reader=_REBUILD, backups=backups, recipients=recipients, decryption=decryption))
    if spec.encryption and spec.encryption.identity_ref:
        own = Decryption(identity_ref=spec.encryption.identity_ref)
        keys.append(
            RequiredKey(reader="A test restore", backups="new backups", recipients=spec.recipients, decryption=own)
        )
    return [key for key in keys if key.recipients]


def find_key_problem(key: RequiredKey, secret: IdentitySecret | None) -> Problem | None:
    """Return why `secret`, which `key.decryption` names, does not have the required key."""
    if secret is None:
        cause = (
            "It has no private key. Store the key in a Secret, and name it in spec.bootstrap.decryption.identityRef."
            " If you restore only by hand, remove spec.bootstrap."
        )
    elif unusable := identity_problem(key.backups, (), secret):
        cause = unusable.message
    elif set(key.recipients).isdisjoint(secret.recipients):
        cause = (
            f"Secret {secret.name} has no private key for {list_names(key.recipients, limit=3)}. Add that key to it."
        )
    else:
        return None
    return Problem(
        reason=ScheduleReason.IDENTITY_INVALID,
        message=f"{key.reader} could not decrypt {key.backups}. {cause}",
        requeue_after=RECHECK_INTERVAL_AFTER_PROBLEM.total_seconds(),
    )
