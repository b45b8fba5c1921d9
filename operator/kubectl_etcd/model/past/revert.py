"""Decides which objects `kubectl etcd revert` replaces or deletes, and builds the requests."""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import quote

from etcd_operator.core.history.keys import is_match
from etcd_operator.core.keyrestore.resources import Returns, decision_for, is_custom
from etcd_operator.core.keyspace.layout import CLAIMS, CRDS, NAMESPACES, VOLUMES, Location, name_of, printable
from etcd_operator.core.kube.names import GROUP, Manifest
from etcd_operator.core.problem import list_names
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.past.differences import Comparison
from kubectl_etcd.model.past.values import CONTROLLER_ANNOTATIONS, Value, mapping, without

#: These objects are reverted only if the user names them.
_RISKS: Final = {
    "endpoints": "its earlier addresses may belong to other pods.",
    "endpointslices": "its earlier addresses may belong to other pods.",
    "jobs": "it may run again.",
    "pods": "it may restart.",
    CLAIMS: "it may lose its volume.",
    VOLUMES: "its disk may be released or erased.",
}
#: They are written last, so that their new pods find the reverted ConfigMaps and Secrets.
_WORKLOADS: Final = ("cronjobs", "daemonsets", "deployments", "jobs", "pods", "replicasets", "statefulsets")
_CONTROLLER_MANAGER: Final = "kube-controller-manager"
#: `kubectl rollout restart` sets it in the pod template. Its earlier value would restart the pods again.
_RESTARTED_AT: Final = "kubectl.kubernetes.io/restartedAt"


@dataclass(frozen=True, kw_only=True, slots=True)
class Rules:
    """What the user has asked for.

    Attributes:
        named, excluded: Resolved references of the form TYPE/NAME. An exclusion can also be a TYPE.
        field_manager: The value of --field-manager, or "".
        has_scope: The user has passed a namespace or --all-namespaces.
    """

    named: Sequence[str] = ()
    excluded: Sequence[str] = ()
    field_manager: str = ""
    deletes_created: bool = False
    has_scope: bool = True


def location_of(value: Value) -> Location:
    assert value.write.location is not None, "only the objects of an API server are reverted"
    return value.write.location


def find_prefix(system_namespaces: Iterable[Value], live_uid: str, target: str) -> bytes:
    """Return the key prefix of the API server whose kube-system has this UID at both points. Raises `CommandError`."""
    uids: dict[bytes, set[object]] = {}
    for value in system_namespaces:
        if value.problem and value.content is None:
            raise CommandError(f"Cannot read the namespace kube-system, which identifies the cluster. {value.problem}")
        uids.setdefault(location_of(value).prefix, set()).add(value.metadata.get("uid"))
    for prefix, found in uids.items():
        if found == {live_uid}:
            return prefix
        if live_uid in found:
            raise CommandError("At that point, this etcd had another Kubernetes cluster's data. Choose a later point.")
    raise CommandError(
        f"Nothing was changed, because {target} is not an API server of this etcd: its namespace kube-system has "
        "another UID. Name the right one with --target-context or --target-kubeconfig."
    )


def is_referenced(references: Iterable[str], value: Value) -> bool:
    """A reference can also have the kind of a custom resource, as the preview prints it."""
    location, printed = location_of(value), value.short_name
    return any(
        is_match(reference, location, value.write.key) or reference in (printed, printed.partition("/")[0])
        for reference in references
    )


def find_obstacle(comparison: Comparison, rules: Rules) -> str:
    """Return why an existing object is left as it is, or "". The preview prints this after a colon."""
    value, resource = comparison.value, location_of(comparison.value).resource
    is_named = is_referenced(rules.named, value)
    if is_referenced(rules.excluded, value):
        return "it is excluded."
    if any(item and item.metadata.get("deletionTimestamp") for item in (comparison.before, comparison.after)):
        return "it is being deleted, or it was at that point."
    if comparison.controller:
        return f"{comparison.controller} owns it."
    if decision_for(resource).returns is Returns.NEVER:
        return "Kubernetes maintains it."
    if comparison.problem:
        return comparison.problem
    if comparison.managers == [_CONTROLLER_MANAGER] and not is_named:
        return "Kubernetes maintains it."
    others = [name for name in comparison.managers if rules.field_manager not in ("", name)]
    if others and not is_named:
        return f"{list_names(others)} changed it too. To undo all of its changes, name it."
    if comparison.before is None:
        return _find_obstacle_to_deletion(resource, rules)
    if resource == CRDS:
        return "a CRD is stored in a version that the API server does not accept. Apply its earlier manifest."
    return f"{_RISKS[resource]} To revert it anyway, name it." if resource in _RISKS and not is_named else ""


def _find_obstacle_to_deletion(resource: str, rules: Rules) -> str:
    if _holds_data(resource):
        return "it is new, but its deletion can destroy data."
    if resource == "endpoints":
        return "Kubernetes maintains it."
    return "" if rules.deletes_created else "it is new. To delete it, pass --delete-created."


def _holds_data(resource: str) -> bool:
    """The operator's own objects stand for backups and volumes."""
    return resource in (NAMESPACES, CRDS, CLAIMS, VOLUMES) or resource.endswith(f".{GROUP}")


