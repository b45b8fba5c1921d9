"""Handles API servers that store their Events in a second etcd (--etcd-servers-overrides).

Events expire after an hour and no controller depends on them, so they can move without their data. That is not true of
other resources, so the operator refuses an API server that overrides any.

To the EtcdCluster for Events, a binding must look like an ordinary one, so that the cluster gets the same protections.
`clusters_of_binding` names a binding's clusters, and `as_binding_of` returns that ordinary binding.
"""

from collections.abc import Mapping, Sequence

from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.kube.names import Manifest, cluster_of_binding
from etcd_operator.core.problem import MAX_CAUSE_CHARACTERS, Problem, list_names

OVERRIDES_FLAG = "etcd-servers-overrides"
#: The name of Events in the flag. It also covers the group events.k8s.io, which shares their storage.
EVENTS = "/events"
#: Stands for the resources of an entry that refers to an environment variable.
_VARIABLE = "a $(VARIABLE)"

#: The servers of each resource, by its name in the flag.
Overrides = Mapping[str, tuple[str, ...]]


def format_events_override(servers: Sequence[str]) -> str:
    """Return the value of the flag, such as "/events#https://a:2379;https://b:2379"."""
    return f"{EVENTS}#{';'.join(servers)}"


def parse_overrides(value: str | None) -> Overrides:
    """Parse the flag. A malformed entry is kept, so that it is never mistaken for no override.

    A variable can expand to further entries, so it counts as a resource. The last entry for a resource wins
    (SetEtcdLocation in k8s.io/apiserver, pkg/server/storage/storage_factory.go).
    """
    overrides = {}
    for entry in arguments.split_servers(value or ""):
        resource, _, servers = entry.partition("#")
        overrides[_VARIABLE if "$(" in entry else resource] = tuple(servers.split(";"))
    return overrides


def container_overrides(container: Manifest) -> Overrides:
    """Parse the flag of a container. Raises `UnreadableArgumentsError`."""
    return parse_overrides(arguments.flags(container).get(OVERRIDES_FLAG))


def unsupported_resources(overrides: Overrides) -> list[str]:
    return sorted(overrides.keys() - {EVENTS})


def check_only_events(location: str, overrides: Overrides) -> Problem | None:
    """Refuse overrides other than Events. `location` says where the flag is."""
    resources = unsupported_resources(overrides)
    if not resources:
        return None
    cause = (
        f"lists {list_names(resources)[:MAX_CAUSE_CHARACTERS]}, and the operator supports only {EVENTS}. Removing an"
        " entry hides the objects in its etcd. To keep them, follow the troubleshooting guide for OverridesSet."
    )
    if _VARIABLE in resources:
        cause = "refers to a variable, which can hide other resources than Events. Write its value instead."
    message = f"The API server is not changed. The flag --{OVERRIDES_FLAG} of {location} {cause}"
    return Problem(reason=Reason.OVERRIDES_SET, message=message)


def requested_events_cluster(binding: Manifest) -> str | None:
    """Return the name of the EtcdCluster in `spec.overrides` of a raw ApiServerBinding."""
    entries = (binding.get("spec") or {}).get("overrides")
    return entries[0]["clusterRef"]["name"] if entries else None


def override_statuses(binding: Manifest) -> dict[str, Manifest]:
    """Return the entries of `status.overrides` of a raw ApiServerBinding, by the name of their EtcdCluster."""
    return {entry["name"]: entry for entry in (binding.get("status") or {}).get("overrides") or ()}


def published_events_cluster(binding: Manifest) -> str | None:
    """Return the name of the EtcdCluster in which `status.arguments` of a raw ApiServerBinding stores Events."""
    published = (binding.get("status") or {}).get("arguments") or ()
    for name, entry in override_statuses(binding).items():
        if f"--{OVERRIDES_FLAG}={format_events_override(entry.get('servers') or ())}" in published:
            return name
    return None


def clusters_of_binding(binding: Manifest) -> list[tuple[str, str]]:
    """Return the namespace and name of each EtcdCluster that a raw ApiServerBinding requests or still uses.

    The main cluster, which `spec.clusterRef` names, is first.
    """
    namespace, main = cluster_of_binding(binding)
    others = {requested_events_cluster(binding) or main, *override_statuses(binding)} - {main}
    return [(namespace, name) for name in (main, *sorted(others))]


def as_binding_of(binding: Manifest, cluster: str) -> Manifest:
    """Return a raw ApiServerBinding as the EtcdCluster with this name sees it. The result must never be written.

    For the cluster of an override, the reference, the published arguments and the recorded etcd cluster ID are those of
    the override. The result has arguments only if the binding has reserved its prefix in that cluster.
    """
    if cluster == cluster_of_binding(binding)[1]:
        return binding
    spec, status = binding["spec"], binding.get("status") or {}
    override = override_statuses(binding).get(cluster, {})
    published = []
    if status.get("arguments") and override.get("servers"):
        published = [f"--etcd-servers={','.join(override['servers'])}"]
    return {
        **binding,
        "spec": {**spec, "clusterRef": {**spec["clusterRef"], "name": cluster}, "overrides": []},
        "status": {**status, "arguments": published, "clusterID": override.get("clusterID"), "overrides": []},
    }
