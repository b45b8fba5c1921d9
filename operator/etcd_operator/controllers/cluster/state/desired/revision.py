"""What of a spec running members hold on to, and where the user's differs from it.

Pure. A change that needs an ordered restart or a change of membership must not reach the objects by itself: a
pod that merely crashes would take it, half applied. So the spec that the members run, the settled one, is kept
on the objects, and what the user wrote beyond it is pending, by name.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.overlay import overlay_problems
from etcd_operator.controllers.cluster.state.desired.upgrade import as_before_snapshots
from etcd_operator.core.etcd.options import check_extra

#: The parts of the spec that a running member holds on to; all others apply at once.
SETTLED_FIELDS = ("members", "version", "image", "storage", "resources", "options", "tls", "podTemplate")
#: Within those, what applies at once all the same.
LIVE_PATHS = (
    ("storage", "deletionPolicy"),
    ("tls", "client", "extraSANs"),
    ("tls", "client", "rotationGrace"),
    ("tls", "client", "secretRef"),
    ("tls", "peer", "secretRef"),
    ("tls", "certificateDuration"),
    ("tls", "renewBefore"),
    ("tls", "authorityDuration"),
    ("tls", "authorityRenewBefore"),
)


def settled_json(spec: EtcdClusterSpec) -> str:
    """The settled part of a spec, in one canonical line."""
    return json.dumps(_settled(spec), sort_keys=True, separators=(",", ":"))


def revision_of(settled: str, restart: str) -> str:
    """A short name for what of a settled spec a running member holds on to, and for the restart that was asked for.

    Neither the number of members nor the size of the volumes is part of it: those change without a restart. The size
    of what is kept in memory is a part of the pods.
    """
    held = json.loads(settled)
    held.pop("members", None)
    storage = held.get("storage", {})
    if storage.get("medium") != "Memory":
        storage.pop("size", None)
    text = json.dumps([held, restart], sort_keys=True, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def problems(spec: EtcdClusterSpec) -> list[str]:
    """What is wrong with the spec beyond what the API server can see, one sentence each."""
    overlay = spec.pod_template.model_dump(by_alias=True, exclude_none=True, mode="json")
    return [*check_extra(spec.version, spec.options.extra), *overlay_problems(overlay)]


def pending(wanted: EtcdClusterSpec, running: EtcdClusterSpec) -> tuple[str, ...]:
    """The fields in which the user's spec differs from what runs: `spec.version`, `spec.options.extra`.

    Of a founded cluster never `spec.members`: who the members are is etcd's to say, and membership follows the spec.
    """
    return tuple(
        f"spec.{path}" for path in _differences(_settled(wanted), _settled(as_before_snapshots(running, wanted)))
    )


def target_spec(wanted: EtcdClusterSpec, running: EtcdClusterSpec) -> EtcdClusterSpec:
    """The user's spec, but for what a restart does not bring about: the size of new volumes."""
    if wanted.storage.medium == "Memory":
        return wanted
    storage = wanted.storage.model_copy(update={"size": running.storage.size})
    return wanted.model_copy(update={"storage": storage})


def _settled(spec: EtcdClusterSpec) -> dict[str, Any]:
    full = spec.model_dump(by_alias=True, exclude_none=True, mode="json")
    kept = {name: full[name] for name in SETTLED_FIELDS if name in full}
    for *parents, last in LIVE_PATHS:
        place: Any = kept
        for parent in parents:
            place = place.get(parent, {})
        place.pop(last, None)
    for side in ("peer", "client"):  # whose authority it is changes by a rotation
        if kept.get("tls", {}).get(side, {}).get("mode") == "Provided":
            kept["tls"][side]["mode"] = "Managed"
    return kept


def _differences(one: Any, other: Any, path: str = "") -> list[str]:
    if isinstance(one, Mapping) and isinstance(other, Mapping):
        return [
            difference
            for name in sorted({*one, *other})
            for difference in _differences(one.get(name), other.get(name), f"{path}.{name}" if path else name)
        ]
    return [] if one == other else [path]