def find_dependent(owner: Value, comparisons: Sequence[Comparison]) -> str:
    """Return an obstacle if the garbage collector would delete an older object or a volume with a new one, or "".

    Args:
        comparisons: Those of all objects. Each dependent of a new object has been created or changed since the point.
    """
    doomed, remaining = {owner.metadata["uid"]}, [item for item in comparisons if item.after]
    while dependents := [item for item in remaining if not doomed.isdisjoint(item.owner_uids)]:
        for item in dependents:
            if item.before or _holds_data(location_of(item.value).resource):
                return f"it is new, but its deletion would also delete {item.value.name}."
        remaining = [item for item in remaining if doomed.isdisjoint(item.owner_uids)]
        doomed |= {item.value.metadata.get("uid") for item in dependents}
    for item in remaining if is_custom(location_of(owner).resource) else ():
        if item.before and not item.value.is_readable and owner.namespace in ("", item.value.namespace):
            return f"it is new, but it may own {item.value.name}, which cannot be read."
    return ""


def check_selection(comparisons: Sequence[Comparison], rules: Rules) -> None:
    """Raise `CommandError` if a revert would do more than the user meant, or only part of it."""
    namespaces = sorted({item.value.namespace for item in comparisons} - {""})
    if namespaces and not rules.has_scope:
        raise CommandError(
            f"The changed objects are in {list_names(namespaces)}. Pass --kube-namespace, or -A for all."
        )
    for reference in rules.excluded if comparisons else ():
        if not any(is_referenced([reference], item.value) for item in comparisons):
            raise CommandError(f"--exclude {reference} matches no changed object. Copy a name from kubectl etcd diff.")
    unreadable = [item for item in comparisons if item.before and item.after and item.problem]
    if needed := [item for item in unreadable if find_obstacle(item, rules) == item.problem]:
        names = list_names([item.value.name for item in needed], limit=3)
        raise CommandError(
            f"Nothing was changed, because these changed objects cannot be read: {names}. {needed[0].problem} "
            "To revert only the others, pass --exclude with the type."
        )


def path_of(value: Value) -> str:
    """Return the object's path on the API server, in the version of this value."""
    location, version = location_of(value), str(mapping(value.content)["apiVersion"])
    namespace = ("namespaces", location.namespace) if location.namespace else ()
    root = ("apis", *version.split("/", 1)) if "/" in version else ("api", version)
    parts = (*root, *namespace, location.resource.partition(".")[0], name_of(value.write.key))
    return "".join(f"/{quote(part, safe='')}" for part in parts)


def as_served(value: Value, served: Manifest) -> Value:
    """Return the value with the content that the API server has sent."""
    return replace(value, content=served, problem="")


def build_replacement(earlier: Value, live: Value) -> Manifest:
    """Return the earlier object, with the live one's identity, owners, finalizers and status."""
    assert earlier.content is not None
    assert live.content is not None
    body = deepcopy(without(earlier.content, "status"))
    if "status" in live.content:
        body["status"] = live.content["status"]
    annotations = mapping(live.metadata.get("annotations"))
    counters = {name: annotations[name] for name in CONTROLLER_ANNOTATIONS if name in annotations}
    body["metadata"] = without(live.metadata, "managedFields") | {
        "labels": earlier.metadata.get("labels"),
        "annotations": without(mapping(earlier.metadata.get("annotations")), *CONTROLLER_ANNOTATIONS) | counters,
    }
    spec, live_spec = mapping(body.get("spec")), mapping(live.content.get("spec"))
    if location_of(live).resource in _WORKLOADS and "template" in spec:
        is_only_restarted = _without_restart(spec["template"]) == _without_restart(live_spec["template"])
        spec["template"] = live_spec["template"] if is_only_restarted else spec["template"]
    if _is_autoscaled(live) and "replicas" in live_spec:
        spec["replicas"] = live_spec["replicas"]
    return body


def _without_restart(template: Manifest) -> Manifest:
    metadata = without(mapping(template.get("metadata")), "creationTimestamp")
    annotations = without(mapping(metadata.get("annotations")), _RESTARTED_AT)
    return template | {"metadata": metadata | {"annotations": annotations}}


def _is_autoscaled(live: Value) -> bool:
    """Whether a HorizontalPodAutoscaler has set the present number of replicas."""
    entries = live.metadata.get("managedFields", ())
    return any((entry.get("manager"), entry.get("subresource")) == (_CONTROLLER_MANAGER, "scale") for entry in entries)


def build_deletion(live: Value, *, is_dry_run: bool) -> Manifest:
    """Return the DeleteOptions. With a body, the API server ignores the parameters in the URL."""
    return {
        "apiVersion": "v1",
        "kind": "DeleteOptions",
        "preconditions": {name: live.metadata[name] for name in ("uid", "resourceVersion")},
        "propagationPolicy": "Background",
        "dryRun": ["All"] if is_dry_run else [],
    }


def write_order(comparison: Comparison) -> tuple[bool, bool]:
    """Deletions are last, because a workload can use a new object until it is reverted."""
    return comparison.before is None, location_of(comparison.value).resource in _WORKLOADS


def describe_error(value: Value, error: Exception) -> str:
    """A webhook chooses the text of its denial."""
    return f"{value.name}: {printable(str(error).encode(), limit=1000)}"
