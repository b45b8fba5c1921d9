"""etcd's authentication of the operator in the simulator. `users` has the users and roles of other clients.

`integration/clients/test_etcd_auth.py` checks these rules against real etcd.
"""

from functools import lru_cache

from etcd_operator.core.etcd.errors import error_from
from etcd_operator.core.etcd.model import Endpoint, Login
from etcd_operator.core.pki.inspection import inspect
from model.simulator.applied import Applied


def require_certificate(applied: Applied, endpoint: Endpoint) -> None:
    """Raise `EtcdError` if authentication is enabled and the client is anonymous."""
    if applied.auth_enabled and endpoint.tls is None:
        raise error_from("INVALID_ARGUMENT", "etcdserver: user name is empty")


def require_root(applied: Applied, endpoint: Endpoint) -> None:
    """Raise `EtcdError` if authentication is enabled and the client is not the user `root`."""
    require_certificate(applied, endpoint)
    if applied.auth_enabled and endpoint.tls and common_name(endpoint.tls.cert) != "root":
        raise error_from("FAILED_PRECONDITION", "etcdserver: user name not found")


def require_read_access(applied: Applied, endpoint: Endpoint, key: str) -> None:
    """Raise `EtcdError` if authentication is enabled and the client may not read the key."""
    if applied.auth_enabled and endpoint.tls and not applied.users.allows(common_name(endpoint.tls.cert), key):
        raise error_from("PERMISSION_DENIED", "etcdserver: permission denied")


def require_password(applied: Applied, login: Login) -> None:
    """Raise `EtcdError` unless etcd would issue a token."""
    if not applied.auth_enabled:
        raise error_from("FAILED_PRECONDITION", "etcdserver: authentication is not enabled")
    if login.user in applied.users.users and login.user not in applied.users.passwords:
        raise error_from("UNKNOWN", "auth: authentication failed, password was given for no password user")
    if applied.users.passwords.get(login.user) != login.password:
        raise error_from("INVALID_ARGUMENT", "etcdserver: authentication failed, invalid user ID or password")


@lru_cache(maxsize=256)
def common_name(certificate: bytes) -> str:
    return inspect(certificate).common_name
