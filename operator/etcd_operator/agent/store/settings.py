"""The settings of an object store, which `core.backup.store_access` passes in the environment."""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

from etcd_operator.agent.store.errors import StoreError
from etcd_operator.core.helper.protocol import PROXY_CREDENTIALS_VARIABLE

#: The storage libraries read these from the environment of the process.
_CREDENTIAL_VARIABLES = (
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_CLIENT_ID",
    "AZURE_CLIENT_SECRET",
    "AZURE_TENANT_ID",
    PROXY_CREDENTIALS_VARIABLE,
)


@dataclass(frozen=True, kw_only=True, slots=True)
class BucketSettings:
    """How to reach a bucket. An empty string means that the user has not set the value.

    Attributes:
        kind: "s3", "gcs" or "azure".
        url: The base URL that messages show before an object's name.
        config: obstore's configuration for this kind of store.
        endpoint: The S3 endpoint without the bucket in its host name.
        ca: Path of a file with CA certificates to trust in addition to the public ones.
        proxy: URL of an HTTP proxy, without its login.
        checksum: "SHA256" or "None".
        is_local: The agent runs on the user's computer, and uses their login to the cloud.
    """

    kind: str
    bucket: str
    prefix: str
    url: str
    config: Mapping[str, Any]
    endpoint: str = ""
    ca: str = ""
    proxy: str = ""
    storage_class: str = ""
    checksum: str = ""
    is_local: bool = False

    def proxy_with_login(self) -> str:
        """Return the URL of the proxy with the login from the environment. It must not appear in a message."""
        user, _, password = os.environ.get(PROXY_CREDENTIALS_VARIABLE, "").partition(":")
        if not user:
            return self.proxy
        return self.proxy.replace("://", f"://{quote(user, safe='')}:{quote(password, safe='')}@")


class MountedCredentials:
    """The Secret of `credentialsRef` as a volume. The kubelet updates its files, but not a process's environment."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._loaded_names: set[str] = set()

    def load(self) -> None:
        """Copy the Secret's current keys to the environment, and unset the keys that were removed from it."""
        for name in _CREDENTIAL_VARIABLES:
            try:
                os.environ[name] = (self._folder / name).read_text(errors="replace")
                self._loaded_names.add(name)
            except FileNotFoundError:
                if name in self._loaded_names:
                    os.environ.pop(name, None)


def trim_credentials() -> None:
    """Remove the white space around the credentials in the environment, and remove empty ones.

    `echo KEY | base64` adds a line break. obstore panics if a value cannot be sent in an HTTP header.

    Raises:
        StoreError: A value has a control character in another place.
    """
    for name in _CREDENTIAL_VARIABLES:
        value = os.environ.pop(name, "").strip().removeprefix("\N{BYTE ORDER MARK}")
        if not value.isprintable():
            raise StoreError(f"The value of {name} contains a line break or a control character. Correct its Secret.")
        if value:
            os.environ[name] = value
