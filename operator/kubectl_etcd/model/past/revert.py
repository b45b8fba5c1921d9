"""Decides which objects `kubectl etcd revert` replaces or deletes, and builds the requests."""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import quote

from etcd_operator.core.history.keys import is_match
from etcd_operator.core.keyrestore.resources import Returns, decision_for, is_custom
from etcd_operator.core.keyspace.layout import CLAIMS, CRDS, NAMESPACES, VOLUMES, Location, name_of, printable
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import list_names
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.past.differences import Comparison
from kubectl_etcd.model.past.values import CONTROLLER_ANNOTATIONS, Value, mapping, without

_NEVER_DELETED: Final = (NAMESPACES, CRDS, CLAIMS, VOLUMES)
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
    """

    named: Sequence[str] = ()
    excluded: Sequence[str] = ()
    field_manager: str = ""
    deletes_created: bool = False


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
    if comparison.before is None:
        return _find_obstacle_to_deletion(comparison, rules)
    if resource == CRDS:
        return "a CRD is stored in a version that the API server does not accept. Apply its earlier manifest."
    if is_named:
        return ""
    if others := [name for name in comparison.managers if rules.field_manager not in ("", name)]:
        return f"{list_names(others)} changed it too. To revert all of its changes, name it."
    return f"{_RISKS[resource]} To revert it anyway, name it." if resource in _RISKS else ""


def _find_obstacle_to_deletion(comparison: Comparison, rules: Rules) -> str:
    resource = location_of(comparison.value).resource
    if resource in _NEVER_DELETED:
        return "it is new, but its deletion can destroy data."
    if resource == "endpoints" or comparison.managers == [_CONTROLLER_MANAGER]:
        return "Kubernetes maintains it."
    return "" if rules.deletes_created else "it is new. To delete it, pass --delete-created."


def find_owned_claim(value: Value, claims: Iterable[Manifest]) -> str:
    """Return an obstacle if the garbage collector may delete one of the PVCs after this object, or else ""."""
    metadata = value.metadata
    for claim in (item["metadata"] for item in claims):
        owners = [owner["uid"] for owner in claim.get("ownerReferences", ())]
        # An operator often creates a StatefulSet, which in turn owns the PVCs.
        is_later = claim["creationTimestamp"] >= metadata["creationTimestamp"]
        if metadata["uid"] in owners or (owners and is_later and is_custom(location_of(value).resource)):
            return f"it is new, but its deletion may delete PersistentVolumeClaim {claim['name']}."
    return ""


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
    body["metadata"] = without(live.metadata, "managedFields") | {
        "labels": earlier.metadata.get("labels"),
        "annotations": _keep_live(earlier.metadata, live.metadata, CONTROLLER_ANNOTATIONS),
    }
    spec, live_spec = mapping(body.get("spec")), mapping(live.content.get("spec"))
    if location_of(live).resource in _WORKLOADS and "template" in spec:
        template = spec["template"].setdefault("metadata", {})
        template["annotations"] = _keep_live(template, live_spec["template"].get("metadata", {}), [_RESTARTED_AT])
    if _is_autoscaled(live) and "replicas" in live_spec:
        spec["replicas"] = live_spec["replicas"]
    return body


def _keep_live(earlier: Manifest, live: Manifest, names: Sequence[str]) -> Manifest:
    """Return the annotations of the earlier metadata, except that these are as in the live metadata."""
    kept = {name: text for name, text in mapping(live.get("annotations")).items() if name in names}
    return without(mapping(earlier.get("annotations")), *names) | kept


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
