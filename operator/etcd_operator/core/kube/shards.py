"""Decides which shard of the operator manages an object.

A shard is an operator Deployment that manages a subset of the EtcdClusters. The labels of an EtcdCluster select the
shard that should manage it. Labels alone cannot keep two shards from acting at once, because each shard sees a label
change at a different time.

The field `status.shard`, called the assignment, therefore names the one shard that may act on an object. That shard is
the object's holder. Every write of the assignment has the object's resourceVersion as a precondition. The assignment is
in the status because tenants cannot write there, and because a copy of an object loses its status. An object without an
assignment belongs to the default shard, so an operator without shards writes no assignments.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Literal, Self

from pydantic import ConfigDict, model_validator

from etcd_operator.api.base import ApiModel
from etcd_operator.api.cluster.access import LabelRequirement, LabelSelector
from etcd_operator.api.resource import DEFAULT_SHARD, ShardName
from etcd_operator.core.kube.names import Manifest, binding_namespaces, cluster_of_binding


class ShardSelector(LabelSelector):
    """A label selector from the operator's settings, which the API server has not validated."""

    model_config = ConfigDict(extra="forbid")

    @model_validator(mode="after")
    def _validate(self) -> Self:
        if not self.match_labels and not self.match_expressions:
            raise ValueError("a selector needs matchLabels or matchExpressions")
        for requirement in self.match_expressions or ():
            if (requirement.operator in ("In", "NotIn")) != bool(requirement.values):
                raise ValueError("In and NotIn require values, and Exists and DoesNotExist must have none")
        return self


class Shard(ApiModel):
    """An operator Deployment beside the default one, and the EtcdClusters that it manages."""

    model_config = ConfigDict(extra="forbid")

    name: ShardName
    selector: ShardSelector


@dataclass(frozen=True, slots=True)
class ShardAssignment:
    """The content of `status.shard`. See `api.resource.ShardStatus`."""

    shard: str
    state: Literal["Active", "Released", "Revoked"] = "Active"

    @classmethod
    def of(cls, raw: Manifest) -> "ShardAssignment":
        stored = (raw.get("status") or {}).get("shard")
        return cls(stored["name"], stored["state"]) if stored else cls(DEFAULT_SHARD)

    def as_json(self) -> Manifest | None:
        """Return the value for a merge patch. None removes the field."""
        return None if self == ShardAssignment(DEFAULT_SHARD) else {"name": self.shard, "state": self.state}


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterSharding:
    """The facts about an EtcdCluster that decide which shard manages its backups, schedules, restores and bindings."""

    assignment: ShardAssignment
    selected_shard: str
    allowed_namespaces: tuple[str, ...]

    @classmethod
    def of(cls, cluster: Manifest, shards: Sequence[Shard]) -> "ClusterSharding":
        return cls(
            assignment=ShardAssignment.of(cluster),
            selected_shard=select_shard(cluster, shards),
            allowed_namespaces=tuple(binding_namespaces(cluster)),
        )


class Action(Enum):
    """What a shard does with an object."""

    RECONCILE = auto()
    IGNORE = auto()
    RELEASE = auto()
    ACQUIRE = auto()
    #: Wait for another shard to release the object, or take it over if that shard has no leader.
    AWAIT_HOLDER = auto()


def select_shard(cluster: Manifest, shards: Sequence[Shard]) -> str:
    """Return the first shard whose selector matches the labels of the EtcdCluster, or the default shard."""
    labels = cluster["metadata"].get("labels") or {}
    return next((shard.name for shard in shards if _matches(shard.selector, labels)), DEFAULT_SHARD)


def referenced_cluster(raw: Manifest) -> tuple[str, str]:
    """Return the namespace and name of the EtcdCluster of a backup, schedule, restore, migration or binding."""
    if new_cluster := (raw.get("spec") or {}).get("newCluster"):
        return raw["metadata"]["namespace"], new_cluster["name"]
    return cluster_of_binding(raw)


def dependent_target(own_shard: str, namespace: str, cluster: ClusterSharding | None) -> str | None:
    """Return the shard for an object in `namespace` that refers to `cluster`, or None while that changes its shard."""
    # If a binding's namespace may not use the cluster, the binding's assignment must not reveal that the cluster
    # exists.
    if cluster is None or namespace not in cluster.allowed_namespaces:
        return DEFAULT_SHARD
    is_leaving = cluster.assignment.shard == own_shard and cluster.selected_shard != own_shard
    return cluster.assignment.shard if cluster.assignment.state == "Active" and not is_leaving else None


def decide(own_shard: str, assignment: ShardAssignment, target: str | None) -> Action:
    """Return what `own_shard` does with an object.

    Args:
        target: The shard that should manage the object, or None while the object's cluster changes its shard.
    """
    is_holder = assignment.shard == own_shard and assignment.state != "Released"
    if target is None:
        return Action.IGNORE
    if target != own_shard:
        return Action.RELEASE if is_holder else Action.IGNORE
    if assignment == ShardAssignment(own_shard):
        return Action.RECONCILE
    return Action.ACQUIRE if is_holder or assignment.state == "Released" else Action.AWAIT_HOLDER


def _matches(selector: LabelSelector, labels: Mapping[str, str]) -> bool:
    has_labels = (selector.match_labels or {}).items() <= labels.items()
    return has_labels and all(_satisfies(labels, requirement) for requirement in selector.match_expressions or ())


def _satisfies(labels: Mapping[str, str], requirement: LabelRequirement) -> bool:
    value = labels.get(requirement.key)
    match requirement.operator:
        case "In":
            return value in (requirement.values or ())
        case "NotIn":
            return value not in (requirement.values or ())
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
