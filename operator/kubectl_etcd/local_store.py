"""Builds the environment in which an agent on this computer reads a store."""

import json
import os
from pathlib import Path

from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import local_store_settings, store_url
from etcd_operator.core.helper.protocol import STORE_VARIABLE
from kubectl_etcd.errors import CommandError
from kubectl_etcd.store_file import read_store


def local_environment(store_path: Path) -> tuple[dict[str, str], str]:
    """Return the environment of an agent that uses the user's own credentials, and the store's URL.

    Args:
        store_path: A file with the value of spec.store, or a directory with the files of a store.

    Raises:
        CommandError: The store is invalid, or no credentials were found.
    """
    if store_path.is_dir():
        settings = {"kind": "volume", "folder": str(store_path.resolve())}
        return {**os.environ, STORE_VARIABLE: json.dumps(settings)}, f"{store_path}/"
    store = read_store(store_path)
    if store.volume:
        raise CommandError("--local cannot read a PVC. Copy its files to a directory, and pass that as --store.")
    return {**os.environ, **_aws_credentials(store), STORE_VARIABLE: local_store_settings(store)}, store_url(store)


def _aws_credentials(store: Store) -> dict[str, str]:
    """Find the credentials as the AWS CLI does. The agent's library reads neither profiles nor SSO logins."""
    if store.s3 is None:
        return {}
    from botocore.exceptions import BotoCoreError, ClientError
    from botocore.session import Session

    try:
        found = Session().get_credentials()
        credentials = found.get_frozen_credentials() if found else None
    except (BotoCoreError, ClientError) as error:
        raise CommandError(f"Cannot load the AWS credentials: {error}") from None
    if credentials is None:
        raise CommandError(
            "No AWS credentials were found. Set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
        )
    return {
        "AWS_ACCESS_KEY_ID": credentials.access_key,
        "AWS_SECRET_ACCESS_KEY": credentials.secret_key,
        "AWS_SESSION_TOKEN": credentials.token or "",
    }
