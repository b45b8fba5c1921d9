"""Executes a plan's steps against Kubernetes and etcd. All decisions are made in `operations`.

Each step is one request that identifies the object it was planned for. The operator can therefore crash before or
after any step, and can repeat it.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import assert_never

import structlog

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.client import ABSENT_VERSION, Kube
from etcd_operator.clients.kube.errors import Conflict, Forbidden, Invalid, KubeError, LeadershipLost
from etcd_operator.clients.kube.metadata import set_finalizers
from etcd_operator.clients.kube.resources import (
    CERTIFICATEREQUESTS,
    CLUSTER_KINDS,
    ETCDCLUSTERS,
    PVCS,
    PVS,
    SECRETS,
    resource_of,
)
from etcd_operator.controllers.cluster.execute.proxy_drain import Proxies
from etcd_operator.controllers.cluster.operations.common import steps
from etcd_operator.controllers.cluster.resources.certificate_requests import certificate_request
from etcd_operator.controllers.cluster.resources.secrets import (
    ca_common_name,
    ca_secret_name,
    rotate_annotation,
    secret,
)
from etcd_operator.controllers.cluster.state.ca import StoredCA
from etcd_operator.controllers.cluster.state.observation import (
    DeliveryRejection,
    NamespacedName,
    Objects,
    ResizeRejection,
    write_version,
)
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, hex_id
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.conditions import status_manifest
from etcd_operator.core.kube.names import CLUSTER_LABEL, DIGEST, Manifest
from etcd_operator.core.kube.secrets import with_secret_type
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.inspection import inspect
from etcd_operator.core.pki.issuing import generate_ca, generate_key, issue, signing_request
from etcd_operator.runtime.clock import SYSTEM_CLOCK, Clock

log = structlog.get_logger(__name__)


#: Retry delays after a write to another namespace fails with a transient or a persistent error.
TRANSIENT_RETRY_DELAY, REJECTED_RETRY_DELAY = timedelta(seconds=5), timedelta(minutes=1)

#: The objects that admission changed when they were applied. Maps (kind, name) to (hash of the desired manifest,
#: version of the resulting object). The planner uses it to avoid applying such an object again and again.
AcceptedMutations = dict[tuple[str, str], tuple[str, str]]


class NameConflictError(Exception):
    """An object that does not belong to the cluster has a name that the cluster needs."""


class RequestNotSentError(EtcdError):
    """The request was not sent, because the target member's cluster ID could not be verified."""

    @property
    def uncertain(self) -> bool:
        return False


@dataclass(frozen=True, slots=True)
class Executor:
    """The clients and member endpoints for executing one cluster's steps, and the failures that result."""

    kube: Kube
    etcd: EtcdClient
    endpoints: Mapping[str, Endpoint]
    cluster_id: str
    #: The objects that the steps were planned from.
    objects: Objects = field(default_factory=Objects)
    #: Volume expansions that the API server rejected, by claim UID.
    resize_rejections: dict[str, ResizeRejection] = field(default_factory=dict)
    #: Failed writes and deletions of client Secrets in other namespaces.
    delivery_rejections: dict[NamespacedName, DeliveryRejection] = field(default_factory=dict)
    accepted_mutations: AcceptedMutations = field(default_factory=dict)
    proxies: Proxies = field(default_factory=Proxies)
    #: Names of the pull secrets for helper pods.
    pull_secrets: tuple[str, ...] = ()
    clock: Clock = SYSTEM_CLOCK
    #: The steps that failed, each with its error.
    failures: list[tuple[steps.Step, BaseException]] = field(default_factory=list)


async def execute_steps(executor: Executor, raw: Manifest, planned: Sequence[steps.Step]) -> None:
    """Execute the steps for the EtcdCluster `raw` concurrently. After all have finished, raise the first error."""
    outcomes = await asyncio.gather(*(_execute_step(executor, raw, step) for step in planned), return_exceptions=True)
    failures = [(step, error) for step, error in zip(planned, outcomes, strict=True) if error is not None]
    executor.failures.extend(failures)
    for _, error in failures:
        raise error


