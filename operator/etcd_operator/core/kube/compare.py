"""Decides whether a live object already matches its desired manifest.

An unnecessary apply would be a write in steady state, and a missed one would leave drift uncorrected. The desired
object must be a subset of the live one, which also has defaults, status and the fields of other managers.
"""

import hashlib
import json
from collections.abc import Iterator
from typing import Any

from etcd_operator.api.units import parse_quantity
from etcd_operator.core.kube.names import DIGEST, Manifest

#: Merge keys by list name. These lists can also contain items of other field managers.
KEYED_LISTS = {
    "containers": ("name",),
    "initContainers": ("name",),
    "volumes": ("name",),
    "env": ("name",),
    "volumeMounts": ("mountPath",),
    "ports": ("containerPort", "port", "protocol"),
    "ownerReferences": ("uid",),
    "imagePullSecrets": ("name",),
    "topologySpreadConstraints": ("topologyKey", "whenUnsatisfiable"),
}
#: The API server's defaults for omitted merge key fields.
KEY_DEFAULTS = {"protocol": "TCP"}
#: Under these keys the API server rewrites quantities to its canonical form ("1024Mi" becomes "1Gi").
QUANTITY_PARENTS = {"requests", "limits", "storage", "sizeLimit", "divisor"}
#: An additional key in these fields changes which pods an object selects. An apply replaces them as a whole.
SELECTOR_FIELDS = {"selector", "podSelector", "namespaceSelector"}
#: Write-only: the API server moves `stringData` into `data`.
WRITE_ONLY_FIELDS = {"stringData"}


def digest(manifest: Manifest) -> str:
    """Return a short hash of a desired object. Unlike the subset check, it detects removed fields."""
    text = json.dumps(manifest, sort_keys=True, separators=(",", ":"), default=str)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def with_hash(manifest: Manifest) -> Manifest:
    """Return a copy of the object with its hash in an annotation."""
    metadata = manifest["metadata"]
    annotations = {**metadata.get("annotations", {}), DIGEST: digest(manifest)}
    return {**manifest, "metadata": {**metadata, "annotations": annotations}}


def is_satisfied(desired: Manifest, live: Manifest | None) -> bool:
    """True when applying `desired` would change nothing."""
    return live is not None and _contains(live, desired, key="")


def differences(desired: Manifest, live: Manifest) -> tuple[str, ...]:
    """Return the paths of the fields that applying `desired` would change. Values are omitted, as they may be secret.

    The hash annotation is excluded. If only the hash differs, the live object has a field that is no longer desired.
    """
    return tuple(path for path in _differing_paths(live, desired, "", "") if path != f"metadata.annotations.{DIGEST}")


def _differing_paths(live: Any, desired: Any, key: str, path: str) -> Iterator[str]:
    if _contains(live, desired, key=key):
        return
    if not isinstance(desired, dict) or not isinstance(live, dict) or key in SELECTOR_FIELDS:
        yield path
        return
    quantity_key = key if key in QUANTITY_PARENTS else ""
    for name, value in desired.items():
        if name not in WRITE_ONLY_FIELDS:
            yield from _differing_paths(live.get(name), value, quantity_key or name, f"{path}.{name}".lstrip("."))


def _contains(live: Any, desired: Any, *, key: str) -> bool:
    if live == desired:  # Most subtrees are equal, and this comparison is much faster than the recursion.
        return True
    if isinstance(desired, dict):
        if not isinstance(live, dict):
            return live is None and not any(desired.values())
        if key in SELECTOR_FIELDS and not _contains(desired, live, key=""):
            return False
        quantity_key = key if key in QUANTITY_PARENTS else ""
        return all(
            _contains(live.get(name), value, key=quantity_key or name)
            for name, value in desired.items()
            if name not in WRITE_ONLY_FIELDS
        )
    if isinstance(desired, list):
        return _contains_list(live, desired, key=key)
    if live is None:  # The API server omits zero values.
        return not desired
    return key in QUANTITY_PARENTS and _same_quantity(live, desired)


def _contains_list(live: Any, desired: list[Any], *, key: str) -> bool:
    if live is None:
        return not desired
    if not isinstance(live, list):
        return False
    if key in KEYED_LISTS and all(isinstance(item, dict) for item in [*live, *desired]):
        by_key = {_key_of(item, key): item for item in live}
        return all(_contains(by_key.get(_key_of(item, key)), item, key=key) for item in desired)
    return len(live) == len(desired) and all(_contains(a, b, key=key) for a, b in zip(live, desired, strict=True))


def _key_of(item: dict[str, Any], key: str) -> tuple[Any, ...]:
    return tuple(item.get(name, KEY_DEFAULTS.get(name)) for name in KEYED_LISTS[key])


def _same_quantity(one: Any, other: Any) -> bool:
    amount = parse_quantity(one)
    return amount is not None and amount == parse_quantity(other)
