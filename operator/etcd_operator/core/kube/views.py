"""Read-only accessors for Kubernetes objects."""

import base64

from etcd_operator.core.kube.names import Manifest


def secret_data(live: Manifest | None) -> dict[str, bytes]:
    """The raw bytes of a live Secret by key; what is not base64 counts as absent, so that it is issued anew."""
    data = {}
    for key, value in ((live or {}).get("data") or {}).items():
        try:
            data[key] = base64.b64decode(value, validate=True)
        except ValueError:
            continue
    return data


def is_ready(pod: Manifest | None) -> bool:
    """What a pod, or a node, says of itself."""
    conditions = (pod or {}).get("status", {}).get("conditions") or ()
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