async def _execute_step(executor: Executor, raw: Manifest, step: steps.Step) -> None:
    kube = executor.kube
    namespace = raw["metadata"]["namespace"]
    match step:
        case steps.Apply():
            manifest = with_pull_secrets(step.manifest, executor.pull_secrets)
            live = await _apply(executor, manifest, absent=step.absent)
            _record_mutation(manifest, live, executor.accepted_mutations)
        case steps.IssueCA() | steps.IssueLeaf() | steps.StoreRequestKeys() | steps.RequestCertificate():
            await _execute_certificate_step(executor, step)
        case steps.RecordBootstrap():
            await _record_bootstrap(kube, raw, step)
        case steps.CreateMarker():
            with suppress(Conflict):
                await kube.create(step.manifest)
        case steps.Annotate():
            metadata: Manifest = {"uid": step.uid, "annotations": dict(step.annotations), "labels": dict(step.labels)}
            await kube.patch(CLUSTER_KINDS[step.kind], namespace, step.name, {"metadata": metadata}, kind="merge")
        case steps.SetOwners():
            metadata = {"uid": step.uid, "resourceVersion": step.resource_version, "ownerReferences": list(step.owners)}
            await kube.patch(CLUSTER_KINDS[step.kind], namespace, step.name, {"metadata": metadata}, kind="merge")
        case steps.Delete():
            await _delete(executor, namespace, step)
        case steps.ExpandVolume():
            await _expand_volume(executor, namespace, step)
        case steps.RetainVolume():
            spec = {"metadata": {"uid": step.uid}, "spec": {"persistentVolumeReclaimPolicy": "Retain"}}
            await kube.patch(PVS, None, step.volume, spec, kind="merge")
        case steps.CopySecret() | steps.DeleteCopy() | steps.SetFinalizers():
            await _execute_client_step(executor, raw, step)
        case steps.AddMember() | steps.RemoveMember() | steps.PromoteMember() | steps.MoveLeader():
            await _send_etcd_request(executor, step)
        case steps.DisarmAlarm() | steps.CommitDatabase() | steps.FillLog() | steps.ChangeAuth():
            await _send_etcd_request(executor, step)
        case steps.EnableDowngrade() | steps.CancelDowngrade():
            await _send_etcd_request(executor, step)
        case steps.Defragment():
            async with executor.proxies.disconnected(executor.endpoints.get(step.member)):
                await _send_etcd_request(executor, step)
        case _:
            assert_never(step)


async def _send_etcd_request(executor: Executor, step: steps.EtcdStep) -> None:
    """Verify the target member's cluster ID, then send it the step's request.

    Pod IPs are reused, so without TLS a member of another cluster could respond at the same address.
    """
    if isinstance(step, steps.RemoveMember):
        # Drain first, so that the verification below is still current when the request is sent.
        await executor.proxies.drain(executor.endpoints.get(step.member))
    endpoint = await _verified_endpoint(executor, step.via_member)
    match step:
        case steps.AddMember():
            if step.cancel_downgrade_first:
                await executor.etcd.cancel_downgrade(endpoint)
            await executor.etcd.member_add(endpoint, (step.peer_url,), learner=True)
        case steps.RemoveMember():
            await executor.etcd.member_remove(endpoint, step.member_id)
        case steps.PromoteMember():
            await executor.etcd.member_promote(endpoint, step.member_id)
        case steps.MoveLeader():
            await executor.etcd.move_leader(endpoint, step.member_id)
        case steps.DisarmAlarm():
            await executor.etcd.disarm(endpoint, step.alarm)
        case steps.Defragment():
            await executor.etcd.defragment(endpoint)
        case steps.CommitDatabase():
            await executor.etcd.commit(endpoint)
        case steps.ChangeAuth():
            for change in step.changes:
                await executor.etcd.change_auth(endpoint, change)
        case steps.FillLog():
            for _ in range(step.entries):
                await executor.etcd.write_nothing(endpoint)
        case steps.EnableDowngrade():
            await executor.etcd.enable_downgrade(endpoint, step.version)
        case steps.CancelDowngrade():
            await executor.etcd.cancel_downgrade(endpoint)
        case _:
            assert_never(step)


async def _verified_endpoint(executor: Executor, member: str) -> Endpoint:
    """Return the member's endpoint if it reports this cluster's ID. Otherwise raise RequestNotSentError."""
    endpoint = executor.endpoints.get(member)
    if endpoint is None:
        raise RequestNotSentError(ErrorKind.UNAVAILABLE, f"member {member} is no longer running")
    try:
        report = await executor.etcd.status(endpoint)
    except EtcdError as error:
        raise RequestNotSentError(error.kind, error.message, detail=error.detail) from error
    if hex_id(report.cluster_id) != executor.cluster_id:
        raise RequestNotSentError(ErrorKind.UNAVAILABLE, f"member {member} belongs to a different etcd cluster")
    return endpoint


