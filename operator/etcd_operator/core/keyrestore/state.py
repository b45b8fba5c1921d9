"""The input of the rules of an undelete."""

from collections import defaultdict
from collections.abc import Mapping, Set
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple, Self

from etcd_operator.core.keyrestore.changes import Comparison, KeyFacts
from etcd_operator.core.keyrestore.resources import is_custom
from etcd_operator.core.keyrestore.scope import Scope
from etcd_operator.core.keyspace.layout import BITMAPS, IP_ADDRESSES, SERVICES, VOLUMES, Location
from etcd_operator.core.keyspace.objects import Address, StoredObject


class Encoding(NamedTuple):
    """The encryption key and API version that an API server must support to decode a value.

    Attributes:
        encryption_key: "" if the value is not encrypted.
        version: The alpha or beta version of a built-in object, or "". Kubernetes does not remove stable versions.
    """

    encryption_key: str = ""
    version: str = ""

    @classmethod
    def of(cls, facts: KeyFacts, resource: str) -> Self:
        # The API server stores CRDs and APIServices, whose resources have a dot, as v1beta1 without serving that.
        version = facts.stored.version if facts.stored and "." not in resource else ""
        return cls(facts.encryption_key, version if "alpha" in version or "beta" in version else "")

    def is_among(self, in_use: Set[Self]) -> bool:
        """Like the API server, accept a key whose name and a colon start the value. See `read_encryption_key`."""
        key = f"{self.encryption_key}:"
        return any(key.startswith(f"{other.encryption_key}:") and other.version == self.version for other in in_use)


class Candidate(NamedTuple):
    """A selected object that is missing from the running etcd. `stored` is None if it is unreadable."""

    key: bytes
    location: Location
    stored: StoredObject | None
    is_named: bool

    @property
    def resource(self) -> str:
        return self.location.resource

    @property
    def is_custom(self) -> bool:
        return is_custom(self.resource)

    def unless_named(self, effect: str) -> str | None:
        """Return the obstacle for an effect that the user can accept."""
        return None if self.is_named else f"{effect} To restore it anyway, also name it as {self.resource}/NAME."


@dataclass(frozen=True, kw_only=True)
class Undelete:
    """The backup and the running cluster, as the rules see them.

    Attributes:
        live_encodings: Encodings of live objects, by resource. Complete for the encodings of selected objects.
        is_before_deletion: The recovery point is the revision just before the named objects' deletion began.
    """

    comparison: Comparison
    scope: Scope
    live_encodings: Mapping[str, Set[Encoding]]
    is_before_deletion: bool

    @cached_property
    def is_exact(self) -> bool:
        """Whether this deletion explains all missing objects. A recreated object may have lost more since."""
        return self.is_before_deletion and self.scope.named.isdisjoint(self.comparison.live)

    def live(self, key: bytes) -> StoredObject | None:
        """Return the object in the running etcd, or None if it is missing or unreadable."""
        facts = self.comparison.live.get(key)
        return facts.stored if facts else None

    def backed_up(self, key: bytes) -> StoredObject | None:
        """Return the object in the backup, or None if it is missing or unreadable."""
        facts = self.comparison.facts_in_backup(key)
        return facts.stored if facts else None

    def is_alive(self, key: bytes) -> bool:
        """Whether the running etcd is known to have the object with the backup's UID, and it is not terminating."""
        live, old = self.live(key), self.backed_up(key)
        return live is not None and old is not None and live.uid == old.uid and live.deleted_at is None

    def live_objects(self, resource: str, namespace: str = "") -> Mapping[bytes, StoredObject | None]:
        return self._live_by_location.get(Location(self.scope.prefix, resource, namespace), {})

    @cached_property
    def _live_by_location(self) -> Mapping[Location | None, Mapping[bytes, StoredObject | None]]:
        objects: defaultdict[Location | None, dict[bytes, StoredObject | None]] = defaultdict(dict)
        for key, facts in self.comparison.live.items():
            objects[self.comparison.layout.locate(key)][key] = facts.stored
        return objects

    @cached_property
    def unretained_volumes(self) -> list[str]:
        """The names of the selected live volumes whose disks Kubernetes erases when their PVCs are deleted."""
        selected = ((key, live) for key, live in self.live_objects(VOLUMES).items() if key in self.comparison.selected)
        return [
            self.comparison.describe(key)
            for key, live in selected
            if live and live.volume and not live.volume.is_retained
        ]

    @cached_property
    def terminating_by_owner_uid(self) -> Mapping[str, bytes]:
        live = ((key, facts.stored) for key, facts in self.comparison.live.items() if facts.is_terminating)
        return {uid: key for key, stored in live if stored for uid in stored.owner_uids}

    @cached_property
    def service_by_address(self) -> Mapping[Address, bytes]:
        live = self.comparison.live.items()
        return {address: key for key, facts in live if facts.stored for address in facts.stored.addresses}

    @cached_property
    def has_encrypted_allocations(self) -> bool:
        """Whether the addresses in use are unknown. An API server encrypts its bitmaps if it encrypts Services."""
        encrypted = (key for key, facts in self.comparison.live.items() if facts.encryption_key)
        return any(self.comparison.resource_of(key) in (SERVICES, BITMAPS, IP_ADDRESSES) for key in encrypted)

    @cached_property
    def newcomers(self) -> Mapping[str, Mapping[bytes, StoredObject | None]]:
        """The live Ingresses and volumes that are not in the backup. Older objects share a host or disk on purpose."""
        found: dict[str, dict[bytes, StoredObject | None]] = {"ingresses": {}, VOLUMES: {}}
        for key, facts in self.comparison.live.items():
            if (resource := self.comparison.resource_of(key)) in found and not self.is_alive(key):
                found[resource][key] = facts.stored
        return found
