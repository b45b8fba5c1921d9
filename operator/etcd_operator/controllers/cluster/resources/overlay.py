"""Validates the overlay: the user's `spec.podTemplate`, which is merged into the members' pod template.

Fields that would break the members are reported before any write.
"""

import posixpath
from pathlib import PurePosixPath

from etcd_operator.api.pods import PodTemplate
from etcd_operator.core.etcd.options import environment_advice
from etcd_operator.core.kube.merge import keyed_items
from etcd_operator.core.kube.pod_template import container_patch, template_problems

RESERVED_VOLUMES = ("data", "config", "server", "peer", "token-key")
RESERVED_PATHS = tuple(PurePosixPath(path) for path in ("/var/lib/etcd", "/etc/etcd", "/tls"))
_ALTERNATIVES = {
    **dict.fromkeys(("command", "args", "workingDir"), "spec.options to configure etcd"),
    "image": "spec.image and spec.version",
    "ports": "spec.network.memberExposure to expose the members",
}


def overlay_problems(overlay: PodTemplate, version: str) -> list[str]:
    """Return one message for each reason why the overlay cannot be used with this etcd version."""
    problems = template_problems(
        overlay, "spec.podTemplate", container="etcd", volumes=RESERVED_VOLUMES, alternatives=_ALTERNATIVES
    )
    container, path = container_patch(overlay, "etcd"), "spec.podTemplate.spec.containers[etcd]"
    problems += [
        f"The path {mount['mountPath']} in {path}.volumeMounts is managed by the operator."
        for mount in keyed_items(container.get("volumeMounts"), "mountPath")
        if _is_reserved_path(mount["mountPath"])
    ]
    for variable in keyed_items(container.get("env"), "name"):
        subject = f"variable {variable['name']} in {path}.env"
        if variable["name"] in ("POD_NAME", "POD_NAMESPACE"):
            problems.append(f"The {subject} is managed by the operator.")
        elif advice := environment_advice(version, variable["name"]):
            problems.append(f"etcd ignores the {subject}, because it reads a configuration file. {advice}")
    return problems


def _is_reserved_path(path: str) -> bool:
    """Whether a mount at `path` would hide one of the operator's mounts or be inside one."""
    mount = PurePosixPath(posixpath.normpath(f"/{path}".replace("//", "/")))
    return any(
        mount == reserved or mount in reserved.parents or reserved in mount.parents for reserved in RESERVED_PATHS
    )
