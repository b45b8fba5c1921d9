"""Validates the overlay: the user's `spec.podTemplate`, which is merged into the members' pod template.

Fields that would break the members are reported before any write.
"""

import posixpath
from pathlib import PurePosixPath

from etcd_operator.api.limits import POD_TEMPLATE_LIMIT, TOO_LARGE
from etcd_operator.core.etcd.options import environment_advice
from etcd_operator.core.kube.merge import keyed_items, merge_key_problems
from etcd_operator.core.kube.names import GROUP, Manifest, object_labels

#: The lists in the pod spec and in the etcd container whose items are merged by a key, such as `name`.
POD_LISTS = ("containers", "initContainers", "ephemeralContainers", "volumes", "imagePullSecrets", "hostAliases")
CONTAINER_LISTS = ("env", "volumeMounts")
RESERVED_VOLUMES = {"data", "config", "server", "peer"}
RESERVED_PATHS = tuple(PurePosixPath(path) for path in ("/var/lib/etcd", "/etc/etcd", "/tls"))
_PROBES = "The probes are fixed, because others could stop members during a quorum loss or maintenance."
_DIAGNOSIS = "The operator reads the cause of an exit from the termination message."
#: Users cannot set these on the etcd container. Each value explains why, or names what to use instead.
RESERVED_CONTAINER_FIELDS = {
    "command": "Use spec.options to configure etcd.",
    "args": "Use spec.options to configure etcd.",
    "workingDir": "Use spec.options to configure etcd.",
    "image": "Use spec.image and spec.version.",
    "resources": "Use spec.resources.",
    "ports": "Use spec.access.memberExposure to expose the members.",
    "startupProbe": _PROBES,
    "livenessProbe": _PROBES,
    "readinessProbe": _PROBES,
    "terminationMessagePath": _DIAGNOSIS,
    "terminationMessagePolicy": _DIAGNOSIS,
    "restartPolicy": "The kubelet must always restart etcd.",
}
#: The labels that the StatefulSet controller sets on a pod.
CONTROLLER_LABELS = ("statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index", "controller-revision-hash")
RESERVED_POD_FIELDS = ("hostname", "subdomain", "restartPolicy", "setHostnameAsFQDN", "hostNetwork")


def overlay_problems(overlay: Manifest, version: str) -> list[str]:
    """Return one message for each reason why the overlay cannot be used with this etcd version."""
    metadata, pod = overlay.get("metadata") or {}, overlay.get("spec") or {}
    if TOO_LARGE in pod:
        return [POD_TEMPLATE_LIMIT.describe("spec.podTemplate")]
    problems = [
        f"The label {label} in spec.podTemplate.metadata.labels is managed by the operator."
        for label in metadata.get("labels") or {}
        if label in object_labels("") or label in CONTROLLER_LABELS or label.startswith(f"{GROUP}/")
    ]
    problems += [
        f"The annotation {name} in spec.podTemplate.metadata.annotations is managed by the operator."
        for name in metadata.get("annotations") or {}
        if name.startswith(f"{GROUP}/")
    ]
    problems += [
        f"The field spec.podTemplate.spec.{field} is managed by the operator."
        for field in RESERVED_POD_FIELDS
        if field in pod
    ]
    lists = {name: items for name, items in pod.items() if name in POD_LISTS and items is not None}
    problems += merge_key_problems("spec.podTemplate.spec", lists)
    problems += [
        f"The name {volume['name']} in spec.podTemplate.spec.volumes is reserved for the operator."
        for volume in keyed_items(pod.get("volumes"), "name")
        if volume["name"] in RESERVED_VOLUMES
    ]
    for container in keyed_items(pod.get("containers"), "name"):
        if container["name"] == "etcd":
            problems += _container_problems(container, version)
        elif not container.get("image"):
            problems.append(
                f"The container {container['name']} in spec.podTemplate.spec.containers has no image. To change the "
                "container that runs etcd, name it etcd."
            )
    return problems


def _container_problems(container: Manifest, version: str) -> list[str]:
    path = "spec.podTemplate.spec.containers[etcd]"
    problems = [
        f"The field {path}.{field} is managed by the operator. {advice}"
        for field, advice in RESERVED_CONTAINER_FIELDS.items()
        if field in container
    ]
    problems += merge_key_problems(path, {name: items for name, items in container.items() if name in CONTAINER_LISTS})
    problems += [
        f"The path {mount['mountPath']} in {path}.volumeMounts is managed by the operator."
        for mount in keyed_items(container.get("volumeMounts"), "mountPath")
        if _is_reserved_path(mount["mountPath"])
    ]
    problems += [
        f"The variable {variable['name']} in {path}.env is managed by the operator."
        for variable in keyed_items(container.get("env"), "name")
        if variable["name"] in ("POD_NAME", "POD_NAMESPACE")
    ]
    problems += [
        f"etcd ignores the variable {variable['name']} in {path}.env, because it reads a configuration file. {advice}"
        for variable in keyed_items(container.get("env"), "name")
        if (advice := environment_advice(version, variable["name"]))
    ]
    return problems


def _is_reserved_path(path: str) -> bool:
    """Whether a mount at `path` would hide one of the operator's mounts or be inside one."""
    mount = PurePosixPath(posixpath.normpath(f"/{path}".replace("//", "/")))
    return any(
        mount == reserved or mount in reserved.parents or reserved in mount.parents for reserved in RESERVED_PATHS
    )
