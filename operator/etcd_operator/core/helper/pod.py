"""Settings that the helper pods of several controllers share."""

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.core.kube.names import Manifest

#: What of `spec.podTemplate.spec` decides where the EtcdCluster's pods may run.
_AS_THE_MEMBERS = ("nodeSelector", "tolerations", "priorityClassName", "runtimeClassName", "imagePullSecrets")


def loopback_tls(folder: str) -> tuple[str, ...]:
    """How an etcd that serves its own pod takes whoever has the certificate in the folder for `root`.

    Without that it would answer nobody where authentication was enabled in its data; see `agent.loopback`.
    """
    return (
        "--client-cert-auth",
        f"--trusted-ca-file={folder}/ca.crt",
        f"--cert-file={folder}/tls.crt",
        f"--key-file={folder}/tls.key",
    )


def placement(spec: EtcdClusterSpec) -> Manifest:
    """The fields of a pod's spec that let it run where the EtcdCluster's pods may."""
    given = spec.pod_template.spec
    pull = [{"name": each.name} for each in spec.image.pull_secrets]
    return {"imagePullSecrets": pull, **{key: given[key] for key in _AS_THE_MEMBERS if given.get(key)}}
