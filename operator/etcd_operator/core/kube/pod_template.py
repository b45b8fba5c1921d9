"""Applies a `PodTemplate` to a generated pod, and derives the templates of other pods from that of the members.

A proxy or helper pod is built from three layers: the operator's defaults, the settings that the pod inherits from the
members, and the user's template for that pod. Later layers take precedence.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.limits import POD_TEMPLATE_LIMIT
from etcd_operator.api.pods import PodTemplate
from etcd_operator.core.kube.merge import MERGE_KEYS, keyed_items, merge, merge_key_problems
from etcd_operator.core.kube.names import GROUP, POD_NAME, Manifest, object_labels
from etcd_operator.core.problem import sentences

#: The fields that other pods inherit from the members' pod spec. If the members need these fields to be admitted and to
#: run, other pods in the namespace usually need them too.
_INHERITED_FIELDS = (
    "dnsConfig",
    "dnsPolicy",
    "hostAliases",
    "hostUsers",
    "imagePullSecrets",
    "nodeSelector",
    "priorityClassName",
    "runtimeClassName",
    "schedulerName",
    "securityContext",
    "serviceAccountName",
    "tolerations",
)
#: Annotations that name a container of the member pod. The API server rejects the AppArmor ones on other pods.
_CONTAINER_ANNOTATION_PREFIXES = ("container.apparmor.security.beta.kubernetes.io/", "kubectl.kubernetes.io/default-")
#: A later layer replaces these fields. If they were merged, a pod could never run on other nodes than the members.
_REPLACED_FIELDS = ("nodeSelector", "affinity")
_USER_ID_FIELDS = ("runAsUser", "runAsGroup", "fsGroup")

#: The labels that the StatefulSet controller sets on a pod.
STATEFUL_SET_LABELS = (POD_NAME, "apps.kubernetes.io/pod-index", "controller-revision-hash")
_RESERVED_POD_FIELDS = ("hostname", "subdomain", "restartPolicy", "setHostnameAsFQDN", "hostNetwork", "nodeName")
_PROBES = "The probes are fixed, because others could stop a container that is only waiting or busy."
_DIAGNOSIS = "The operator reads the cause of an exit from the termination message."
#: Users cannot set these on the operator's containers. Each value explains why, or is "".
_RESERVED_CONTAINER_FIELDS = {
    **dict.fromkeys(("command", "args", "workingDir", "image", "resources", "ports", "restartPolicy"), ""),
    **dict.fromkeys(("startupProbe", "livenessProbe", "readinessProbe"), _PROBES),
    **dict.fromkeys(("terminationMessagePath", "terminationMessagePolicy"), _DIAGNOSIS),
}
#: A null value may remove these lists. The other lists with a merge key hold entries that the pod needs.
_OPTIONAL_LISTS = ("initContainers", "ephemeralContainers", "imagePullSecrets", "hostAliases")


def overlay_of(template: PodTemplate) -> Manifest:
    """Return the patch to merge into a pod or a pod template."""
    spec = template.spec
    if template.user_ids == "Platform":
        spec = merge({"securityContext": dict.fromkeys(_USER_ID_FIELDS)}, spec, keep_nulls=True)
    return {"metadata": dict(template.metadata), "spec": spec}


def inherited_template(cluster: EtcdClusterSpec, container: str) -> PodTemplate:
    """Return the part of the members' settings that other pods inherit.

    Args:
        container: The name of the container that inherits the security context of the etcd container.
    """
    members = cluster.pod_template
    spec = {name: members.spec[name] for name in _INHERITED_FIELDS if name in members.spec}
    if pull_secrets := [{"name": secret.name} for secret in cluster.image.pull_secrets]:
        spec = merge({"imagePullSecrets": pull_secrets}, spec, keep_nulls=True)
    affinity = members.spec.get("affinity")
    if isinstance(affinity, dict) and affinity.get("nodeAffinity"):
        spec["affinity"] = {"nodeAffinity": affinity["nodeAffinity"]}
    if security_context := container_patch(members, "etcd").get("securityContext"):
        spec["containers"] = [{"name": container, "securityContext": security_context}]
    # Do not inherit the labels that spread the members. The scheduler would count the other pod as a member, which
    # could keep a member off a node, or make an uneven spread of the members look even.
    spreading_keys = {key for selector in spreading_selectors(members) for key in selector_keys(selector)}
    labels = {
        key: value
        for key, value in members.metadata.get("labels", {}).items()
        if not _is_reserved(key) and key not in spreading_keys
    }
    annotations = {
        key: value
        for key, value in members.metadata.get("annotations", {}).items()
        if not _is_reserved(key) and not key.startswith(_CONTAINER_ANNOTATION_PREFIXES)
    }
    return PodTemplate(metadata={"labels": labels, "annotations": annotations}, user_ids=members.user_ids, spec=spec)


def spreading_selectors(template: PodTemplate) -> list[Manifest]:
    """Return the label selectors of a template's pod anti-affinity and topology spread constraints."""
    affinity = template.spec.get("affinity")
    anti_affinity = affinity.get("podAntiAffinity") if isinstance(affinity, dict) else None
    return list(_label_selectors([anti_affinity, template.spec.get("topologySpreadConstraints")]))


