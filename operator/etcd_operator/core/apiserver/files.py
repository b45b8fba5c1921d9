"""Resolves a path in a container to the Secret or ConfigMap key that is mounted there.

The operator uses this to read an API server's current etcd with that API server's certificate.
"""

import posixpath
from dataclasses import dataclass
from typing import Literal

from etcd_operator.core.kube.names import Manifest


@dataclass(frozen=True, kw_only=True, slots=True)
class FileSource:
    """One key of a Secret or a ConfigMap."""

    kind: Literal["Secret", "ConfigMap"]
    name: str
    key: str


def file_source(pod: Manifest, container: Manifest, path: str) -> FileSource | None:
    """Return the file's source, or None if it is not a Secret or ConfigMap. `pod` is a pod spec."""
    mounts = [item for item in container.get("volumeMounts", ()) if relative_path(item["mountPath"], path) is not None]
    if not mounts:
        return None
    mount = max(mounts, key=lambda item: len(item["mountPath"]))  # The innermost mount hides the others.
    relative = relative_path(mount["mountPath"], path) or ""
    relative = posixpath.normpath(posixpath.join(mount.get("subPath", ""), relative))
    volume: Manifest = next((item for item in pod.get("volumes", ()) if item["name"] == mount["name"]), {})
    for source in (volume, *volume.get("projected", {}).get("sources", ())):
        result = _find_in_source(source, relative)
        if result:
            return result
    return None


def relative_path(folder: str, path: str) -> str | None:
    """Return the path relative to the folder, "" for the folder itself, or None for a path outside it."""
    relative = posixpath.relpath(posixpath.normpath(path), posixpath.normpath(folder))
    if relative == ".." or relative.startswith("../"):
        return None
    return "" if relative == "." else relative


def _find_in_source(source: Manifest, path: str) -> FileSource | None:
    secret, config_map = source.get("secret"), source.get("configMap")
    reference = secret or config_map
    if reference is None:
        return None
    items = {item["path"]: item["key"] for item in reference.get("items", ())}
    key = items.get(path) if items else path
    name = reference.get("secretName") or reference.get("name")
    if not key or not name:
        return None
    return FileSource(kind="Secret" if secret else "ConfigMap", name=name, key=key)
