"""Computes the `DesiredCluster`: the spec that the members run, and the target of a rolling restart.

The stored records are the starting point. Later edits of the user's spec become the target.
"""

from dataclasses import replace
from typing import Any

from etcd_operator.api import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.state.ca import sides_to_restart_for, trust_digest
from etcd_operator.controllers.cluster.state.desired.adoption import adopted_spec, founding_incarnation, last_seen_spec
from etcd_operator.controllers.cluster.state.desired.revision import problems, revision_of, settled_json, target_spec
from etcd_operator.controllers.cluster.state.desired.upgrade import (
    has_raised_versions,
    has_saved_snapshots,
    index_of_snapshots,
    log_version_after,
    log_version_of_adopted,
    must_restart_first,
    newest_begun,
    no_way_back,
    upgrade_problem,
    with_snapshots,
)
from etcd_operator.controllers.cluster.state.desired.volume_sizes import size_of_new_volumes
from etcd_operator.controllers.cluster.state.external_addresses import outside_names
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.records.cluster import (
    Proof,
    annotations,
    foundation,
    is_terminating,
    recorded_restore_history,
    volume_records,
)
from etcd_operator.controllers.cluster.state.records.members import (
    preserved_records,
    recorded_recovery,
    recorded_restore,
    recorded_restored,
    recorded_reverted_rollout,
    seats,
)
from etcd_operator.core.kube.names import RESTART, REVISION, Manifest
from etcd_operator.core.kube.views import is_ready, secret_data


def blueprint(seen: Observation, proven: Proof) -> DesiredCluster:
    """Compute the desired state from the stored records, or from the user's spec for a new cluster."""
    cluster_record = foundation(seen)
    records = {name: record for name, record in volume_records(seen).items() if record.cluster_id == proven.cluster_id}
    if cluster_record is not None:
        spec, bootstrap_id = cluster_record.spec, cluster_record.bootstrap_id
    elif proven.cluster_id and records:
        spec = adopted_spec(seen, records)
        bootstrap_id = founding_incarnation(seen, spec, records, proven.cluster_id)
    elif (bootstrap := seen.cluster.status.bootstrap) and bootstrap.cluster_id == proven.cluster_id:
        spec, bootstrap_id = last_seen_spec(seen), bootstrap.incarnation
    else:
        spec, bootstrap_id = seen.cluster.spec, seen.fresh_incarnation
    restart = cluster_record.restart if cluster_record else _restart(seen)
    revision = (cluster_record.revision if cluster_record else "") or revision_of(settled_json(spec), restart)
    base = DesiredCluster(
        names=seen.names,
        uid=seen.cluster.metadata.uid,
        spec=_with_live_fields(seen, spec, founded=bool(proven.cluster_id)),
        applied_spec=settled_json(spec),
        revision=revision,
        template_revision=revision,
        target_revision=revision,
        revisions=cluster_record.revisions if cluster_record else {},
        restart=restart,
        log_version=cluster_record.log_version if cluster_record else log_version_of_adopted(proven, spec.version),
        log_index=cluster_record.log_index if cluster_record else 0,
        members=seen.names.members(spec.members),
        bootstrap_id=bootstrap_id,
        cluster_id=proven.cluster_id,
        recorded_at=proven.recorded_at,
        recovery=recorded_recovery(seen) if proven.cluster_id else None,
        restore=recorded_restore(seen),
        restored=recorded_restored(seen),
        preserved_records=preserved_records(seen),
        restore_history=recorded_restore_history(seen, proven.cluster_id),
        outside=outside_names(seen),
        operator_namespace=seen.operator_namespace,
        peer_authority=_authority_digest(seen, seen.names.peer_certificate),
        client_authority=_authority_digest(seen, seen.names.server_certificate),
    )
    if not proven.cluster_id:
        return base
    member_records = seats(seen, base, records)
    desired = _on_the_way(seen, replace(base, members=seen.names.sorted(member_records), member_records=member_records))
    return replace(desired, template_revision=_template_revision(seen, desired))