def _label_selectors(value: object) -> Iterator[Manifest]:
    """Find the label selectors at any depth of an unvalidated value."""
    if isinstance(value, list):
        for item in value:
            yield from _label_selectors(item)
    elif isinstance(value, dict) and isinstance(value.get("labelSelector"), dict):
        yield value["labelSelector"]
    elif isinstance(value, dict):
        yield from _label_selectors(list(value.values()))


def selector_keys(selector: Manifest) -> set[str]:
    """Return the label keys that an unvalidated label selector uses."""
    labels = selector.get("matchLabels")
    keys = {expression["key"] for expression in keyed_items(selector.get("matchExpressions"), "key")}
    return keys | set(labels) if isinstance(labels, dict) else keys


def layer_templates(base: PodTemplate, override: PodTemplate) -> PodTemplate:
    """Combine two templates. `override` takes precedence."""
    base_spec = {name: value for name, value in base.spec.items() if not _is_replaced(name, override)}
    return PodTemplate(
        metadata=merge(base.metadata, override.metadata),
        user_ids=override.user_ids or base.user_ids,
        spec=merge(base_spec, override.spec, keep_nulls=True),
    )


def _is_replaced(field: str, override: PodTemplate) -> bool:
    return field in _REPLACED_FIELDS and field in override.spec


def container_patch(template: PodTemplate, name: str) -> Manifest:
    """Return the fields that a template sets for one container, without the name."""
    for container in keyed_items(template.spec.get("containers"), "name"):
        if container["name"] == name:
            return {field: value for field, value in container.items() if field != "name"}
    return {}


def template_problems(
    template: PodTemplate,
    path: str,
    *,
    container: str,
    volumes: Collection[str],
    alternatives: Mapping[str, str] | None = None,
) -> list[str]:
    """Return one message for each reason why a user's template cannot be used.

    Args:
        path: The path of the template in its object, such as `spec.proxy.podTemplate`.
        container: The name by which the template refers to the operator's containers.
        volumes: The names of the operator's volumes.
        alternatives: By reserved container field, the fields of the spec that serve its purpose.
    """
    if template.is_too_large:
        return [POD_TEMPLATE_LIMIT.describe(path)]
    pod, own_container = template.spec, container_patch(template, container)
    own_path = f"{path}.spec.containers[{container}]"
    keys = (*template.metadata.get("labels", {}), *template.metadata.get("annotations", {}))
    reserved = [f"key {key} in {path}.metadata" for key in keys if _is_reserved(key)]
    reserved += [f"field {path}.spec.{field}" for field in _RESERVED_POD_FIELDS if field in pod]
    reserved += [
        f"volume {volume['name']} in {path}.spec.volumes"
        for volume in keyed_items(pod.get("volumes"), "name")
        if volume["name"] in volumes
    ]
    problems = [f"The {subject} is managed by the operator. Remove it." for subject in reserved]
    alternatives = {"resources": f"{path.rpartition('.')[0]}.resources", **(alternatives or {})}
    for field, cause in _RESERVED_CONTAINER_FIELDS.items():
        if field in own_container:
            advice = f"Use {alternatives[field]}." if field in alternatives else "Remove it."
            problems.append(sentences(f"The field {own_path}.{field} is managed by the operator.", cause, advice))
    problems += merge_key_problems(f"{path}.spec", _keyed_lists(pod))
    problems += merge_key_problems(own_path, _keyed_lists(own_container))
    problems += [
        f"The container {other['name']} in {path}.spec.{field} has no image. "
        f"To configure the operator's containers, add a container named {container} to {path}.spec.containers."
        for field in ("containers", "initContainers")
        for other in keyed_items(pod.get(field), "name")
        if (field, other["name"]) != ("containers", container) and not other.get("image")
    ]
    return problems


def _keyed_lists(fields: Mapping[str, Any]) -> Manifest:
    skipped = {*_RESERVED_CONTAINER_FIELDS, *(name for name in _OPTIONAL_LISTS if fields.get(name) is None)}
    return {name: items for name, items in fields.items() if name in MERGE_KEYS and name not in skipped}


def _is_reserved(key: str) -> bool:
    return key in object_labels("") or key in STATEFUL_SET_LABELS or key.startswith(f"{GROUP}/")
