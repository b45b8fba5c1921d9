"""Results of comparing the keys of two etcd clusters. `clients.etcd.keyspace` produces them."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyspaceSummary:
    """Summary of the keys under a prefix at one revision, excluding keys with a lease.

    `digest` covers the keys, without the prefix, and their values in order.
    """

    keys: int
    revision: int
    digest: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Comparison:
    """The content of an API server's current etcd (`before`) and its target etcd, or the problem in reading them."""

    servers: str
    before: KeyspaceSummary | None = None
    target: KeyspaceSummary | None = None
    same_etcd: bool = False
    #: Whether the current etcd received writes while it was read.
    has_concurrent_writes: bool = False
    problem: str = ""
