"""Recognizes what a status tells its reader. The checks of promise 5 in both simulators use this."""

import re

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject

_VERBS = (
    "set|change|run|stop|delete|remove|restore|revert|add|raise|reduce|correct|create|recreate|rename|move|migrate|use"
    "|choose|give"
)
#: A sentence or a clause that tells the user to change something.
_NEXT_STEP = re.compile(rf"(?:^|[.,;] (?:and |or |then )?)(?:{_VERBS})\b", re.IGNORECASE | re.MULTILINE)
#: The advice after a proven loss. Otherwise, only the user knows whether the failed members are permanently lost.
_RECOVER_COMMAND = re.compile(
    r"(?<!permanently lost, run )'kubectl etcd recover-quorum \S+ --member (\S+)( --accept-data-loss)? -n \S+'"
)


def messages_of(raw: Manifest) -> str:
    """Return the messages of the object's conditions, one on each line."""
    return "\n".join(condition.message for condition in KubeObject(raw).conditions)


def advised_recovery(raw: Manifest) -> Manifest | None:
    """Return the `spec.recovery` that the command in the status would set, or None if there is no such command."""
    match = _RECOVER_COMMAND.search(messages_of(raw))
    return recovery_request(raw, match[1], accept_data_loss=bool(match[2])) if match else None


def recovery_request(raw: Manifest | None, member: str, *, accept_data_loss: bool = False) -> Manifest:
    """Return the `spec.recovery` that repeats the ID in the status. Without an ID, it confirms nothing."""
    loss_id = KubeObject(raw or {}).status.get("quorumLost", {}).get("id")
    return {"forceFrom": member, "confirm": loss_id, "acceptDataLoss": loss_id if accept_data_loss else None}


def names_next_step(raw: Manifest) -> bool:
    return _NEXT_STEP.search(messages_of(raw)) is not None
