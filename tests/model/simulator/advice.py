"""Recognizes what a status tells its reader. The checks of promise 5 in both simulators use this."""

import re

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject

_VERBS = (
    "set|change|run|stop|delete|remove|restore|revert|add|raise|reduce|correct|create|recreate|rename|move|migrate|use"
)
#: A sentence or a clause that tells the user to change something.
_NEXT_STEP = re.compile(rf"(?:^|[.,;] (?:and |or |then )?)(?:{_VERBS})\b", re.IGNORECASE | re.MULTILINE)


def messages_of(raw: Manifest) -> str:
    """Return the messages of the object's conditions, one on each line."""
    return "\n".join(condition.message for condition in KubeObject(raw).conditions)


def names_next_step(raw: Manifest) -> bool:
    return _NEXT_STEP.search(messages_of(raw)) is not None
