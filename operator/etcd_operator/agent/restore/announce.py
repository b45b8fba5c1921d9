"""Write the announcement of a restore or rollback to a store. See `core.backup.announcement`."""

import os

from etcd_operator.agent.store.backends import open_store


async def main(name: str) -> None:
    """Create the file in the store that the environment names, unless an earlier attempt has. Raises `StoreError`."""
    await open_store(os.environ).create(name, b"")
