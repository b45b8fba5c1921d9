"""Divides the writes of a key restore into transactions, in an order that running controllers tolerate.

If a dependent is written before its owner, the garbage collector deletes it. If it is written later, the owner's
controller creates another one. An owner and its own dependents therefore share a transaction where etcd's limits allow
that. Otherwise, owners come first. The owner of an object that is encrypted at rest is unknown, so it comes last.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from itertools import chain

from etcd_operator.core.keyrestore.changes import PlannedWrite
from etcd_operator.core.keyspace.layout import CLAIMS, CRDS, NAMESPACES, VOLUMES, printable
from etcd_operator.core.keyspace.selection import RefusedError

#: A controller creates a ServiceAccount as soon as a Namespace exists, and an empty claim for a StatefulSet.
_FIRST_RESOURCES = (CRDS, NAMESPACES, "serviceaccounts", CLAIMS, "networkpolicies")
#: The order of unreadable objects. Those of other resources come before these, because they can own them.
_USUAL_DEPENDENTS = ("replicasets", "jobs", "secrets", "configmaps")
#: The protobuf framing of one nested transaction, and of the request with its Raft header.
_WRITE_OVERHEAD_BYTES, _REQUEST_OVERHEAD_BYTES = 48, 512
#: A Service shares its transaction with its IPAddress objects, and with up to three bitmaps. That of a /12 has 128 KiB.
_IP_ADDRESS_BYTES, _BITMAPS, _BITMAPS_BYTES = 1024, 3, 160 * 1024


@dataclass(frozen=True, kw_only=True, slots=True)
class TransactionLimits:
    """etcd's settings `max-txn-ops` and `max-request-bytes`, with their defaults."""

    max_operations: int = 128
    max_request_bytes: int = 1536 * 1024

    def allow(self, changes: Sequence[PlannedWrite]) -> bool:
        # The guard repeats the key.
        size_bytes = sum(change.size_bytes + len(change.key) + _WRITE_OVERHEAD_BYTES for change in changes)
        operations = len(changes)
        if addresses := [address for change in changes for address in change.addresses]:
            ips = sum(not isinstance(address, int) for address in addresses)
            operations += ips + _BITMAPS
            size_bytes += ips * _IP_ADDRESS_BYTES + _BITMAPS_BYTES
        return operations < self.max_operations and size_bytes + _REQUEST_OVERHEAD_BYTES <= self.max_request_bytes


def build_rounds(changes: Sequence[PlannedWrite], resource_of: Callable[[bytes], str]) -> list[set[bytes]]:
    """Divide the keys into rounds. Kubernetes must have seen the objects of one round before the next begins.

    The garbage collector caches a deleted owner as absent, even after it is restored (absentOwnerCache in
    pkg/controller/garbagecollector). If it sees a grandchild of that owner first, it examines the child, and deletes
    it. Each further generation therefore has its own round. PersistentVolumes are last, because Kubernetes reclaims a
    volume whose PVC could not be created.
    """
    generations: dict[str, int] = {}
    rounds: defaultdict[int, set[bytes]] = defaultdict(set)
    for change in chain.from_iterable(_families(changes)):
        generation = 0
        if change.stored:
            generation = max(
                (generations[uid] + 1 for uid in change.stored.owner_uids if uid in generations), default=0
            )
            generations[change.stored.uid] = generation
        rounds[len(changes) + 1 if resource_of(change.key) == VOLUMES else max(generation, 1)].add(change.key)
    return [rounds[number] for number in sorted(rounds)]


def build_transactions(
    changes: Sequence[PlannedWrite], resource_of: Callable[[bytes], str], limits: TransactionLimits
) -> list[list[PlannedWrite]]:
    """Return the transactions in the order in which to send them. Raises `RefusedError` if a key fits into none."""

    for change in changes:
        if not limits.allow([change]):
            raise RefusedError(f"The key {printable(change.key)} exceeds etcd's setting max-request-bytes. Raise it.")
    transactions: list[list[PlannedWrite]] = []
    for family in sorted(_families(changes), key=lambda family: _rank(family, resource_of)):
        for group in [family] if limits.allow(family) else ([change] for change in family):
            if transactions and limits.allow([*transactions[-1], *group]):
                transactions[-1] += group
            else:
                transactions.append(list(group))
    return transactions


def _rank(family: Sequence[PlannedWrite], resource_of: Callable[[bytes], str]) -> tuple[int, int]:
    resources = {resource_of(change.key) for change in family}
    # The family of a workload must not precede the claims, only because it also has a ServiceAccount.
    if first := (resources & {CRDS, NAMESPACES} | {resource_of(family[0].key)}).intersection(_FIRST_RESOURCES):
        return 0, min(map(_FIRST_RESOURCES.index, first))
    if family[0].stored is None:
        (resource,) = resources
        return 3, _USUAL_DEPENDENTS.index(resource) if resource in _USUAL_DEPENDENTS else -1
    # A custom resource is late, so that its controller has little time to generate a Secret that is still to come.
    has_custom_resource = any("." in resource for resource in resources)
    # Objects without dependents, such as ConfigMaps, exist before the pods that need them.
    return 2 if has_custom_resource else 1, len(family)


def _families(changes: Sequence[PlannedWrite]) -> Iterator[list[PlannedWrite]]:
    """Yield the groups of objects that owner references connect, each with its owners first."""
    by_uid = {change.stored.uid: change.key for change in changes if change.stored}
    by_key = {change.key: change for change in changes}
    owners: dict[bytes, list[bytes]] = {}
    relatives: defaultdict[bytes, list[bytes]] = defaultdict(list)
    for change in changes:
        owner_uids = change.stored.owner_uids if change.stored else ()
        owners[change.key] = [by_uid[uid] for uid in owner_uids if uid in by_uid]
        for owner in owners[change.key]:
            relatives[owner].append(change.key)
            relatives[change.key].append(owner)
    seen: set[bytes] = set()
    for change in changes:
        if change.key in seen:
            continue
        seen.add(change.key)
        members = [change.key]
        for member in members:  # The list grows during the loop.
            new = [key for key in dict.fromkeys(relatives.get(member, ())) if key not in seen]
            seen.update(new)
            members.extend(new)
        try:
            members = list(TopologicalSorter({key: owners[key] for key in members}).static_order())
        except CycleError:
            members.sort()
        yield [by_key[key] for key in members]
