"""Merges a user's partial manifest into a generated one.

The merge is a subset of a strategic merge patch: maps are merged, lists with a merge key are merged by that key, other
lists are replaced, and `null` removes a field.
"""

from collections import Counter
from typing import Any

from etcd_operator.core.kube.names import Manifest

MERGE_KEYS = {
    "containers": "name",
    "initContainers": "name",
    "ephemeralContainers": "name",
    "volumes": "name",
    "env": "name",
    "volumeMounts": "mountPath",
    "ports": "name",
    "imagePullSecrets": "name",
    "hostAliases": "ip",
}


def merge(base: Any, patch: Any, *, key: str = "", keep_nulls: bool = False) -> Any:
    """Merge `patch` into `base` without modifying either.

    Args:
        key: The name of the field that holds `base` and `patch`. It selects the merge key of a list.
        keep_nulls: Keep the nulls of `patch`, because the result is itself a patch.
    """
    if isinstance(base, dict) and isinstance(patch, dict):
        merged = {name: value for name, value in base.items() if name not in patch}
        for name, value in patch.items():
            if value is not None or keep_nulls:
                merged[name] = merge(base.get(name), value, key=name, keep_nulls=keep_nulls)
        return merged
    if key in MERGE_KEYS and is_keyed(base, MERGE_KEYS[key]) and is_keyed(patch, MERGE_KEYS[key]):
        return _merge_list(base, patch, MERGE_KEYS[key], keep_nulls=keep_nulls)
    return patch


def _merge_list(base: list[Manifest], patch: list[Manifest], key: str, *, keep_nulls: bool) -> list[Manifest]:
    patches = {item[key]: item for item in patch}
    base_keys = {item[key] for item in base}
    merged = [merge(item, patches.get(item[key], {}), keep_nulls=keep_nulls) for item in base]
    return merged + [item for item in patch if item[key] not in base_keys]


def is_keyed(items: Any, key: str) -> bool:
    """Whether `items` is a list of objects that all have a string in the field `key`."""
    return isinstance(items, list) and all(isinstance(item, dict) and isinstance(item.get(key), str) for item in items)


def keyed_items(items: Any, key: str) -> list[Manifest]:
    """Return the objects in an unvalidated list that have a string in the field `key`."""
    return [item for item in items if is_keyed([item], key)] if isinstance(items, list) else []


def merge_key_problems(path: str, lists: Manifest) -> list[str]:
    """Return one message for each list in which a merge key is missing or repeated.

    With a missing key, the list would replace the operator's entries. With a repeated key, an entry could be lost.
    """
    problems = [
        f"The field {path}.{name} must be a list of objects, each with a {MERGE_KEYS[name]}."
        for name, items in lists.items()
        if not is_keyed(items, MERGE_KEYS[name])
    ]
    for name, items in lists.items():
        key = MERGE_KEYS[name]
        counts = Counter(item[key] for item in keyed_items(items, key))
        problems += [
            f"The field {path}.{name} has {count} entries with the {key} {value}. Combine them into one."
            for value, count in counts.items()
            if count > 1
        ]
    return problems
