"""etcd's users and roles in the simulator, following server/auth/store.go.

`integration/clients/test_etcd_users.py` sends the same requests to real etcd.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from etcd_operator.core.etcd.auth import OWNER_ROLE_PREFIX, Access, Action, AuthChange, Permission
from etcd_operator.core.etcd.errors import error_from

#: A change to the empty password stores an empty hash, which matches no password.
UNUSABLE_PASSWORD = "\0"


@dataclass(frozen=True)
class Users:
    """The roles of each user, and the permissions of each role."""

    users: Mapping[str, frozenset[str]] = field(default_factory=dict)
    roles: Mapping[str, frozenset[Permission]] = field(default_factory=dict)
    revision: int = 1
    #: Omits the users that were created without a password.
    passwords: Mapping[str, str] = field(default_factory=dict)

    @property
    def owner_roles(self) -> frozenset[str]:
        return frozenset(role for role in self.roles if role.startswith(OWNER_ROLE_PREFIX))

    def with_owner_roles(self, names: frozenset[str]) -> "Users":
        """Return the users and roles of a merged snapshot."""
        others = {role: granted for role, granted in self.roles.items() if not role.startswith(OWNER_ROLE_PREFIX)}
        return replace(self, roles=others | {name: self.roles.get(name, frozenset()) for name in sorted(names)})

    def allows(self, user: str, key: str, *, write: bool = False) -> bool:
        """Whether the user may read or write the key while authentication is enabled."""
        roles, encoded = self.users.get(user, frozenset()), key.encode()
        return "root" in roles or any(
            item.access is not (Access.READ if write else Access.WRITE)
            and item.key <= encoded
            and (item.range_end == b"\0" or encoded < item.range_end)
            for role in roles
            for item in self.roles[role]
        )

    def check(self, change: AuthChange) -> None:
        """Raise `EtcdError` if etcd would reject the change."""
        has_user, has_role = change.user in self.users, change.role in self.roles
        is_valid = {
            Action.ADD_USER: not has_user,
            Action.DELETE_USER: has_user,
            Action.CHANGE_PASSWORD: has_user,
            Action.GRANT_ROLE: has_user and (has_role or change.role == "root"),
            Action.REVOKE_ROLE: change.role in self.users.get(change.user, ()),
            Action.ADD_ROLE: not has_role,
            Action.ENABLE: "root" in self.users.get("root", ()),
            Action.DISABLE: True,
        }.get(change.action, has_role)
        if not is_valid:
            raise error_from("FAILED_PRECONDITION", f"etcdserver: invalid {change.action.value}")

    def after(self, words: list[str]) -> "Users":
        """Return the state after the change in a log entry."""
        method, user, role, *rest = words
        users, roles, passwords = dict(self.users), dict(self.roles), dict(self.passwords)
        match action := Action(method):
            case Action.ADD_USER:
                users[user] = frozenset()
                if rest:
                    passwords[user] = bytes.fromhex(rest[0]).decode()
            case Action.CHANGE_PASSWORD:
                if user in passwords:  # etcd reports success either way.
                    passwords[user] = bytes.fromhex(rest[0]).decode() if rest else UNUSABLE_PASSWORD
            case Action.DELETE_USER:
                del users[user]
                passwords.pop(user, None)
            case Action.GRANT_ROLE:
                users[user] |= {role}
            case Action.REVOKE_ROLE:
                users[user] -= {role}
            case Action.ADD_ROLE:
                roles[role] = frozenset()
            case Action.DELETE_ROLE:
                del roles[role]
                users = {name: granted - {role} for name, granted in users.items()}
            case _:
                permission = Permission(bytes.fromhex(rest[0]), bytes.fromhex(rest[1]), Access[rest[2]])
                others = frozenset(item for item in roles[role] if not item.has_range_of(permission))
                roles[role] = others | {permission} if action is Action.GRANT_PERMISSION else others
        return Users(users, roles, self.revision + 1, passwords)


def log_entry(change: AuthChange) -> str:
    if change.action in (Action.ENABLE, Action.DISABLE):
        return f"auth {change.action.name.lower()}"
    item = change.permission
    permission = (item.key.hex(), item.range_end.hex(), item.access.name) if item else ()
    password = (change.password.encode().hex(),) if change.password else ()
    return " ".join(("users", change.action.value, change.user, change.role, *permission, *password))
