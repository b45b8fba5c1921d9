"""In-memory files for libraries, such as `ssl`, that load private keys only from a path."""

import os
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def memory_file(content: bytes) -> Iterator[str]:
    """Yield a path from which this process can read `content` until the context exits."""
    handle = os.memfd_create("keys", os.MFD_CLOEXEC)
    try:
        os.write(handle, content)
        yield f"/proc/self/fd/{handle}"
    finally:
        os.close(handle)
