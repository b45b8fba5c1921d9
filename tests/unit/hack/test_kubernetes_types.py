from typing import Any

from devtools.kubernetes_types.table import VERSIONS, Table, merge_tables
from localcluster import versions


def field(number: int, when_empty: str = "omit") -> dict[str, Any]:
    return {"number": number, "when_empty": when_empty}


def table(*fields: dict[str, Any]) -> Table:
    return {"kinds": {}, "messages": {"Pod": list(fields)}}


def minor(version: str) -> int:
    return int(version.split(".")[1])


def test_table_covers_the_supported_kubernetes_versions() -> None:
    supported = range(minor(versions.OLDEST_KUBERNETES), minor(versions.NEWEST_KUBERNETES) + 1)
    assert set(supported) <= set(map(minor, VERSIONS)), "Update VERSIONS, and run hack/generate-kubernetes-types."


def test_removed_field_is_kept() -> None:
    assert merge_tables([table(field(1), field(2)), table(field(2))]) == table(field(2), field(1))


def test_newest_definition_wins() -> None:
    assert merge_tables([table(field(1, "keep")), table(field(1, "omit"))]) == table(field(1, "omit"))


def test_field_that_one_version_lacks_is_not_printed_as_null() -> None:
    assert merge_tables([table(), table(field(1, "null"))]) == table(field(1, "keep"))
