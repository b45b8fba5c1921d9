"""Builders for EtcdCluster observations.

`observation()` returns a healthy three-member cluster in steady state, built with the operator's own resource builders.
Functions such as `with_spec` and `without` return a copy with one change.
"""

import copy
import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, get_args

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.controllers.cluster.operations.order import derive_state
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.network_policies import network_policies
from etcd_operator.controllers.cluster.resources.proxy import Login
from etcd_operator.controllers.cluster.resources.records import MemberRecord
from etcd_operator.controllers.cluster.resources.secrets import (
    LeafRequest,
    Side,
    ca_secret_name,
    client_leaf,
    endpoint_data,
    peer_leaf,
    secret,
    server_leaf,
    tls_sides,
)
from etcd_operator.controllers.cluster.resources.services import client_service, peer_service
from etcd_operator.controllers.cluster.resources.stateful_set import (
    pod_disruption_budget,
    stateful_set,
    storage_request,
)
from etcd_operator.controllers.cluster.state.applied.rendering import applied_spec_json, with_initial_hash
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import Objects, Observation
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Member, MemberList, MemberProbe, MemberReport
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest, Names
from etcd_operator.core.kube.views import Claim, KubeObject, Pod, Secret, Workload
from etcd_operator.core.kube.warning_events import WarningEvent
from etcd_operator.core.pki.issuing import KeyPair, generate_ca, issue
from support.records import edited_record

