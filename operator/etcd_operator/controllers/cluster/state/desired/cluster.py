"""The cluster as it is to stand now: what its members run, and what they are to be restarted for.

Pure. Judged from what was founded and what volumes record; what the user wrote since takes its turn.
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
    """The cluster as it is to stand now, from what was founded, or from the user's spec where nothing was."""
    found = foundation(seen)
    records = {name: record for name, record in volume_records(seen).items() if record.cluster_id == proven.cluster_id}
    if found is not None:
        spec, incarnation = found.spec, found.bootstrap_id
    elif proven.cluster_id and records:
        spec = adopted_spec(seen, records)
        incarnation = founding_incarnation(seen, spec, records, proven.cluster_id)
    elif (told := seen.cluster.status.bootstrap) and told.cluster_id == proven.cluster_id:
        spec, incarnation = last_seen_spec(seen), told.incarnation
    else:
        spec, incarnation = seen.cluster.spec, seen.fresh_incarnation
    restart = found.restart if found else _restart(seen)
    revision = (found.revision if found else "") or revision_of(settled_json(spec), restart)
    base = DesiredCluster(
        names=seen.names,
        uid=seen.cluster.metadata.uid,
        spec=_with_live_fields(seen, spec, founded=bool(proven.cluster_id)),
        applied_spec=settled_json(spec),
        revision=revision,
        template_revision=revision,
        target_revision=revision,
        revisions=found.revisions if found else {},
        restart=restart,
        log_version=found.log_version if found else log_version_of_adopted(proven, spec.version),
        log_index=found.log_index if found else 0,
        members=seen.names.members(spec.members),
        bootstrap_id=incarnation,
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
    taken = seats(seen, base, records)
    plan = _on_the_way(seen, replace(base, members=seen.names.sorted(taken), member_records=taken))
    return replace(plan, template_revision=_template_revision(seen, plan))


def _on_the_way(observed: Observation, desired: DesiredCluster) -> DesiredCluster:
    """The blueprint with the spec that the members are to be restarted for; with it as the applied one when all were.

    A spec that cannot work, or cannot follow the one that runs, is nobody's target, and neither is the one before: all
    stays as it is until the spec is corrected. An upgrade that cannot be withdrawn any more is finished before that.
    """
    wanted, restart = target_spec(observed.cluster.spec, desired.spec), _restart(observed) or desired.restart
    if no_way_back(observed, desired, wanted):
        wanted = newest_begun(desired)
    index, desired = desired.log_index, replace(desired, log_index=0)
    if settled_json(wanted) == settled_json(desired.spec) and restart == desired.restart:
        return desired
    target = revision_of(settled_json(wanted), restart)
    reverted = recorded_reverted_rollout(observed)
    if reverted is not None and reverted.revision == target:
        return replace(desired, target_revision="", reverted=reverted)
    accepted = any(desired.revision_of(member) == target for member in desired.members)
    if problems(wanted) or (not accepted and upgrade_problem(observed, desired.spec, wanted)):
        return replace(desired, target_revision="")
    log_version, prepares = log_version_after(desired, wanted.version), must_restart_first(desired, wanted)
    if prepares:
        target = revision_of(settled_json(with_snapshots(desired.spec)), f"{restart}, before {wanted.version}")
        begun = any(desired.revision_of(member) == target for member in desired.members)
        if not begun and not has_raised_versions(observed, desired):
            return desired
        wanted, restart, log_version = with_snapshots(desired.spec), desired.restart, ""
    current = all(
        desired.revision_of(member) == target and _is_current(observed, desired, member) for member in desired.members
    )
    if current and prepares and not has_saved_snapshots(observed, desired, index):
        desired = replace(desired, log_index=index or index_of_snapshots(observed, desired))
    elif current:
        done = replace(
            desired,
            spec=wanted,
            applied_spec=settled_json(wanted),
            revision=target,
            target_revision=target,
            restart=restart,
            log_version=log_version,
        )
        # Straight on to 3.7: nothing else, such as another member, comes between the two restarts.
        return _on_the_way(observed, done) if desired.log_version and not log_version else done
    if target in observed.refused_pods:
        return _never_begun(desired, target)
    desired = replace(desired, revisions={**desired.revisions, target: wanted}, target_revision=target)
    return _joining_as_wanted(observed, desired) if desired.in_memory else desired


def requested_revision(observed: Observation, desired: DesiredCluster) -> str:
    """Return the revision of the user's current spec and restart annotation."""
    spec = target_spec(observed.cluster.spec, desired.spec)
    return revision_of(settled_json(spec), _restart(observed) or desired.restart)


def _never_begun(desired: DesiredCluster, refused: str) -> DesiredCluster:
    """The blueprint without a target; a member whose file was changed for the refused one gets its former file back."""
    seats = {
        name: replace(seat, revision="") if seat.revision == refused else seat
        for name, seat in desired.member_records.items()
    }
    return replace(desired, member_records=seats, target_revision="")


def _joining_as_wanted(observed: Observation, desired: DesiredCluster) -> DesiredCluster:
    """The blueprint in which a member that joins anew runs what is wanted.

    In memory a restart is a replacement: the member that restarts is the one that joins. Not before the first that runs
    it answers; where all others run it, nothing else may join, as etcd may have raised its cluster version.
    """
    target = desired.target_revision
    new = {name: seat for name, seat in desired.member_records.items() if seat.joining and not seat.revision}
    others = [member for member in desired.members if member not in new]
    running = [member for member in others if desired.revision_of(member) == target]
    proved = any((answer := observed.answers.get(member)) and answer.status for member in running)
    if running and running != others and not proved:
        return desired
    return replace(
        desired,
        member_records={
            **desired.member_records,
            **{name: replace(seat, revision=target) for name, seat in new.items()},
        },
    )


def _template_revision(observed: Observation, desired: DesiredCluster) -> str:
    """What the next pod is made from: the revision of the member that lacks one, or the applied one.

    So a pod that is made for any other reason while members restart is one that is known to work. Never that of a
    change that was withdrawn: what the API server refused in it would be refused for ever. While nothing is to be
    reached, every member keeps what it runs.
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
    """Whether a pod was made from another spec than its member's file, or read that file before it was changed.

    Or trusts other authorities than it should, while one is rotated.
    """
    made_from = annotations(pod).get(REVISION, desired.revision_of(member))  # something may strip it from every pod
    return (
        desired.member_record(member).replaces(pod)
        or made_from != desired.revision_of(member)
        or bool(sides_to_restart_for(desired, pod))
    )


def _is_current(observed: Observation, desired: DesiredCluster, member: str) -> bool:
    pod = observed.objects.pods.get(member)
    return pod is not None and is_ready(pod) and not is_terminating(pod) and not is_outdated(desired, member, pod)


def _restart(observed: Observation) -> str:
    return observed.cluster.metadata.annotations.get(RESTART, "")


def _authority_digest(observed: Observation, name: str) -> str:
    """A digest of the authorities that pods mount beside their certificate."""
    return trust_digest(secret_data(observed.objects.secrets.get(name)).get("ca.crt", b""))


def refounded(observed: Observation) -> DesiredCluster:
    """A new incarnation from the user's spec: the next try of a bootstrap that was given up."""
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


def _with_live_fields(observed: Observation, running: EtcdClusterSpec, *, founded: bool) -> EtcdClusterSpec:
    """The running spec with what applies at once; of a founded cluster that is the number of members as well.

    New volumes have the size that the StatefulSet stands for, which nobody can change: the user's when it is made anew.
    """
    wanted, now = observed.cluster.spec, observed.cluster.spec.tls
    at_once: dict[str, Any] = {"extra_sans": now.client.extra_sans, "rotation_grace": now.client.rotation_grace}
    client, peer = running.tls.client, running.tls.peer
    if "Off" not in (client.mode, now.client.mode):
        at_once |= {"mode": now.client.mode, "secret_ref": now.client.secret_ref}
    if "Off" not in (peer.mode, now.peer.mode):
        peer = peer.model_copy(update={"mode": now.peer.mode, "secret_ref": now.peer.secret_ref})
    tls = running.tls.model_copy(
        update={
            "client": client.model_copy(update=at_once),
            "peer": peer,
            "certificate_duration": now.certificate_duration,
            "renew_before": now.renew_before,
            "authority_duration": now.authority_duration,
            "authority_renew_before": now.authority_renew_before,
        }
    )
    storage = running.storage.model_copy(update={"deletion_policy": wanted.storage.deletion_policy})
    if founded and running.storage.medium == "Disk":
        made = size_of_new_volumes(observed.objects.stateful_sets.get(observed.names.stateful_set))
        storage = storage.model_copy(update={"size": made or wanted.storage.size})
    members = wanted.members if founded else running.members
    beside = {"proxy": wanted.proxy, "access": wanted.access, "bootstrap": wanted.bootstrap}
    return running.model_copy(update={"tls": tls, "storage": storage, "members": members, **beside})
