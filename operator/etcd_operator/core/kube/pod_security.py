"""What pods of ours that need nothing special run as: what the restricted Pod Security Standard asks for.

Pure.
"""

from etcd_operator.core.kube.names import Manifest


def restricted_pod(user: int) -> Manifest:
    """The security context of a pod; its volumes are writable for the user."""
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
