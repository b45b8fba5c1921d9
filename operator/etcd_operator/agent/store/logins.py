"""Finds the user's login to a cloud for `--local`. obstore by itself knows only a few kinds of credentials.

Each cloud's own library finds the login, and renews it during a long download. They are part of the extra `cli`.
"""

import os
import re
import ssl
import textwrap
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, NamedTuple

from etcd_operator.agent.store.errors import StoreError
from etcd_operator.core.problem import sentences

#: obstore calls it for a token, and again before that expires.
CredentialProvider = Callable[[], Any]

#: obstore keeps credentials until five minutes before they expire. It thus asks botocore once a minute.
_AWS_LIFETIME = timedelta(minutes=6)
#: The Azure credentials that obstore reads from the environment.
_AZURE_VARIABLES = re.compile(r"AZURE_STORAGE_((ACCOUNT|ACCESS|MASTER|SAS)_KEY|(SAS_)?TOKEN)|AZURE_CLIENT_SECRET")
_MAX_CAUSE_CHARS = 600


class Route(NamedTuple):
    """The store's proxy, and the file with a further CA. Each can be ""."""

    proxy: str
    ca: str


def _find_aws_login(_: Route) -> CredentialProvider:
    from botocore.session import Session  # The provider of obstore would also need boto3.

    credentials = Session().get_credentials()
    if credentials is None:
        raise LookupError("No AWS credentials were found")

    def provide() -> dict[str, Any]:
        current = credentials.get_frozen_credentials()
        return {
            "access_key_id": current.access_key,
            "secret_access_key": current.secret_key,
            "token": current.token,
            "expires_at": datetime.now(UTC) + _AWS_LIFETIME,
        }

    return provide


def _find_google_login(route: Route) -> CredentialProvider:
    import google.auth
    from google.auth.transport.requests import Request
    from obstore.auth.google import GoogleCredentialProvider
    from requests import Session
    from requests.adapters import HTTPAdapter, Retry

    class Adapter(HTTPAdapter):
        """The library adds the public CAs to this context."""

        def build_connection_pool_key_attributes(self, *arguments: Any, **options: Any) -> Any:
            host, pool = super().build_connection_pool_key_attributes(*arguments, **options)
            return host, {**pool, "ssl_context": ssl.create_default_context(cafile=route.ca or None)}

    session = Session()
    # These pauses add up to a minute.
    retry = Retry(6, connect=0, other=0, backoff_factor=1, status_forcelist=(429, 500, 502, 503), allowed_methods=None)
    session.mount("https://", Adapter(max_retries=retry))
    if route.proxy:
        session.proxies["https"] = route.proxy  # A metadata server uses HTTP, and is reached directly.
    credentials, _ = google.auth.default(scopes=["https://www.googleapis.com/auth/cloud-platform"])
    return GoogleCredentialProvider(credentials, request=Request(session))


def _find_azure_login(_: Route) -> CredentialProvider | None:
    if os.environ.get("AZURE_CLIENT_SECRET") and not all(map(os.environ.get, ("AZURE_CLIENT_ID", "AZURE_TENANT_ID"))):
        raise LookupError("AZURE_CLIENT_SECRET also needs AZURE_CLIENT_ID and AZURE_TENANT_ID")
    if any(map(_AZURE_VARIABLES.fullmatch, os.environ)):
        return None
    from obstore.auth.azure import AzureCredentialProvider

    return AzureCredentialProvider()


#: For each kind of store, the function that finds the login, and the advice if that fails.
_CLOUDS: dict[str, tuple[Callable[[Route], CredentialProvider | None], str]] = {
    "s3": (_find_aws_login, "Run `aws login`, or set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."),
    "gcs": (_find_google_login, "Run `gcloud auth application-default login`, or set GOOGLE_APPLICATION_CREDENTIALS."),
    "azure": (_find_azure_login, "Run `az login`, or set AZURE_STORAGE_ACCOUNT_KEY."),
}


@cache
def find_login(kind: str, route: Route) -> CredentialProvider | None:
    """Return a working provider for a kind of store, or None if obstore needs none. Raises `StoreError`."""
    find, advice = _CLOUDS[kind]
    try:
        if provider := find(route):
            provider()  # An error inside obstore would look like a refusal by the store.
    except Exception as error:  # The libraries also raise KeyError and others for a malformed file.
        cause = textwrap.shorten(str(error), _MAX_CAUSE_CHARS) or type(error).__name__
        raise StoreError(sentences(f"Cannot log in to the store: {cause}", advice), retryable=False) from error
    return provider
