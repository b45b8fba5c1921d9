"""Size limits for the fields that a plain schema cannot bound: free-form fields, and the status."""

import json
from dataclasses import dataclass
from typing import Annotated, Any

from pydantic import GetCoreSchemaHandler, GetJsonSchemaHandler, WrapSerializer
from pydantic_core import CoreSchema

#: A marker. The content of an oversized free-form field is replaced with an object that has only this key, and
#: validation then reports the field. If the key still reached a generated object, the API server would reject it.
#: The placeholder for a whole object that is too large to parse has this key too.
TOO_LARGE = "externaletcd.io/too-large"


@dataclass(frozen=True, kw_only=True, slots=True)
class FreeFormLimit:
    """The size limit of a field that preserves unknown fields, which the API server cannot enforce.

    Attributes:
        max_bytes: Size as compact JSON.
        max_values: Number of list items and object fields at all levels.
    """

    max_bytes: int
    max_values: int
    max_depth: int = 24

    def is_exceeded(self, value: dict[str, Any]) -> bool:
        """Return whether the value is too large, or was too large to read. It visits at most `max_values` values."""
        remaining = self.max_values
        level: list[Any] = [value]
        for _ in range(self.max_depth):
            remaining -= sum(map(len, level))
            if remaining < 0:
                return True
            children = (child for item in level for child in (item.values() if isinstance(item, dict) else item))
            level = [child for child in children if isinstance(child, dict | list)]
        return bool(level) or TOO_LARGE in value or len(json.dumps(value, separators=(",", ":"))) > self.max_bytes

    def apply(self, value: Any) -> Any:
        """Replace an oversized value with the marker, so that the rest of its resource remains usable."""
        return {TOO_LARGE: True} if isinstance(value, dict) and self.is_exceeded(value) else value

    def describe(self, path: str) -> str:
        """Return the message for an oversized field."""
        return (
            f"The field {path} is too large. Reduce it to at most {self.max_bytes // 1024} KiB as JSON, "
            f"{self.max_values} values and {self.max_depth} levels of nesting."
        )


#: The operator records the applied spec of an EtcdCluster in an annotation. During a rollout, that record has four
#: copies of spec.podTemplate and spec.options.extra, and must still fit in the 256 KiB allowed for annotations.
POD_TEMPLATE_LIMIT = FreeFormLimit(max_bytes=32 * 1024, max_values=2000)
EXTRA_OPTIONS_LIMIT = FreeFormLimit(max_bytes=16 * 1024, max_values=500)


def string_map_schema(*, max_value_length: int) -> dict[str, Any]:
    """Return the JSON schema of labels or annotations that the user adds to an object."""
    values = {"type": "string", "maxLength": max_value_length}
    return {"type": "object", "maxProperties": 64, "additionalProperties": values}


@dataclass(frozen=True, slots=True)
class Truncated:
    """Limits the length of a status string or list in the CRD, and truncates a longer value when it is serialized.

    A status includes text from members, pods and other clusters. Overlong text must not make the API server reject the
    whole status.
    """

    length: int

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        serializer = WrapSerializer(lambda value, serialize: serialize(value[: self.length]))
        return serializer.__get_pydantic_core_schema__(source, handler)

    def __get_pydantic_json_schema__(self, schema: CoreSchema, handler: GetJsonSchemaHandler) -> dict[str, Any]:
        json_schema = handler(schema)
        return {**json_schema, "maxItems" if json_schema["type"] == "array" else "maxLength": self.length}


#: A name, an ID, a version or a single address in a status.
ShortText = Annotated[str, Truncated(512)]
#: A message, a URL or a list of addresses in a status.
LongText = Annotated[str, Truncated(4096)]
