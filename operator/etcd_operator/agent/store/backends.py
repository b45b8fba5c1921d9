"""Opens the backup store that environment variables configure. See `core.backup.store_access`."""

import json
from collections.abc import Mapping
from pathlib import Path

from obstore.exceptions import BaseError

from etcd_operator.agent.store.bucket import Bucket
from etcd_operator.agent.store.errors import StoreError, summarize_error
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.interface import BackupStore
from etcd_operator.agent.store.settings import BucketSettings, trim_credentials
from etcd_operator.core.helper.protocol import STORE_VARIABLE


def open_store(environment: Mapping[str, str]) -> BackupStore:
    """Open the store that the environment configures. Raises `StoreError` if the configuration is invalid."""
    try:
        settings = json.loads(environment[STORE_VARIABLE])
        if settings["kind"] == "volume":
            return Folder(Path(settings["folder"]))
        trim_credentials()
        return Bucket(BucketSettings(**settings))
    except (KeyError, TypeError, ValueError, BaseError, OSError) as error:
        raise StoreError(f"The store settings are invalid: {summarize_error(error)}.") from error
