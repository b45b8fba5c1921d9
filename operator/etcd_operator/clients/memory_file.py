"""In-memory files for libraries, such as `ssl`, that load private keys only from a path."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

_SHARED_MEMORY = "/dev/shm"


@contextmanager
def memory_file(content: bytes) -> Iterator[str]:
    """Yield a path from which this process can read `content` until the context exits.

    Some builds of Python, such as conda-forge's, lack `memfd_create`. They use a private file in /dev/shm, which is
    also in memory. macOS has neither, so tests that run there use the temporary directory.
    """
    if hasattr(os, "memfd_create"):
        handle = os.memfd_create("keys")
        try:
            os.write(handle, content)
            yield f"/proc/self/fd/{handle}"
        finally:
            os.close(handle)
    else:
        with tempfile.NamedTemporaryFile(dir=_SHARED_MEMORY if os.access(_SHARED_MEMORY, os.W_OK) else None) as file:
            file.write(content)
            file.flush()
            yield file.name
