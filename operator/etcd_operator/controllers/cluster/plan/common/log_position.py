"""Reads the result of a pod that inspected a member's write-ahead log."""

import json
from collections.abc import Mapping
from typing import Any

from etcd_operator.controllers.cluster.plan.common.helper_pods import end
from etcd_operator.controllers.cluster.resources.helpers.volume_pod import LOOK
from etcd_operator.core.kube import names as n

#: Term and index of the last entry in a member's log, by which Raft compares them.
End = tuple[int, int]
UNKNOWN: End = (0, 0)


def last_entry(pod: n.Manifest) -> End | None:
    """What a pod told that looked at a member's log; `None` while it has not."""
    told = _look(pod)
    return None if told is None else (int(told.get("term", 0)), int(told.get("index", 0)))


def unread(pod: n.Manifest) -> str:
    """Why a pod that looked at a member's log could not read it; empty where it could, or has not looked yet."""
    return str((_look(pod) or {}).get("unread", ""))


def _look(pod: n.Manifest) -> Mapping[str, Any] | None:
    for status in pod.get("status", {}).get("containerStatuses") or []:
        ended = end(status)
        if status["name"] == LOOK and ended.get("exitCode") == 0:
            try:
                told: Mapping[str, Any] = json.loads(ended.get("message") or "")["done"]
                return told
            except (ValueError, KeyError, TypeError):
                return {"unread": "it told nothing"}
    return None