async def _apply(executor: Executor, manifest: Manifest, *, absent: bool) -> Manifest:
    """Apply the manifest. If `absent` is true, refuse to overwrite an unowned object that has the same name."""
    kube, metadata = executor.kube, manifest["metadata"]
    is_secret = manifest["kind"] == SECRETS.kind
    is_observed = any((live.kind, live.name) == (manifest["kind"], metadata["name"]) for live in executor.objects.all())
    if absent and not is_observed:
        create_only = {**manifest, "metadata": {**metadata, "resourceVersion": ABSENT_VERSION}}
        with suppress(Conflict):
            return await kube.apply(with_secret_type(create_only, None) if is_secret else create_only)
    if not absent and not is_secret:
        return await kube.apply(manifest)
    existing = await kube.get(resource_of(manifest), metadata["namespace"], metadata["name"])
    if absent and existing is not None:
        _check_ownership(KubeObject(manifest), KubeObject(existing))
    return await kube.apply(with_secret_type(manifest, existing) if is_secret else manifest)


def _record_mutation(desired: Manifest, live: Manifest, accepted: AcceptedMutations) -> None:
    key, digest = (desired["kind"], desired["metadata"]["name"]), KubeObject(desired).annotations.get(DIGEST)
    if digest is None or is_satisfied(desired, live):
        accepted.pop(key, None)
        return
    if accepted.get(key, ("", ""))[0] != digest:
        log.warning(
            "object.mutated",
            object=f"{key[0]} {key[1]}",
            hint="An admission webhook or policy may be changing this object.",
        )
    accepted[key] = (digest, write_version(KubeObject(live)))


def _check_ownership(desired: KubeObject, existing: KubeObject) -> None:
    shared_owners = {owner["uid"] for owner in desired.owners} & {owner["uid"] for owner in existing.owners}
    if shared_owners or existing.labels.get(CLUSTER_LABEL) == desired.labels[CLUSTER_LABEL]:
        return
    raise NameConflictError(
        f"{desired.kind} {desired.name} exists and does not belong to this EtcdCluster. "
        "The operator does not change it. Rename or remove that object."
    )


def _signing_time(executor: Executor) -> datetime:
    """Return the earlier of the local and the API server's time, so that a new certificate is valid immediately."""
    now = executor.clock.now()
    return min(now, executor.clock.local_now() or now)


def _issued_at(executor: Executor) -> str:
    """Return the time from which a Secret's age is calculated."""
    return executor.clock.now().isoformat(timespec="seconds")


async def _execute_certificate_step(executor: Executor, step: steps.CertificateStep) -> None:
    match step:
        case steps.IssueCA():
            await _issue_ca(executor, step)
        case steps.IssueLeaf():
            await _issue_leaf(executor, step)
        case steps.StoreRequestKeys():
            await _store_request_keys(executor, step)
        case steps.RequestCertificate():
            await _request_certificate(executor, step)
        case _:
            assert_never(step)


async def _issue_ca(executor: Executor, step: steps.IssueCA) -> None:
    name, now = ca_secret_name(step.desired, step.side), _signing_time(executor)
    lifetime = timedelta(seconds=step.desired.spec.tls.ca_duration.total_seconds())
    names = step.desired.names
    new_ca = generate_ca(ca_common_name(names, step.side), now, lifetime, namespace=names.namespace)
    if step.current_ca:
        ca_bundle = step.current_ca.start_rotation(new_ca)
    elif step.expired_ca:
        ca_bundle = step.expired_ca.replace_without_rotation(new_ca)
    else:
        ca_bundle = StoredCA(side=step.side, signer=new_ca)
    rotation = {rotate_annotation(step.side): step.rotation} if step.rotation else {}
    manifest = secret(step.desired, name, ca_bundle.data, issued_at=_issued_at(executor), rotation=rotation)
    await _apply(executor, manifest, absent=True)


async def _issue_leaf(executor: Executor, step: steps.IssueLeaf) -> None:
    request, now = step.request, _signing_time(executor)
    lifetime = timedelta(seconds=step.desired.spec.tls.certificate_duration.total_seconds())
    if step.previous:
        lifetime = min(lifetime, inspect(step.previous.cert_pem).not_after - now)
    leaf = issue(
        step.ca,
        common_name=request.common_name,
        now=now,
        lifetime=lifetime,
        dns_names=request.dns_names,
        ip_addresses=request.ip_addresses,
        server=request.server,
        client=True,
        key_pem=step.previous.key_pem if step.previous else None,
    )
    data = {"tls.crt": leaf.cert_pem, "tls.key": leaf.key_pem, **step.extra_data}
    manifest = secret(step.desired, request.secret, data, issued_at=_issued_at(executor))
    await _apply(executor, manifest, absent=True)


