"""Run py-rattler: `conda_install.py PREFIX RUNTIME_PREFIX DOWNLOADS SPEC...`.

This is a separate process because py-rattler is asynchronous, and tests request packages from synchronous code
inside a running event loop.
"""

import asyncio
import os
import sys
from pathlib import Path

import rattler


async def install(prefix: str, runtime_prefix: str, downloads: str, *specs: str) -> None:
    """Install `specs` and their dependencies into `prefix`, for later use at `runtime_prefix`."""
    records = await rattler.solve(
        [os.environ.get("EXTERNAL_ETCD_CONDA_CHANNEL", "conda-forge")],
        specs,
        gateway=rattler.Gateway(cache_dir=Path(downloads, "index")),
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    await rattler.install(
        records,
        prefix,
        alternative_target_prefix=runtime_prefix,
        cache_dir=Path(downloads, "packages"),
        execute_link_scripts=False,
        show_progress=False,
    )


if __name__ == "__main__":
    asyncio.run(install(*sys.argv[1:]))
    # py-rattler's native threads are still running and must not race with the interpreter's shutdown.
    os._exit(0)
