"""Parses the arguments that select objects."""

from collections.abc import Iterable, Sequence

from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.kube.names import Manifest


def split_cluster_name(words: Sequence[str], *, uses_kubernetes: bool) -> tuple[str | None, Sequence[str]]:
    """Return the name of the cluster, if the first word is one, and the types and objects."""
    if not words or "/" in words[0] or not uses_kubernetes:
        return None, words
    return words[0], words[1:]


def parse_selection(
    words: Sequence[str], namespaces: Sequence[str], resources: Sequence[str], prefix: str | None
) -> Selection:
    """Return the selection, which is empty without arguments. Raises `ValueError`.

    Args:
        words: As for kubectl, these are TYPE[,TYPE]... and any names, or else TYPE/NAME for each object.
    """
    if not (words or namespaces or resources or prefix):
        return Selection()
    objects = [word for word in words if "/" in word]
    types = [word for word in words if "/" not in word]
    if objects and len(types) > 1:
        raise ValueError(f"Write an object as {types[0]}/{types[1]}, and separate several types with commas.")
    if len(types) > 1:
        objects, types = [f"{resource}/{name}" for resource in types[0].split(",") for name in types[1:]], []
    fields = key_selection(objects, namespaces, [*resources, *types], prefix)
    return Selection(
        prefix=prefix or "",
        objects=tuple(fields.get("objects", ())),
        namespaces=tuple(fields.get("namespaces", ())),
        resources=tuple(fields.get("resources", ())),
    )


def key_selection(
    objects: Iterable[str], namespaces: Iterable[str], resources: Iterable[str], prefix: str | None
) -> Manifest:
    """Return the value of spec.keys. Raises `ValueError` with a message for the user."""
    fields = {
        "prefix": prefix,
        "objects": sorted(set(map(_object_reference, objects))),
        "namespaces": sorted(set(namespaces)),
        "resources": sorted({resource for listed in resources for resource in listed.lower().split(",")}),
    }
    if not any(fields.values()):
        raise ValueError("Name the deleted objects, such as namespace/shop. For other keys, specify --prefix.")
    return {field: value for field, value in fields.items() if value}


def _object_reference(text: str) -> str:
    resource, _, name = text.partition("/")
    if not resource or not name or "/" in name:
        raise ValueError(
            f"{text} is not TYPE/NAME, such as configmap/settings. Its namespace goes in --kube-namespace, "
            "and a key in --prefix."
        )
    return f"{resource.lower()}/{name}"
