"""Counts the operator's requests in the API server's audit log, which does not depend on the operator's own counters.

The count includes watches, failed requests and the requests of standby replicas. It excludes the Lease.
"""

import json
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from devtools.bench.steady_state import READ_VERBS
from devtools.project import OPERATOR

POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "rules": [
        {"level": "None", "resources": [{"group": "coordination.k8s.io", "resources": ["leases"]}]},
        {"level": "Metadata", "users": [f"system:serviceaccount:{OPERATOR}:{OPERATOR}"]},
    ],
}


class Request(NamedTuple):
    """One API request. `resource` includes the subresource, or is the path of a request for no resource."""

    verb: str
    resource: str
    namespace: str


class AuditLog:
    """Follows the log that the API server writes with `POLICY`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._offset = 0

    def read_new(self) -> list[Request]:
        """Return the requests that were logged since the previous call."""
        with self._path.open("rb") as file:
            file.seek(self._offset)
            # The API server may be in the middle of the last line.
            lines = [line for line in file if line.endswith(b"\n")]
        self._offset += sum(map(len, lines))
        return [request for line in lines if (request := _parse(line))]


def _parse(line: bytes) -> Request | None:
    """Return None for the end of a watch, which was already logged when it started."""
    event = json.loads(line)
    if event["verb"] == "watch" and event["stage"] != "ResponseStarted":
        return None
    target = event.get("objectRef", {})
    resource = "/".join(target[key] for key in ("resource", "subresource") if key in target)
    return Request(event["verb"], resource or event["requestURI"], target.get("namespace", ""))


def count_writes(requests: Iterable[Request]) -> int:
    return sum(request.verb not in READ_VERBS for request in requests)


def breakdown(requests: Iterable[Request], *, per: float) -> str:
    """Describe the number of requests by verb and resource, divided by `per`. The most frequent come first."""
    counts = Counter(f"{request.verb} {request.resource}" for request in requests)
    return ", ".join(f"{kind} {count / per:.4g}" for kind, count in counts.most_common()) or "none"
