"""Reads the result of a pod that inspected a member's write-ahead log."""

import json
from collections.abc import Mapping
from typing import Any

from etcd_operator.controllers.cluster.plan.common.helper_pods import end
from etcd_operator.controllers.cluster.resources.helpers.volume_pod import LOOK
from etcd_operator.core.kube import names as n

#: Term and index of a member's last log entry. Raft compares logs by these values.
End = tuple[int, int]
UNKNOWN: End = (0, 0)


def last_entry(pod: n.Manifest) -> End | None:
    """Return the log position that the pod reported, or `None` if it has not finished."""
    result = _look(pod)
    return None if result is None else (int(result.get("term", 0)), int(result.get("index", 0)))


def unread(pod: n.Manifest) -> str:
    """Return why the pod could not read the log, or "" if it succeeded or has not finished."""
    return str((_look(pod) or {}).get("unread", ""))


def _look(pod: n.Manifest) -> Mapping[str, Any] | None:
    for status in pod.get("status", {}).get("containerStatuses") or []:
        terminated = end(status)
        if status["name"] == LOOK and terminated.get("exitCode") == 0:
            try:
                result: Mapping[str, Any] = json.loads(terminated.get("message") or "")["done"]
                return result
            except (ValueError, KeyError, TypeError):
                return {"unread": "it told nothing"}
    return None
