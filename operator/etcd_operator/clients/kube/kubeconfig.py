"""Loads another cluster's address and credentials from an untrusted kubeconfig.

A user who can write a Secret must not be able to make the operator run a program, read a file or skip TLS verification.
Only inline data is accepted. Size limits and a ban on YAML aliases bound the cost of parsing. The server is also
untrusted, so requests to it use no proxy, follow no redirects, and go only to allowed addresses.
"""

import base64
import re
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any

import yaml
from kubernetes.aio.client.configuration import Configuration
from kubernetes.aio.client.rest import RESTClientObject

from etcd_operator.clients.kube.rest import AddressFilter, UntrustedServerClient
from etcd_operator.clients.memory_file import memory_file
from etcd_operator.core.budget import KIB, Budget, BudgetError, check_yaml
from etcd_operator.core.pki.inspection import load_key

_ALLOWED_CLUSTER_KEYS = frozenset({"server", "certificate-authority-data", "tls-server-name"})
_ALLOWED_USER_KEYS = frozenset({"client-certificate-data", "client-key-data", "token"})
#: A kubeconfig without extensions is five levels deep.
KUBECONFIG_BUDGET = Budget(max_bytes=64 * KIB, max_values=2000, max_depth=20)
#: A cluster has only a few API servers, so a binding needs few connections.
_MAX_CONNECTIONS = 8
#: A gateway can need a path prefix. A query or a fragment would replace the path of every request.
_SERVER_PATTERN = re.compile(r"https://[][A-Za-z0-9._:-]+(/[A-Za-z0-9._~:%-]*)*")


class KubeconfigError(Exception):
    """The kubeconfig cannot be used. The message is a clause to put after a colon, and contains no credentials."""


class _IgnoredNumber:
    """Placeholder for a YAML number. No supported field is numeric."""


class _Loader(yaml.CSafeLoader):
    """Constructs strings, booleans, maps and lists. It skips numbers, because very long ones are slow to parse."""


_ALLOWED_TAGS = ("str", "null", "bool", "seq", "map")
_Loader.yaml_constructors = {
    tag: constructor
    for tag, constructor in yaml.SafeLoader.yaml_constructors.items()
    if tag is None or tag.rpartition(":")[2] in _ALLOWED_TAGS
}
_Loader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if tag.rpartition(":")[2] not in ("timestamp", "merge")]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
for _number in ("int", "float"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_number}", lambda loader, node: _IgnoredNumber())


def load_kubeconfig(text: bytes, may_connect: AddressFilter) -> tuple[Configuration, RESTClientObject]:
    """Return the configuration and HTTP client for the kubeconfig's current context. Raises `KubeconfigError`."""
    cluster, user = _resolve_current_context(text)
    config = Configuration(host=_get_string(cluster, "server").rstrip("/"))
    config.connection_pool_maxsize = _MAX_CONNECTIONS
    config.tls_server_name = _get_string(cluster, "tls-server-name") if cluster.get("tls-server-name") else None
    # ssl accepts only ASCII, even in the comments of a bundle.
    config.ca_cert_data = _get_base64(cluster, "certificate-authority-data").decode("ascii", "backslashreplace")
    if "token" in user:
        config.api_key = {"BearerToken": _get_string(user, "token")}
        config.api_key_prefix = {"BearerToken": "Bearer"}
    try:
        with ExitStack() as stack:
            if "client-certificate-data" in user:
                if b"ENCRYPTED" in _get_base64(user, "client-key-data"):  # ssl would prompt for the passphrase.
                    raise KubeconfigError("client-key-data is encrypted, which is not supported")
                load_key(_get_base64(user, "client-key-data"))  # A huge key would block the event loop in a handshake.
                config.cert_file = stack.enter_context(memory_file(_get_base64(user, "client-certificate-data")))
                config.key_file = stack.enter_context(memory_file(_get_base64(user, "client-key-data")))
            client = UntrustedServerClient(config, may_connect)  # Only the constructor reads the files.
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
        raise KubeconfigError(f"the certificates cannot be read: {error}") from error
    return config, client


def _resolve_current_context(text: bytes) -> tuple[dict[str, Any], dict[str, Any]]:
    config = _parse_yaml(text)
    if not isinstance(config, Mapping):
        raise KubeconfigError("the content is not a valid kubeconfig")
    context = _find_entry(config, "contexts", config.get("current-context"), "context")
    cluster = _find_entry(config, "clusters", context.get("cluster"), "cluster")
    user = _find_entry(config, "users", context.get("user"), "user")
    for section, allowed, kind in ((cluster, _ALLOWED_CLUSTER_KEYS, "cluster"), (user, _ALLOWED_USER_KEYS, "user")):
        unknown = sorted(str(key) for key, value in section.items() if key not in allowed and value)
        if unknown:
            names = ", ".join(sorted(allowed))
            raise KubeconfigError(f"the {kind} sets {unknown[0][:100]}, but only these fields are supported: {names}")
    if not _SERVER_PATTERN.fullmatch(_get_string(cluster, "server")):
        raise KubeconfigError("server must be an https:// URL without credentials, a query or a fragment")
    if "certificate-authority-data" not in cluster:
        raise KubeconfigError("the cluster has no certificate-authority-data")
    if "token" not in user and not {"client-certificate-data", "client-key-data"} <= user.keys():
        raise KubeconfigError("the user needs either a token, or client-certificate-data and client-key-data")
    return cluster, user


def _parse_yaml(text: bytes) -> Any:
    """Parse YAML, or return None if it is invalid. Raises `KubeconfigError` if it exceeds the budget."""
    try:
        check_yaml(text, KUBECONFIG_BUDGET, allow_aliases=False)
        return yaml.load(text, Loader=_Loader)
    except BudgetError as error:
        raise KubeconfigError(f"the content {error}") from None
    except (yaml.YAMLError, ValueError):
        return None


def _get_string(section: Mapping[str, Any], key: str) -> str:
    value = section.get(key)
    if not isinstance(value, str):
        raise KubeconfigError(f"{key} must be a string")
    return value


def _find_entry(config: Mapping[str, Any], list_key: str, name: object, field: str) -> dict[str, Any]:
    entries = config.get(list_key)
    for entry in entries if isinstance(entries, list) else ():
        if isinstance(entry, Mapping) and entry.get("name") == name and isinstance(entry.get(field), Mapping):
            return dict(entry[field])
    description = f"named {name[:100]}" if name and isinstance(name, str) else "for the current context"
    raise KubeconfigError(f"there is no {field} {description}")


def _get_base64(section: Mapping[str, Any], key: str) -> bytes:
    try:
        return base64.b64decode(_get_string(section, key), validate=True)
    except ValueError as error:
        raise KubeconfigError(f"{key} is not valid base64") from error
