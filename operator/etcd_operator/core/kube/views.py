"""Read-only accessors for Kubernetes objects."""

import base64

from etcd_operator.core.kube.names import Manifest


def secret_data(live: Manifest | None) -> dict[str, bytes]:
    """Return a Secret's decoded data. A value that is not valid base64 is omitted, so that it is reissued."""
    data = {}
    for key, value in ((live or {}).get("data") or {}).items():
        try:
            data[key] = base64.b64decode(value, validate=True)
        except ValueError:
            continue
    return data


def is_ready(pod: Manifest | None) -> bool:
    """Return whether the Ready condition of a pod or node is True."""
    conditions = (pod or {}).get("status", {}).get("conditions") or ()
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)
