"""Chooses the type of a Secret when it is written.

The type is immutable, so changing it would mean deleting the Secret. A crash at that point could lose a CA key. An
existing Secret therefore keeps its type, and desired manifests omit the type, so that it never counts as drift.
"""

from etcd_operator.core.kube.names import Manifest

_TLS_TYPE = "kubernetes.io/tls"
#: The API server requires these keys in a TLS Secret, but accepts empty values.
_EMPTY_KEY_PAIR = {"tls.crt": "", "tls.key": ""}


def with_secret_type(manifest: Manifest, live: Manifest | None) -> Manifest:
    """Return the Secret with the type of `live`. A new Secret with a key pair has type kubernetes.io/tls."""
    if live is None:
        has_key_pair = _EMPTY_KEY_PAIR.keys() <= manifest["data"].keys()
        return {"type": _TLS_TYPE if has_key_pair else "Opaque", **manifest}
    secret_type = live.get("type", "Opaque")
    required = _EMPTY_KEY_PAIR if secret_type == _TLS_TYPE else {}
    return {**manifest, "type": secret_type, "data": required | manifest["data"]}
