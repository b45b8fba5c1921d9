"""The OpenAPI schemas of the CRDs."""

from collections.abc import Iterator
from typing import Any

import generate
from devtools.crd import crd

Schema = dict[str, Any]


def nodes(schema: Schema, path: str = "") -> Iterator[tuple[str, Schema]]:
    """Yield the path and schema of every node below the root."""
    children = {f"{path}.{name}": child for name, child in schema.get("properties", {}).items()}
    if "items" in schema:
        children[f"{path}[]"] = schema["items"]
    if "additionalProperties" in schema:
        children[f"{path}.*"] = schema["additionalProperties"]
    for where, child in children.items():
        yield where, child
        yield from nodes(child, where)


SCHEMAS: dict[str, Schema] = {
    kind.info.kind: crd(kind)["spec"]["versions"][0]["schema"]["openAPIV3Schema"] for kind in generate.KINDS
}
