"""JSON merge patch, as the API server applies it."""

from typing import Any


def merged(into: Any, patch: Any) -> Any:
    """Return a copy of `into` with the patch applied (RFC 7386)."""
    if not isinstance(patch, dict):
        return patch
    result = dict(into) if isinstance(into, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merged(result.get(key), value)
    return result