NOW = datetime(2026, 11, 21, 12, 0, 0, tzinfo=UTC)
#: When the objects were created, and when the bootstrap was recorded.
EARLIER, BOOTSTRAP_TIME = "2026-11-21T09:00:00Z", "2026-11-21T10:00:00Z"
UID, BOOTSTRAP_ID, FRESH_BOOTSTRAP_ID = "uid-a", "first", "fresh"
LOGIN = Login("stats", "nobody-knows")
NAMES = Names(name="a", namespace="ns", domain="cluster.local")
#: The proxy is disabled unless a test enables it.
NO_PROXY = {"proxy": {"enabled": False}}
TLS_OFF = {"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}}


def etcd_cluster(*, members: int = 3, status: Mapping[str, Any] | None = None, **spec: Any) -> EtcdCluster:
    """Build an EtcdCluster named `a`. `spec` and `status` use the YAML field names."""
    metadata = {"name": "a", "namespace": "ns", "uid": UID, "generation": 1}
    if spec.get("storage", {}).get("deletionPolicy") == "Delete":
        metadata["finalizers"] = [n.CLUSTER_FINALIZER]
    manifest = {"metadata": metadata, "spec": {"members": members, **NO_PROXY, **spec}, "status": dict(status or {})}
    return EtcdCluster.model_validate(manifest)


def make_applied(*, cluster_id: str | None = "", bootstrap_id: str = BOOTSTRAP_ID, **spec: Any) -> AppliedCluster:
    """Build the desired state. `cluster_id` is computed if "", and None means that the bootstrap is not recorded."""
    wanted = EtcdClusterSpec.model_validate({"members": 3, **NO_PROXY, **spec})
    applied = AppliedCluster(
        names=NAMES,
        uid=UID,
        spec=wanted,
        applied_spec=applied_spec_json(wanted),
        members=NAMES.members(wanted.members),
        bootstrap_id=bootstrap_id,
    )
    applied = with_initial_hash(applied)
    if cluster_id is None:
        return applied
    member_records = {
        member: MemberRecord(
            directory_id=bootstrap_id,
            member_id=f"{member_id(applied, member):x}",
            claim="" if applied.in_memory else f"uid-PersistentVolumeClaim-data-{member}",
        )
        for member in applied.members
    }
    return replace(
        applied,
        cluster_id=cluster_id or applied.initial_cluster_id,
        recorded_at=BOOTSTRAP_TIME,
        member_records=member_records,
    )


def live(manifest: Manifest, **metadata: Any) -> Manifest:
    """Add the metadata that the API server sets on a stored object."""
    kind, name = manifest["kind"], manifest["metadata"]["name"]
    added = {"uid": f"uid-{kind}-{name}", "resourceVersion": "7", "creationTimestamp": EARLIER}
    return {**copy.deepcopy(manifest), "metadata": {**copy.deepcopy(manifest["metadata"]), **added, **metadata}}


def observation(
    *, members: int = 3, recorded: bool = True, status: Mapping[str, Any] | None = None, **spec: Any
) -> Observation:
    """Build a healthy cluster. With `recorded=False`, all members have joined but the bootstrap is not recorded."""
    applied = make_applied(members=members, cluster_id="" if recorded else None, **spec)
    proof = {"bootstrap": {"clusterID": applied.cluster_id, "id": BOOTSTRAP_ID, "recordedAt": BOOTSTRAP_TIME}}
    return Observation(
        at=NOW,
        cluster=etcd_cluster(members=members, status={**(proof if recorded else {}), **(status or {})}, **spec),
        names=NAMES,
        objects=_objects(applied),
        answers={member: answer(applied, member) for member in applied.members},
        fresh_id=FRESH_BOOTSTRAP_ID,
        fresh_login=LOGIN,
    )


def uninitialized(*, members: int = 3, **spec: Any) -> Observation:
    """Build a newly applied EtcdCluster that has no objects yet."""
    cluster = etcd_cluster(members=members, **spec)
    return Observation(
        at=NOW,
        cluster=cluster,
        names=NAMES,
        objects=Objects(),
        fresh_id=FRESH_BOOTSTRAP_ID,
        fresh_login=LOGIN,
    )


def make_state(observed: Observation) -> ClusterState:
    return derive_state(observed)


# --- modifiers --------------------------------------------------------------------------------------------------------


def with_spec(observed: Observation, **spec: Any) -> Observation:
    """Replace top-level spec fields without updating the cluster's objects."""
    before = observed.cluster.spec.model_dump(by_alias=True, exclude_none=True, mode="json")
    cluster = observed.cluster.model_copy(update={"spec": EtcdClusterSpec.model_validate({**before, **spec})})
    return replace(observed, cluster=cluster)


def without_status(observed: Observation) -> Observation:
    return replace(observed, cluster=observed.cluster.model_copy(update={"status": etcd_cluster().status}))


def with_object(observed: Observation, kind: str, manifest: Manifest) -> Observation:
    """Add or replace an object. `kind` is a field of `Objects`, such as `stateful_sets`."""
    _, view = get_args(Objects.__annotations__[kind])
    named: Any = {**getattr(observed.objects, kind), **view.by_name([manifest])}
    return replace(observed, objects=replace(observed.objects, **{kind: named}))


def without(observed: Observation, kind: str, *names: str) -> Observation:
    """Remove the named objects, or all objects of the kind if no names are given."""
    remaining: Any = {
        name: item for name, item in getattr(observed.objects, kind).items() if names and name not in names
    }
    return replace(observed, objects=replace(observed.objects, **{kind: remaining}))


def edited(observed: Observation, kind: str, name: str, edit: Callable[[Manifest], object]) -> Observation:
    """Replace an object with a copy that `edit` has modified in place."""
    manifest = copy.deepcopy(getattr(observed.objects, kind)[name].raw)
    edit(manifest)
    return with_object(observed, kind, manifest)


def annotated(observed: Observation, kind: str, name: str, **changes: str | None) -> Observation:
    """Set operator annotations. Keys omit the group prefix and use `_` for `-`. None removes an annotation."""

    def edit(manifest: Manifest) -> None:
        annotations = manifest["metadata"].setdefault("annotations", {})
        for key, value in changes.items():
            full = f"{n.GROUP}/{key.replace('_', '-')}"
            annotations.pop(full, None) if value is None else annotations.__setitem__(full, value)

    return edited(observed, kind, name, edit)


def with_record(observed: Observation, kind: str, name: str, **changes: object) -> Observation:
    """Set JSON fields in the cluster record of a ConfigMap or StatefulSet. None removes a field."""

    def edit(manifest: Manifest) -> None:
        manifest["metadata"]["annotations"][n.CLUSTER_RECORD] = edited_record(manifest, **changes)

    return edited(observed, kind, name, edit)


def with_answer(observed: Observation, member: str, answered: MemberProbe | None) -> Observation:
    """Set a member's probe response. None means that the member was not probed."""
    answers = {name: response for name, response in observed.answers.items() if name != member}
    return replace(observed, answers=answers if answered is None else {**answers, member: answered})


def with_pod(observed: Observation, member: str, **changes: Any) -> Observation:
    """Rebuild a member's pod with these arguments to `pod`. Annotations are preserved unless given."""
    annotations = observed.objects.pods[member].annotations
    return with_object(observed, "pods", pod(member, **{"annotations": annotations, **changes}))


def down(observed: Observation, *members: str) -> Observation:
    """Remove these members' pods. The other members keep their leader only if they are a majority."""
    left = set(observed.answers) - set(members)
    observed = without(observed, "pods", *members)
    answers = {name: response for name, response in observed.answers.items() if name in left}
    if len(left) <= len(observed.answers) // 2:
        answers = {name: leaderless(response) for name, response in answers.items()}
    return replace(observed, answers=answers)


def with_warning_event(observed: Observation, kind: str, name: str, reason: str, message: str) -> Observation:
    warning = WarningEvent(kind=kind, name=name, reason=reason, message=message)
    return replace(observed, warning_events=(*observed.warning_events, warning))


# --- member responses -------------------------------------------------------------------------------------------------


def member_id(applied: AppliedCluster, member: str) -> int:
    return 0x10 + applied.members.index(member)


def member_list(
    applied: AppliedCluster, *, unpublished: Iterable[str] = (), learners: Iterable[str] = ()
) -> MemberList:
    """Build etcd's member list. Initial members always have a name, but client URLs only after publishing them."""
    return MemberList(
        cluster_id=int(applied.cluster_id or applied.initial_cluster_id, 16),
        members=tuple(
            Member(
                id=member_id(applied, member),
                name=member,
                peer_urls=(applied.peer_url(member),),
                client_urls=() if member in unpublished else (applied.client_url(member),),
                is_learner=member in learners,
            )
            for member in applied.members
        ),
    )


def answer(applied: AppliedCluster, member: str, *, listed: MemberList | None = None, **report: Any) -> MemberProbe:
    """Build a healthy response in which the first member is the leader. `report` overrides MemberReport fields."""
    fields = {
        "cluster_id": int(applied.cluster_id or applied.initial_cluster_id, 16),
        "member_id": member_id(applied, member),
        "version": applied.spec.version,
        "leader_id": member_id(applied, applied.members[0]),
        "is_learner": False,
        "raft_index": 100,
        "raft_applied_index": 100,
        "raft_term": 2,
        "revision": 50,
        "db_size": 25 * 2**20,
        "db_size_in_use": 11 * 2**20,
    }
    return MemberProbe(
        status=MemberReport(**{**fields, **report}),
        members=listed or member_list(applied),
        linearizable=True,
        error=None,
        asked_at=NOW,
    )


def leaderless(response: MemberProbe) -> MemberProbe:
    """Return the same member's response after it has lost quorum."""
    assert response.status is not None
    return replace(
        response,
        status=replace(response.status, leader_id=0),
        linearizable=False,
        error=EtcdError(ErrorKind.NO_LEADER, "no leader"),
    )


def no_response(kind: ErrorKind = ErrorKind.TIMEOUT, message: str = "the request timed out") -> MemberProbe:
    return MemberProbe(status=None, members=None, linearizable=False, error=EtcdError(kind, message), asked_at=NOW)


# --- objects ----------------------------------------------------------------------------------------------------------


def pod(
    member: str,
    *,
    state: Mapping[str, Any] | None = None,
    ready: bool = True,
    created: str = EARLIER,
    conditions: Iterable[Mapping[str, str]] = (),
    node: str | None = None,
    **metadata: Any,
) -> Manifest:
    """Build a member pod, running and ready by default. `state` is the container state; `metadata` overrides fields."""
    controller = {"kind": "StatefulSet", "name": "a", "uid": "uid-StatefulSet-a", "controller": True}
    fields = {
        "name": member,
        "namespace": "ns",
        "uid": f"uid-Pod-{member}",
        "creationTimestamp": created,
        "labels": {**n.object_labels("a"), n.SERVING_LABEL: "true", n.PREFERRED_LABEL: "true"},
        "annotations": {},
        "ownerReferences": [controller],
    }
    container: dict[str, Any] = {"name": "etcd", "state": state or {"running": {"startedAt": created}}}
    container["started"] = "running" in container["state"]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {**fields, **metadata},
        "spec": {"nodeName": node or f"node-{member}", "containers": [{"name": "etcd", "image": "etcd:v3"}]},
        "status": {
            "podIP": "10.0.0.1",
            "conditions": [{"type": "Ready", "status": str(ready)}, *conditions],
            "containerStatuses": [container],
        },
    }


