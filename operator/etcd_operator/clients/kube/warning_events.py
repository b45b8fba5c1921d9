"""Reads the Warning events of one object."""

from datetime import datetime

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import TooLarge
from etcd_operator.clients.kube.events import MAX_MESSAGE_LENGTH, MAX_REASON_LENGTH
from etcd_operator.clients.kube.resources import EVENTS
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.kube.warning_events import WarningEvent

#: Kubernetes combines similar events, so an object normally has a few.
MAX_EVENTS_READ = 200
MAX_WARNINGS = 20


async def list_warnings(kube: Kube, namespace: str, live: KubeObject, since: datetime | None) -> list[WarningEvent]:
    """Return an object's warnings, newest first. Selecting by UID excludes earlier objects with the same name."""
    fields = f"involvedObject.kind={live.kind},involvedObject.uid={live.uid},type=Warning"
    try:
        events = await kube.list(EVENTS, namespace, fields=fields, limit=MAX_EVENTS_READ)
    except TooLarge:
        return []  # Events only add detail. Raising would let anyone who can create Events block the reconcile.
    dated = sorted(((_event_time(event), event) for event in events), key=lambda pair: pair[0], reverse=True)
    warnings = [
        WarningEvent(
            kind=live.kind,
            name=live.name,
            reason=event.get("reason", "")[:MAX_REASON_LENGTH],
            message=event.get("message", "")[:MAX_MESSAGE_LENGTH],
        )
        for timestamp, event in dated
        if since is None or timestamp >= since
    ]
    return warnings[:MAX_WARNINGS]


def _event_time(event: Manifest) -> datetime:
    return datetime.fromisoformat(
        event.get("lastTimestamp") or event.get("eventTime") or event["metadata"]["creationTimestamp"]
    )