def _on_the_way(observed: Observation, desired: DesiredCluster) -> DesiredCluster:
    """Set the target revision, and make it the applied revision once all members run it.

    An invalid spec or unsupported version change clears the target, so no member changes until the spec is corrected.
    An upgrade that can no longer be reverted is completed first.
    """
    next_spec, restart = target_spec(observed.cluster.spec, desired.spec), _restart(observed) or desired.restart
    if no_way_back(observed, desired, next_spec):
        next_spec = newest_begun(desired)
    index, desired = desired.log_index, replace(desired, log_index=0)
    if settled_json(next_spec) == settled_json(desired.spec) and restart == desired.restart:
        return desired
    target = revision_of(settled_json(next_spec), restart)
    reverted = recorded_reverted_rollout(observed)
    if reverted is not None and reverted.revision == target:
        return replace(desired, target_revision="", reverted=reverted)
    is_in_progress = any(desired.revision_of(member) == target for member in desired.members)
    if problems(next_spec) or (not is_in_progress and upgrade_problem(observed, desired.spec, next_spec)):
        return replace(desired, target_revision="")
    log_version, needs_snapshots = log_version_after(desired, next_spec.version), must_restart_first(desired, next_spec)
    if needs_snapshots:
        target = revision_of(settled_json(with_snapshots(desired.spec)), f"{restart}, before {next_spec.version}")
        has_started = any(desired.revision_of(member) == target for member in desired.members)
        if not has_started and not has_raised_versions(observed, desired):
            return desired
        next_spec, restart, log_version = with_snapshots(desired.spec), desired.restart, ""
    all_updated = all(
        desired.revision_of(member) == target and _is_current(observed, desired, member) for member in desired.members
    )
    if all_updated and needs_snapshots and not has_saved_snapshots(observed, desired, index):
        desired = replace(desired, log_index=index or index_of_snapshots(observed, desired))
    elif all_updated:
        updated_cluster = replace(
            desired,
            spec=next_spec,
            applied_spec=settled_json(next_spec),
            revision=target,
            target_revision=target,
            restart=restart,
            log_version=log_version,
        )
        # Continue directly to 3.7, so that no other operation, such as a scale-up, runs between the two restarts.
        return _on_the_way(observed, updated_cluster) if desired.log_version and not log_version else updated_cluster
    if target in observed.refused_pods:
        return _never_begun(desired, target)
    desired = replace(desired, revisions={**desired.revisions, target: next_spec}, target_revision=target)
    return _joining_as_wanted(observed, desired) if desired.in_memory else desired


def requested_revision(observed: Observation, desired: DesiredCluster) -> str:
    """Return the revision of the user's current spec and restart annotation."""
    spec = target_spec(observed.cluster.spec, desired.spec)
    return revision_of(settled_json(spec), _restart(observed) or desired.restart)


def _never_begun(desired: DesiredCluster, rejected_revision: str) -> DesiredCluster:
    """Clear the target, and return the members that were assigned the rejected revision to the applied spec."""
    records = {
        name: replace(record, revision="") if record.revision == rejected_revision else record
        for name, record in desired.member_records.items()
    }
    return replace(desired, member_records=records, target_revision="")


def _joining_as_wanted(observed: Observation, desired: DesiredCluster) -> DesiredCluster:
    """Assign the target revision to joining members. With in-memory storage, a member restarts by being replaced.

    After the first member gets the target, the next ones get it only once one of them responds. If all other members
    run the target, a joining member must run it too, because etcd may have raised the cluster version.
    """
    target = desired.target_revision
    new_records = {
        name: record for name, record in desired.member_records.items() if record.joining and not record.revision
    }
    others = [member for member in desired.members if member not in new_records]
    updated_members = [member for member in others if desired.revision_of(member) == target]
    target_responds = any((answer := observed.answers.get(member)) and answer.status for member in updated_members)
    if updated_members and updated_members != others and not target_responds:
        return desired
    return replace(
        desired,
        member_records={
            **desired.member_records,
            **{name: replace(record, revision=target) for name, record in new_records.items()},
        },
    )


