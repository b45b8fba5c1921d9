"""Reads the file that --store names."""

import json
from collections.abc import Iterator
from pathlib import Path

from pydantic import ValidationError

from etcd_operator.api.store import Store
from etcd_operator.core.problem import list_names
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import read_documents


def read_store(file: Path) -> Store:
    """Read a YAML file with the value of spec.store, or with manifests that have one. Raises `CommandError`."""
    # YAML reads a value such as 2026-01-01 as a date. The round trip through JSON turns it back into a string.
    documents = json.loads(json.dumps(read_documents(file), default=str, skipkeys=True))
    stores = list({json.dumps(store, sort_keys=True): store for store in _find_stores(documents)}.values())
    if len(stores) > 1:
        raise CommandError(f"{file} has {len(stores)} different stores. Pass a file with one of them.")
    fields = stores[0] if stores else None
    if not isinstance(fields, dict) or len(fields) != 1 or not fields.keys() <= Store.model_fields.keys():
        raise CommandError(
            f"{file} must contain one of the keys s3, gcs, azure and volume, or an EtcdBackupSchedule. "
            f"It has {_describe_content(stores or documents)}."
        )
    try:
        return Store.model_validate(fields, extra="forbid")
    except ValidationError as error:
        problems = (f"{'.'.join(map(str, item['loc']))}: {item['msg']}" for item in error.errors())
        raise CommandError(f"{file} is not a valid store: {'; '.join(problems)}") from None


def _find_stores(documents: list[object]) -> Iterator[object]:
    """A document can be a store, a List, a manifest, or the part of one that starts at `spec` or at `store`."""
    for document in documents:
        if not isinstance(document, dict):
            continue
        if "store" in document:
            yield document["store"]
        elif isinstance(document.get("items"), list):
            yield from _find_stores(document["items"])
        elif "spec" in document:
            yield from _find_stores([document["spec"]] if "store" in (document["spec"] or ()) else [])
        elif document.keys() & Store.model_fields.keys():
            yield document


def _describe_content(documents: list[object]) -> str:
    mappings = [document for document in documents if isinstance(document, dict)]
    if kinds := [repr(document["kind"]) for document in mappings if "kind" in document]:
        return f"the kinds {list_names(kinds)}, without spec.store"
    keys = [repr(key) for document in mappings for key in document]
    return f"the keys {list_names(keys)}" if keys else "no YAML mapping"
