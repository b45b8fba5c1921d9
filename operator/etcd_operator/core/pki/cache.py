"""Caches the results of functions that parse PEM text."""

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import astuple, is_dataclass
from functools import wraps
from typing import TypeVar, TypeVarTuple

Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")

#: Total size limit for one function's cached arguments. The certificates of a thousand clusters have about 5 MiB.
MAX_CACHED_BYTES = 8 * 1024**2
#: Larger arguments are not cached, so that a few of them cannot evict all other entries.
_MAX_ENTRY_BYTES = 128 * 1024
_ENTRY_OVERHEAD_BYTES = 256


def cache_by_size(function: Callable[[*Arguments], Result]) -> Callable[[*Arguments], Result]:
    """Like `functools.lru_cache`, with a limit in bytes. A limit in entries would keep thousands of 1 MiB Secrets.

    The arguments must be bytes, or dataclasses of bytes. Use the function in one thread.
    """
    results: OrderedDict[tuple[*Arguments], Result] = OrderedDict()
    total_bytes = 0

    @wraps(function)
    def cached(*arguments: *Arguments) -> Result:
        nonlocal total_bytes
        if arguments in results:
            results.move_to_end(arguments)
            return results[arguments]
        result = function(*arguments)
        if (size := _size(arguments)) <= _MAX_ENTRY_BYTES:
            results[arguments] = result
            total_bytes += size
            while total_bytes > MAX_CACHED_BYTES:
                total_bytes -= _size(results.popitem(last=False)[0])
        return result

    return cached


def _size(value: object) -> int:
    if isinstance(value, bytes):
        return len(value)
    if is_dataclass(value) and not isinstance(value, type):
        value = astuple(value)
    assert isinstance(value, tuple)
    return _ENTRY_OVERHEAD_BYTES + sum(map(_size, value))