async def _store_request_keys(executor: Executor, step: steps.StoreRequestKeys) -> None:
    data = {name: key or generate_key() for name, key in step.keys.items()}
    manifest = secret(step.desired, step.desired.names.request_keys, data, issued_at=_issued_at(executor))
    await _apply(executor, manifest, absent=True)


async def _request_certificate(executor: Executor, step: steps.RequestCertificate) -> None:
    leaf = step.request.leaf
    key_pem = generate_key() if step.request.is_probe else step.key_pem
    csr_pem = signing_request(
        key_pem, common_name=leaf.common_name, dns_names=leaf.dns_names, ip_addresses=leaf.ip_addresses
    )
    name = step.request.name(step.key_pem)
    await executor.kube.create(certificate_request(step.desired, step.request, name=name, csr_pem=csr_pem))


async def _record_bootstrap(kube: Kube, raw: Manifest, step: steps.RecordBootstrap) -> None:
    """Add the bootstrap record to the existing status. The next reconcile updates the other fields."""
    bootstrap = {"clusterID": step.cluster_id, "id": step.bootstrap_id, "recordedAt": step.recorded_at}
    await kube.apply_status(status_manifest(raw, {**(raw.get("status") or {}), "bootstrap": bootstrap}))


async def _delete(executor: Executor, namespace: str, step: steps.Delete) -> None:
    if step.drain_first:
        await executor.proxies.drain(executor.endpoints.get(step.name))
    await executor.kube.delete(
        CERTIFICATEREQUESTS if step.kind == CERTIFICATEREQUESTS.kind else CLUSTER_KINDS[step.kind],
        namespace,
        step.name,
        uid=step.uid,
        propagation=step.propagation,
        grace=step.grace_seconds,
    )


async def _expand_volume(executor: Executor, namespace: str, step: steps.ExpandVolume) -> None:
    """Increase a claim's storage request, and record a rejection. Only the API server knows if the claim can expand."""
    patch = {"metadata": {"uid": step.uid}, "spec": {"resources": {"requests": {"storage": step.size}}}}
    try:
        await executor.kube.patch(PVCS, namespace, step.claim, patch, kind="merge")
    except (Forbidden, Invalid) as error:
        if isinstance(error, Forbidden) and error.namespace_terminating:
            raise
        log.info("claim.expansion_rejected", claim=step.claim, size=step.size, error=error.message)
        executor.resize_rejections[step.uid] = ResizeRejection(
            size=step.size, message=error.message, at=executor.clock.now()
        )
    else:
        executor.resize_rejections.pop(step.uid, None)


async def _execute_client_step(executor: Executor, raw: Manifest, step: steps.ClientStep) -> None:
    """Execute a client Secret step. A failure in another namespace is recorded, so that it blocks no other work."""
    kube = executor.kube
    if isinstance(step, steps.SetFinalizers):
        metadata = {**raw["metadata"], "uid": step.uid, "resourceVersion": step.resource_version}
        await set_finalizers(kube, ETCDCLUSTERS, metadata, step.finalizers)
        return
    try:
        match step:
            case steps.CopySecret() if step.uid:
                manifest = step.manifest
                await kube.apply({**manifest, "metadata": {**manifest["metadata"], "uid": step.uid}})
            case steps.CopySecret():
                await kube.create(step.manifest)  # Unlike apply, create cannot overwrite an unowned Secret.
            case steps.DeleteCopy():
                await kube.delete(SECRETS, *step.target, uid=step.uid)
    except (LeadershipLost, Conflict):
        raise
    except KubeError as error:
        log.info("client_secret.write_failed", secret="/".join(step.target), error=str(error))
        retry_delay = TRANSIENT_RETRY_DELAY if error.retryable else REJECTED_RETRY_DELAY
        message = "the API server did not respond" if error.retryable else error.message
        executor.delivery_rejections[step.target] = DeliveryRejection(
            message=message, retry_at=executor.clock.now() + retry_delay
        )
    else:
        executor.delivery_rejections.pop(step.target, None)
