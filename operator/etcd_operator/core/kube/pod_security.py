"""Security contexts that satisfy the restricted Pod Security Standard."""

from etcd_operator.core.kube.names import Manifest


def restricted_pod(user: int) -> Manifest:
    """Return a pod security context that runs as `user` and makes volumes writable for it."""
    return {
        "runAsNonRoot": True,
        "runAsUser": user,
        "runAsGroup": user,
        "fsGroup": user,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    }


def restricted_container() -> Manifest:
    """The security context of a container."""
    return {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