def terminated(message: str = "", code: int = 1, reason: str = "Error") -> dict[str, Any]:
    """Build the state of a terminated container."""
    return {"terminated": {"exitCode": code, "reason": reason, "message": message}}


def claim(applied: AppliedCluster, member: str, *, phase: str = "Bound", **annotations: str) -> Manifest:
    """Build a member's claim. It carries a volume record if the cluster is bootstrapped."""
    recorded = {
        n.ORIGIN: applied.names.origin,
        n.CLUSTER_ID: applied.cluster_id,
        n.MEMBER_ID: f"{member_id(applied, member):x}",
        n.MEMBER_STATE: "member",
        n.CLAIM_UID: f"uid-PersistentVolumeClaim-data-{member}",
        n.DIRECTORY_ID_ANNOTATION: applied.bootstrap_id,
        n.MEMBERS: ",".join(applied.members),
        n.ETCD_VERSION: applied.spec.version,
        n.TLS_MODES: f"{applied.spec.tls.peer.mode}/{applied.spec.tls.client.mode}",
    }
    metadata = {"name": f"data-{member}", "namespace": "ns", "labels": n.object_labels("a")}
    inherited = {n.ORIGIN: applied.names.origin, n.STORAGE_REQUEST: storage_request(applied.spec.storage)}
    fields = {**inherited, **(recorded if applied.bootstrapped else {}), **annotations}
    storage = {"storage": str(applied.spec.storage.size_or_default)}
    bound = {"volumeName": f"pv-{member}"} if phase == "Bound" else {}
    spec, capacity = {"resources": {"requests": storage}, **bound}, {"capacity": dict(storage)} if bound else {}
    manifest = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
    return live({**manifest, "status": {"phase": phase, **capacity}}, annotations=fields)


