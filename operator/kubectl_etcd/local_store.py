"""Builds the environment in which an agent on this computer reads a store."""

import json
import os
import sys
from pathlib import Path

from etcd_operator.core.backup.store_access import local_store_settings, store_url
from etcd_operator.core.helper.protocol import STORE_VARIABLE
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import read_pem
from kubectl_etcd.store_file import read_store

#: These would send the agent's library to another server than the store file names.
_ENDPOINT_VARIABLES = (
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AZURE_ENDPOINT",
    "AZURE_STORAGE_ENDPOINT",
    "AZURE_STORAGE_USE_EMULATOR",
)


def local_environment(store_path: Path) -> tuple[dict[str, str], str]:
    """Return the environment of an agent that uses the user's own credentials, and the store's URL.

    Args:
        store_path: A file with the value of spec.store, or a directory with the files of a store.

    Raises:
        CommandError: The store is invalid, or this computer cannot run the agent.
    """
    if sys.platform == "win32":
        raise CommandError("--local does not work on Windows. Install the plugin in WSL.")
    if store_path.is_dir():
        settings = {"kind": "volume", "folder": str(store_path.resolve())}
        return {**os.environ, STORE_VARIABLE: json.dumps(settings)}, f"{store_path}/"
    store = read_store(store_path)
    if store.volume:
        raise CommandError("--local cannot read a PVC. Copy its files to a directory, and pass that as --store.")
    # On macOS, the agent's library asks the keychain and ignores SSL_CERT_FILE.
    ca = os.environ.get("SSL_CERT_FILE", "")
    if ca and not Path(ca).is_file():
        raise CommandError(f"SSL_CERT_FILE names {ca}, which is not a file.")
    if ca:
        read_pem(Path(ca), "CERTIFICATE", flag="SSL_CERT_FILE")
    environment = {name: value for name, value in os.environ.items() if value and name not in _ENDPOINT_VARIABLES}
    if key := environment.get("AZURE_STORAGE_KEY"):  # The Azure CLI uses this name.
        environment.setdefault("AZURE_STORAGE_ACCOUNT_KEY", key)
    return environment | {STORE_VARIABLE: local_store_settings(store, ca=ca, is_local=True)}, store_url(store)
