"""Resolves the types in a selection as kubectl does: built-in resources first, then the names in the CRDs."""

import json
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from etcd_operator.core.keyrestore.resources import DECISIONS, is_custom, is_resource
from etcd_operator.core.keyspace.selection import RefusedError
from etcd_operator.core.problem import list_names

#: As a type, it selects the objects of all types.
ANY_TYPE: Final = "*"
_VERSION: Final = re.compile(r"^v\d+((alpha|beta)\d+)?\.")


class TypeResolver:
    """Knows which resources the requested types can mean.

    Attributes:
        needs_crds: A requested type is not built in.
    """

    def __init__(self, types: Iterable[str]) -> None:
        #: By each type that is not built in, the custom resources that have this name.
        self._found: dict[str, set[str]] = {name: set() for name in types if not is_built_in_type(name)}
        self.needs_crds = bool(self._found)

    def learn(self, resource: str, crd: bytes) -> None:
        """Take note of a stored CRD. If it is encrypted, only the plural in its name is known."""
        names = _read_names(crd)
        for requested, found in self._found.items():
            name, _, group = requested.partition(".")
            is_in_group = _VERSION.sub("", group) in ("", resource.partition(".")[2])
            if (name in names and is_in_group) or (not names and is_resource(resource, requested)):
                found.add(resource)

    def matches(self, resource: str, requested: str) -> bool:
        """An aggregated API has no CRD, so its names are guessed from the plural."""
        if found := self._found.get(requested):
            return resource in found
        return requested == ANY_TYPE or is_resource(resource, requested)

    def may_match(self, resource: str, requested: str) -> bool:
        """Like `matches`, while later CRDs are still unknown."""
        if requested in self._found and is_custom(resource):
            return _VERSION.sub("", requested.partition(".")[2]) in ("", resource.partition(".")[2])
        return self.matches(resource, requested)

    def resolve(self, reference: str) -> str:
        """Return TYPE or TYPE/NAME with the full name of a custom resource. Raises `RefusedError` if several fit."""
        requested, slash, name = reference.partition("/")
        found = sorted(self._found.get(requested) or [requested])
        if len(found) > 1:
            raise RefusedError(f"Several API groups have the type {requested}. Specify one of {list_names(found)}.")
        return f"{found[0]}{slash}{name}"


def is_built_in_type(requested: str) -> bool:
    return requested == ANY_TYPE or any(is_resource(resource, requested) for resource in DECISIONS)


def _read_names(crd: bytes) -> set[str]:
    with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        names = json.loads(crd)["spec"]["names"]
        return {names["plural"], names.get("singular", ""), names["kind"].lower(), *names.get("shortNames", ())}
    return set()