def _template_revision(observed: Observation, desired: DesiredCluster) -> str:
    """Choose the pod template's revision: that of the member that needs a new pod, otherwise the applied one.

    A pod that is recreated for another reason during a rollout therefore uses a spec that is known to work. A withdrawn
    revision is never chosen, because the API server might reject it forever. Without a target, every member keeps its
    revision.
    """
    pods = {member: observed.objects.pods.get(member) for member in desired.members}
    usable = (
        {desired.revision, desired.target_revision}
        if desired.target_revision
        else {desired.revision, *desired.revisions}
    )
    for member, pod in pods.items():
        if pod is None or is_terminating(pod):
            return desired.revision_of(member) if desired.revision_of(member) in usable else desired.revision
    for member, pod in pods.items():
        if pod is not None and is_outdated(desired, member, pod) and desired.revision_of(member) in usable:
            return desired.revision_of(member)
    return desired.revision


def is_outdated(desired: DesiredCluster, member: str, pod: Manifest) -> bool:
    """Whether the pod has the wrong revision, predates its configuration file, or must restart for a CA rotation."""
    pod_revision = annotations(pod).get(REVISION, desired.revision_of(member))  # It may be stripped from every pod.
    return (
        desired.member_record(member).replaces(pod)
        or pod_revision != desired.revision_of(member)
        or bool(sides_to_restart_for(desired, pod))
    )


def _is_current(observed: Observation, desired: DesiredCluster, member: str) -> bool:
    pod = observed.objects.pods.get(member)
    return pod is not None and is_ready(pod) and not is_terminating(pod) and not is_outdated(desired, member, pod)


def _restart(observed: Observation) -> str:
    return observed.cluster.metadata.annotations.get(RESTART, "")


def _authority_digest(observed: Observation, name: str) -> str:
    """Return the digest of the CA bundle in the certificate Secret `name`."""
    return trust_digest(secret_data(observed.objects.secrets.get(name)).get("ca.crt", b""))


def refounded(observed: Observation) -> DesiredCluster:
    """Return the desired state for retrying an abandoned bootstrap, with the user's spec and a new bootstrap ID."""
    spec = observed.cluster.spec
    return DesiredCluster(
        names=observed.names,
        uid=observed.cluster.metadata.uid,
        spec=spec,
        applied_spec=settled_json(spec),
        members=observed.names.members(spec.members),
        bootstrap_id=observed.fresh_incarnation,
        revision=(revision := revision_of(settled_json(spec), _restart(observed))),
        template_revision=revision,
        target_revision=revision,
        restart=_restart(observed),
        operator_namespace=observed.operator_namespace,
    )


def _with_live_fields(observed: Observation, running_spec: EtcdClusterSpec, *, founded: bool) -> EtcdClusterSpec:
    """Update the running spec with the fields that need no restart. After bootstrap, they include `members`.

    The volume size comes from the immutable claim template. The user's size applies when the StatefulSet is recreated.
    """
    user_spec, user_tls = observed.cluster.spec, observed.cluster.spec.tls
    client_updates: dict[str, Any] = {
        "extra_sans": user_tls.client.extra_sans,
        "rotation_grace": user_tls.client.rotation_grace,
    }
    client, peer = running_spec.tls.client, running_spec.tls.peer
    if "Off" not in (client.mode, user_tls.client.mode):
        client_updates |= {"mode": user_tls.client.mode, "secret_ref": user_tls.client.secret_ref}
    if "Off" not in (peer.mode, user_tls.peer.mode):
        peer = peer.model_copy(update={"mode": user_tls.peer.mode, "secret_ref": user_tls.peer.secret_ref})
    tls = running_spec.tls.model_copy(
        update={
            "client": client.model_copy(update=client_updates),
            "peer": peer,
            "certificate_duration": user_tls.certificate_duration,
            "renew_before": user_tls.renew_before,
            "authority_duration": user_tls.authority_duration,
            "authority_renew_before": user_tls.authority_renew_before,
        }
    )
    storage = running_spec.storage.model_copy(update={"deletion_policy": user_spec.storage.deletion_policy})
    if founded and running_spec.storage.medium == "Disk":
        template_size = size_of_new_volumes(observed.objects.stateful_sets.get(observed.names.stateful_set))
        storage = storage.model_copy(update={"size": template_size or user_spec.storage.size})
    members = user_spec.members if founded else running_spec.members
    other_updates = {"proxy": user_spec.proxy, "access": user_spec.access, "bootstrap": user_spec.bootstrap}
    return running_spec.model_copy(update={"tls": tls, "storage": storage, "members": members, **other_updates})
