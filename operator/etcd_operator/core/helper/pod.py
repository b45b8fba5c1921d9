"""Settings that the helper pods of several controllers share."""

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.core.kube.names import Manifest

#: Fields of `spec.podTemplate.spec` that determine where the cluster's pods can run.
_INHERITED_FIELDS = ("nodeSelector", "tolerations", "priorityClassName", "runtimeClassName", "imagePullSecrets")


def loopback_tls(folder: str) -> tuple[str, ...]:
    """Return the flags with which a pod-local etcd authenticates the certificate in `folder` as `root`.

    Without them, etcd rejects all clients if its data has authentication enabled. See `agent.common.loopback`.
    """
    return (
        "--client-cert-auth",
        f"--trusted-ca-file={folder}/ca.crt",
        f"--cert-file={folder}/tls.crt",
        f"--key-file={folder}/tls.key",
    )


def placement(spec: EtcdClusterSpec) -> Manifest:
    """Return the pod spec fields that let a helper pod run wherever the members can."""
    overlay = spec.pod_template.spec
    pull_secrets = [{"name": secret.name} for secret in spec.image.pull_secrets]
    return {"imagePullSecrets": pull_secrets, **{key: overlay[key] for key in _INHERITED_FIELDS if overlay.get(key)}}