def _objects(applied: AppliedCluster) -> Objects:
    budget, service = pod_disruption_budget(applied), client_service(applied)
    applied = with_ca_digests(applied)
    refreshed = {n.BOOTSTRAP_GUARD: applied.bootstrap_guard_marker(applied.members[0])} if applied.bootstrapped else {}
    annotations = {n.TEMPLATE_HASH: applied.template_hash, **applied.ca_annotations, **refreshed}
    return Objects(
        stateful_sets=Workload.by_name([live(with_hash(stateful_set(applied)))]),
        config_maps=KubeObject.by_name([live(with_hash(config_map(applied)))]),
        services=KubeObject.by_name(live(with_hash(item)) for item in (peer_service(applied), service) if item),
        secrets=secrets(applied),
        disruption_budgets=KubeObject.by_name([live(with_hash(budget))] if budget else []),
        network_policies=KubeObject.by_name(live(with_hash(policy)) for policy in network_policies(applied)),
        pods=Pod.by_name(pod(member, annotations=dict(annotations)) for member in applied.members),
        claims=Claim.by_name(claim(applied, member) for member in applied.members),
    )


def with_ca_digests(applied: AppliedCluster) -> AppliedCluster:
    """Add the CA digests that the operator derives from the cluster's Secrets."""
    mounted = {applied.names.peer_certificate, applied.names.server_certificate}
    fields = {name: secret.data["ca.crt"] for name, secret in secrets(applied).items() if name in mounted}
    digests = {name: hashlib.sha256(certificate).hexdigest()[:16] for name, certificate in fields.items()}
    return replace(
        applied,
        peer_ca_digest=digests.get(applied.names.peer_certificate, ""),
        client_ca_digest=digests.get(applied.names.server_certificate, ""),
    )


# --- certificates -----------------------------------------------------------------------------------------------------


@lru_cache
def make_ca(common_name: str) -> KeyPair:
    return generate_ca(common_name, NOW - timedelta(days=1))


@lru_cache
def leaf(signer: str, request: LeafRequest, *, age: timedelta = timedelta(days=1)) -> KeyPair:
    """Issue a certificate that is `age` old and has a lifetime of 90 days."""
    return issue(
        make_ca(signer),
        common_name=request.common_name,
        now=NOW - age,
        lifetime=timedelta(days=90),
        dns_names=request.dns_names,
        ip_addresses=request.ip_addresses,
        server=request.server,
        client=True,
    )


def make_ca_secret(applied: AppliedCluster, side: Side, *, of: str | None = None) -> Manifest:
    """Build the CA Secret for `side`. `of` selects a different CA by common name."""
    ca = make_ca(of or side)
    data = {"tls.crt": ca.cert_pem, "tls.key": ca.key_pem}
    return live(secret(applied, ca_secret_name(applied, side), data, issued_at=EARLIER))


def leaf_secret(applied: AppliedCluster, request: LeafRequest, *, of: str | None = None, days: int = 1) -> Manifest:
    """Build the Secret of a certificate that was issued `days` ago."""
    certificate = leaf(of or request.side, request, age=timedelta(days=days))
    data = {
        "ca.crt": make_ca(of or request.side).cert_pem,
        "tls.crt": certificate.cert_pem,
        "tls.key": certificate.key_pem,
    }
    if not request.server:
        data |= endpoint_data(applied)
    return live(secret(applied, request.secret, data, issued_at=EARLIER))


def secrets(applied: AppliedCluster) -> dict[str, Secret]:
    """Build all Secrets of the cluster."""
    manifests = [make_ca_secret(applied, side) for side in tls_sides(applied)]
    if applied.peer_tls:
        manifests.append(leaf_secret(applied, peer_leaf(applied)))
    if applied.client_tls:
        manifests.append(leaf_secret(applied, server_leaf(applied)))
    if applied.bootstrapped and applied.client_tls:
        manifests.append(leaf_secret(applied, client_leaf(applied)))
    elif applied.bootstrapped:
        manifests.append(live(secret(applied, applied.names.client_access, endpoint_data(applied), issued_at="")))
    return Secret.by_name(manifests)
