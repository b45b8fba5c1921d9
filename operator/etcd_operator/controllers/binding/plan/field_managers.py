"""Finds the other writers of a workload's arguments. Source: Kubernetes, Server-Side Apply, "Field management".

`command` and `args` are atomic lists, so a tool that applies one of them replaces the etcd flags too.
"""

from etcd_operator.controllers.binding.plan.messages import target_name
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.kube.names import MANAGER, Manifest

_ARGUMENT_FIELDS = frozenset({"f:args", "f:command"})


def manager_of_arguments(observed: Observation) -> str:
    """Return the last field manager other than the operator to write the arguments, or a placeholder if unknown."""
    owners = [entry for entry in _other_entries(observed) if _ARGUMENT_FIELDS & _container_fields(observed, entry)]
    return _newest_manager(owners) or "an unknown client"


def describe_takeover(observed: Observation, patch: Manifest) -> str:
    """Return a warning if the patch changes arguments that another field manager owns, otherwise ""."""
    assert observed.container is not None
    containers = patch.get("spec", {}).get("template", {}).get("spec", {}).get("containers", ())
    patched = next((item for item in containers if item["name"] == observed.container_name), observed.container)
    changed = {f"f:{name}" for name in ("command", "args") if patched.get(name) != observed.container.get(name)}
    owners = [entry for entry in _other_entries(observed) if changed & _container_fields(observed, entry)]
    return _describe_risk(observed, _newest_manager(owners))


def describe_disagreement(observed: Observation) -> str:
    """Return a warning while a server-side applier of the container has lost its arguments to the operator, else "".

    An applier that sets the same arguments shares their ownership.
    """
    own_entries = (entry for entry in _entries(observed) if entry.get("manager") == MANAGER)
    taken = _ARGUMENT_FIELDS & {name for entry in own_entries for name in _container_fields(observed, entry)}
    appliers = [
        entry
        for entry in _other_entries(observed)
        if entry.get("operation") == "Apply" and _has_lost(_container_fields(observed, entry), taken)
    ]
    return _describe_risk(observed, _newest_manager(appliers))


def _has_lost(fields: frozenset[str], taken: frozenset[str]) -> bool:
    """Whether the owner of these fields defines the container, unlike an image updater, but lacks a taken field."""
    return bool(fields - {".", "f:name", "f:image", "f:resources"}) and bool(taken - fields)


def _describe_risk(observed: Observation, manager: str) -> str:
    if not manager:
        return ""
    return (
        f"Field manager {manager} also sets the arguments of {target_name(observed.binding)}, and its next apply can"
        " undo the etcd flags. Copy status.arguments into the manifest that it applies."
    )


def _entries(observed: Observation) -> list[Manifest]:
    return (observed.workload.metadata.get("managedFields") if observed.workload else None) or []


def _other_entries(observed: Observation) -> list[Manifest]:
    return [entry for entry in _entries(observed) if entry.get("manager") != MANAGER]


def _newest_manager(entries: list[Manifest]) -> str:
    newest = max(entries, key=lambda entry: str(entry.get("time", "")), default=None)
    return str(newest["manager"]) if newest else ""


def _container_fields(observed: Observation, entry: Manifest) -> frozenset[str]:
    """Return the fields of the API server's container that a managedFields entry owns."""
    fields = entry.get("fieldsV1") or {}
    for step in ("f:spec", "f:template", "f:spec", "f:containers", f'k:{{"name":"{observed.container_name}"}}'):
        fields = fields.get(step) or {}
    return frozenset(fields)
