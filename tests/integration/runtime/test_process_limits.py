"""The operator does not depend on the container runtime's default limits."""

import resource
from pathlib import Path

from integration.operator_process import Start, start

__all__ = ["start"]  # a fixture


async def test_operator_raises_the_soft_limit_of_open_files(start: Start, admin_kubeconfig: Path) -> None:
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard_limit))
    try:
        replica = await start(admin_kubeconfig)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft_limit, hard_limit))
    await replica.waits("operator.starting")
    assert resource.prlimit(replica.process.pid, resource.RLIMIT_NOFILE) == (hard_limit, hard_limit)
