"""Builders for the stages of a quorum recovery."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from etcd_operator.api.base import ObjectMeta
from etcd_operator.api.cluster.recovery import RecoverySpec
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.recovery.recovery_pod import recovery_pod
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.records import Recovery
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.confirmation import Unconfirmed, new_confirmation_id
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest
from support.builders import (
    NOW,
    UID,
    annotated,
    down,
    live,
    make_applied,
    observation,
    pod,
    with_ca_digests,
    with_object,
    with_spec,
    without,
)
from support.records import record_fields

SINCE = "2026-11-21T11:00:00Z"
#: The ID of the reported quorum loss, and the one that the operator would issue next.
LOSS_ID = new_confirmation_id(ObjectMeta(name="a", uid=UID), "loss")
LOSS: Manifest = {"id": LOSS_ID, "since": SINCE}


def request(member: str, *, accepted: bool = False) -> Manifest:
    """Return a `spec.recovery` that confirms the reported quorum loss."""
    return {"forceFrom": member, "confirm": LOSS_ID, "acceptDataLoss": LOSS_ID if accepted else None}


def with_lost_quorum(*gone: str, named: bool = True, **recovery: Any) -> Observation:
    """Build three members, of which `gone` lost pod and volume. If `named`, the status records the quorum loss."""
    observed = replace(down(observation(), *gone), agent_image="operator:1")
    observed = without(observed, "claims", *(f"data-{name}" for name in gone))
    observed = with_reported_loss(observed) if named else observed
    return with_spec(observed, recovery=recovery)


def with_reported_loss(observed: Observation) -> Observation:
    """Add a quorum loss to the status. The operator has just seen it without a request."""
    return replace(with_status(observed, quorum_lost=LOSS), unconfirmed=Unconfirmed(id=LOSS_ID, at=NOW))


def with_status(observed: Observation, **changes: Any) -> Observation:
    before = observed.cluster.status.model_dump(by_alias=True, exclude_none=True, mode="json")
    camel = {key.replace("quorum_lost", "quorumLost"): value for key, value in changes.items()}
    cluster_status = EtcdClusterStatus.model_validate({**before, **camel})
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": cluster_status}))


def with_recovery_spec(observed: Observation, **recovery: Any) -> Observation:
    spec = observed.cluster.spec.model_copy(update={"recovery": RecoverySpec.model_validate(recovery)})
    return replace(observed, cluster=observed.cluster.model_copy(update={"spec": spec}))


def record_of(manifest: Manifest) -> Mapping[str, Any]:
    result: Mapping[str, Any] = record_fields(manifest)["recovery"]
    return result


def recovery(state: Any, member: str = "a-2") -> Recovery:
    return Recovery(quorum_lost_at=SINCE, confirmed_id=LOSS_ID, member=member, phase=state, revision=50)


def recovery_in_state(state: Any, *, pods: tuple[str, ...] = (), claims: tuple[str, ...] = ("a-2",)) -> Observation:
    """Build a recovery from a-2 whose record and objects are in this state."""
    applied = replace(with_ca_digests(make_applied()), recovery=recovery(state))
    if state != "Stopping":
        applied = replace(applied, members=("a-2",), member_records={"a-2": applied.member_records["a-2"]})
    observed = with_lost_quorum("a-0", "a-1", **request("a-2"))
    missing = [name for name in ("a-0", "a-1", "a-2") if name not in pods]
    observed = without(replace(observed, answers={}), "pods", *missing)
    for claim in claims:
        observed = with_object(observed, "claims", observation().objects.claims[f"data-{claim}"].raw)
    observed = with_object(observed, "config_maps", live(with_hash(config_map(applied))))
    return with_object(observed, "stateful_sets", live(with_hash(stateful_set(applied))))


def live_recovery_pod(*, ready: bool = False, **metadata: Any) -> Manifest:
    applied = replace(make_applied(), recovery=recovery("ForcingNewCluster"))
    manifest = recovery_pod(applied, recovery("ForcingNewCluster"), "operator:1")
    stored = live(manifest, **metadata)
    running = pod("a-2", ready=ready)
    return {**stored, "status": running["status"]}


def with_source_claim_marked(observed: Observation) -> Observation:
    return annotated(observed, "claims", "data-a-2", members="a-2")
