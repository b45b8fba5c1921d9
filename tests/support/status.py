"""Builds an EtcdCluster's status, or one part of it, as the controller does."""

from dataclasses import replace

from etcd_operator.api.base import Condition
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.steps import Outcome
from etcd_operator.controllers.cluster.operations.order import derive_state
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.fleet import Turn
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.status.build import build_cluster_status
from support.plans import plan


def status_for(state: ClusterState, outcome: Outcome | None = None, turn: Turn | None = None) -> EtcdClusterStatus:
    """Build the status. By default, the outcome is that of the next plan."""
    return build_cluster_status(state, outcome or Outcome(plan=plan(state)), turn or Turn())


def with_reported_status(observed: Observation) -> Observation:
    """Store the status that a reconcile of this observation would write."""
    status = status_for(derive_state(observed))
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": status}))


def _condition(type_: str, state: ClusterState, outcome: Outcome | None) -> Condition:
    return next(condition for condition in status_for(state, outcome).conditions if condition.type == type_)


def ready_condition(state: ClusterState, outcome: Outcome | None = None) -> Condition:
    return _condition("Ready", state, outcome)


def available_condition(state: ClusterState, outcome: Outcome | None = None) -> Condition:
    return _condition("Available", state, outcome)


def progressing_condition(state: ClusterState, outcome: Outcome | None = None) -> Condition:
    return _condition("Progressing", state, outcome)


def degraded_condition(state: ClusterState, outcome: Outcome | None = None) -> Condition:
    return _condition("Degraded", state, outcome)
