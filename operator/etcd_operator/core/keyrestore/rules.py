"""Decides which objects in the scope are safe to restore.

Each check returns an *obstacle*, which is the reason to skip the object, or None. The preview prints the obstacle after
the object's name and a colon.
"""

from collections.abc import Container, Iterable, Iterator, Mapping

from etcd_operator.core.keyrestore import readability, volumes
from etcd_operator.core.keyrestore.changes import PlannedWrite, WritePlan
from etcd_operator.core.keyrestore.resources import Returns, decision_for
from etcd_operator.core.keyrestore.scope import ADOPTED_RESOURCES
from etcd_operator.core.keyrestore.state import Candidate, Undelete
from etcd_operator.core.keyspace.layout import (
    CLAIMS,
    IP_ADDRESSES,
    SERVICES,
    SYSTEM_NAMESPACE_KEY,
    VOLUMES,
    Location,
    name_of,
    printable,
)
from etcd_operator.core.keyspace.objects import StoredObject
from etcd_operator.core.keyspace.selection import RefusedError
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import list_names

_RECREATED = "controllers recreate such objects as needed."


def plan_undelete(state: Undelete) -> WritePlan:
    """Plan to create the objects without an obstacle, credentials and permissions first. Raises `RefusedError`."""
    comparison = state.comparison
    _check_same_kubernetes_cluster(state)
    _check_deletion_is_whole(state)
    returning = dict(_find_candidates(state))
    obstacles = {}
    for key, candidate in returning.items():
        if obstacle := next(filter(None, (check(state, candidate) for check in _OBJECT_CHECKS)), None):
            obstacles[key] = obstacle
    while True:
        returning = {key: candidate for key, candidate in returning.items() if key not in obstacles}
        if not (further := dict(_find_broken_dependencies(state, returning))):
            break
        obstacles |= further
    ordered = sorted(returning, key=lambda key: not decision_for(returning[key].resource).grants_access)
    creations = (PlannedWrite.creation(key, comparison.selected[key]) for key in ordered)
    return WritePlan(
        writes=[volumes.detach_from_stateful_set(state, change) for change in creations],
        skipped=[key for key in comparison.selected if key not in returning],
        obstacles=obstacles | dict(_describe_existing(state)),
        warnings=list(_find_warnings(state, returning, obstacles)),
        refusal=_describe_living_container(state, ordered),
    )


def _find_candidates(state: Undelete) -> Iterator[tuple[bytes, Candidate]]:
    comparison = state.comparison
    for key, facts in comparison.selected.items():
        if key not in comparison.live and not facts.has_lease and (location := comparison.layout.locate(key)):
            yield key, Candidate(key, location, facts.stored, is_named=key in state.scope.named)


def _find_broken_dependencies(state: Undelete, returning: Mapping[bytes, Candidate]) -> Iterator[tuple[bytes, str]]:
    for key, candidate in returning.items():
        if obstacle := next(filter(None, (check(state, candidate, returning) for check in _DEPENDENCY_CHECKS)), None):
            yield key, obstacle


def _describe_existing(state: Undelete) -> Iterator[tuple[bytes, str]]:
    for key, facts in state.comparison.selected.items():
        live = state.comparison.live.get(key)
        if live and live.is_terminating:
            yield key, f"it is still being deleted. {_advise_waiting(state)}"
        elif live and live.has_other_uid(facts):
            yield key, f"it was recreated with another UID. {volumes.describe_former_volume(state, key)}".rstrip()
        elif live:
            may_be_another = live.create_revision != facts.create_revision and not live.is_copy_of(facts)
            if may_be_another or key in state.scope.named:
                yield key, "it already exists."


def _advise_waiting(state: Undelete) -> str:
    """A terminating PVC keeps its data while a pod mounts it. The disk may be erased once the deletion completes."""
    if not state.unretained_volumes:
        return "Try again when it is gone."
    names = list_names(state.unretained_volumes, limit=3)
    return f"To keep the data, set the reclaim policy of {names} to Retain now. Try again when the deletion has ended."


def _find_warnings(state: Undelete, returning: Mapping[bytes, Candidate], skipped: Iterable[bytes]) -> Iterator[str]:
    restored_resources = {candidate.resource for candidate in returning.values()}
    skipped_resources = set(map(state.comparison.resource_of, skipped))
    if "networkpolicies" in skipped_resources and not restored_resources.isdisjoint(ADOPTED_RESOURCES):
        yield "Workloads will start without a skipped NetworkPolicy that may protect them."
    if not state.is_exact and not state.scope.named >= returning.keys():
        yield "The list may include objects that were deleted on purpose. Check it for revoked credentials."
    if any(candidate.is_custom for candidate in returning.values()):
        yield "Controllers may repeat or undo work when they see the restored custom resources."
    if VOLUMES in restored_resources or CLAIMS in skipped_resources:
        yield "The files on a deleted PersistentVolume are not restored."


# --- The whole request


def _check_same_kubernetes_cluster(state: Undelete) -> None:
    """One etcd cluster can serve another Kubernetes cluster under the same prefix after its keys were deleted."""
    key = state.scope.prefix + SYSTEM_NAMESPACE_KEY
    live, old = state.live(key), state.backed_up(key)
    if live and old and live.uid != old.uid:
        raise RefusedError(
            f"The keys under {printable(state.scope.prefix)} in the backup are from another Kubernetes cluster: the "
            "namespace kube-system has another UID. Choose a later backup, or replace all keys with restore --prefix."
        )


def _check_deletion_is_whole(state: Undelete) -> None:
    """A Namespace or a CRD is deleted over many revisions. All of them must lie between the backup and now."""
    for key in sorted(state.scope.containers):
        name, live, old = state.comparison.describe(key), state.live(key), state.backed_up(key)
        if live and live.deleted_at:
            raise RefusedError(
                f"{name} is still being deleted, so Kubernetes would delete the restored objects too. "
                + _advise_waiting(state)
            )
        if old and old.deleted_at:
            raise RefusedError(
                f"In the backup, {name} was already being deleted. Choose a backup or a time from before "
                f"{timestamp(old.deleted_at)}."
            )


def _describe_living_container(state: Undelete, missing: list[bytes]) -> str:
    """Refuse a Namespace or a CRD that was never deleted. Its missing contents were probably deleted on purpose.

    The create revision reveals a deletion even if the UID is unchanged, so an interrupted undelete can be repeated.
    """
    comparison = state.comparison
    for key in sorted(state.scope.containers):
        if key in comparison.live and comparison.live[key].create_revision == comparison.selected[key].create_revision:
            names = list_names(list(map(comparison.describe, missing)), limit=3)
            advice = f"These objects are missing: {names}. Name the ones to restore, or select their type."
            if not missing:
                advice = "Name the deleted objects, or choose an earlier backup or time to list them."
            return f"{comparison.describe(key)} has not been deleted since the backup. {advice}"
    return ""


# --- One object


def _check_api_server(state: Undelete, candidate: Candidate) -> str | None:
    """Skip an object of an aggregated API, until the user has said that its server belongs to this cluster."""
    if candidate.location.prefix == state.scope.prefix:
        return None
    flags = f"--prefix {printable(candidate.location.prefix[:-1])} --resource {candidate.resource}"
    if namespace := candidate.location.namespace:
        flags += f" --kube-namespace {namespace}"
    return f"an aggregated API server stores it. Undelete it afterward from the same point, with {flags}."


def _check_generated(state: Undelete, candidate: Candidate) -> str | None:
    """Skip objects that controllers recreate. A stale pod displaces a real replica, and its IP may be reused."""
    stored = candidate.stored
    if candidate.resource in ("pods", "endpointslices"):
        return _RECREATED if stored is None or stored.owner_uids else None
    if candidate.resource == "endpoints":
        service = state.backed_up(candidate.location._replace(resource=SERVICES).key(name_of(candidate.key)))
        if service is None:
            return candidate.unless_named("its addresses may belong to other pods.")
        return _RECREATED if service.selector else None
    return None


def _check_not_terminating(state: Undelete, candidate: Candidate) -> str | None:
    if candidate.stored and candidate.stored.deleted_at:
        return f"it was already being deleted in the backup, since {timestamp(candidate.stored.deleted_at)}."
    return None


def _check_dependents_are_gone(state: Undelete, candidate: Candidate) -> str | None:
    """While a dependent is terminating, even a restarted garbage collector caches its missing owner as deleted."""
    key = state.terminating_by_owner_uid.get(candidate.stored.uid) if candidate.stored else None
    if key is None:
        return None
    return f"its dependent {state.comparison.describe(key)} is still being deleted. {_advise_waiting(state)}"


def _check_decision(state: Undelete, candidate: Candidate) -> str | None:
    decision, stored = decision_for(candidate.resource), candidate.stored
    if decision.returns is Returns.NEVER:
        return decision.effect
    if decision.needs_content and stored is None:
        return candidate.unless_named("it is encrypted, so it cannot be checked for conflicts.")
    is_idle = stored is not None and stored.is_idle
    is_alone = not state.live_objects("pods", candidate.location.namespace)
    is_allowed = {
        Returns.ALWAYS: True,
        Returns.IF_IDLE: is_idle,
        Returns.IF_IDLE_OR_EXACT: is_idle or state.is_exact,
        Returns.IF_EXACT_OR_ALONE: state.is_exact or is_alone,
        Returns.IF_NAMED: False,
    }
    return None if is_allowed[decision.returns] else candidate.unless_named(decision.effect)


def _check_not_revoked(state: Undelete, candidate: Candidate) -> str | None:
    """Skip credentials and permissions in a Namespace that was undeleted before. They may have been revoked since."""
    if candidate.is_named or not decision_for(candidate.resource).grants_access:
        return None
    comparison = state.comparison
    for key in filter(state.is_alive, state.scope.containers & set(candidate.location.containers)):
        if comparison.live[key].create_revision != comparison.selected[key].create_revision:
            return "its namespace was undeleted before, so it may have been revoked since. Name it or its type."
    return None


def _check_addresses(state: Undelete, candidate: Candidate) -> str | None:
    """Skip a Service whose IP or node port is in use. The API server would report the conflict only in an event."""
    if candidate.resource != SERVICES:
        return None
    if candidate.stored is None or (candidate.stored.addresses and state.has_encrypted_allocations):
        return "its addresses cannot be reserved, because Services are encrypted. Create it from its manifest."
    for address in sorted(candidate.stored.addresses, key=str):
        name = f"node port {address}" if isinstance(address, int) else f"address {address}"
        if other := state.service_by_address.get(address):
            return f"{state.comparison.describe(other)} has taken its {name}. Create it from its manifest."
        allocation = state.live(Location(state.scope.prefix, IP_ADDRESSES).key(str(address)))
        if allocation and allocation.parent != f"{SERVICES}/{candidate.location.namespace}/{name_of(candidate.key)}":
            return f"its {name} is allocated to {printable(allocation.parent.encode())}. Create it from its manifest."
    return None


def _check_hosts(state: Undelete, candidate: Candidate) -> str | None:
    """Skip an Ingress whose host a new Ingress uses. Ingress controllers usually prefer the older object."""
    hosts = candidate.stored.hosts if candidate.stored else frozenset()
    for key, live in state.newcomers["ingresses"].items() if hosts else ():
        if live is None or live.hosts & hosts:
            return candidate.unless_named(f"it can take a host name from the new {state.comparison.describe(key)}.")
    return None


def _check_adopts_nothing(state: Undelete, candidate: Candidate) -> str | None:
    """Skip a workload that would adopt live objects and replace them, unless its own deletion orphaned them."""
    workload, adopted = candidate.stored, ADOPTED_RESOURCES.get(candidate.resource, "")
    for key, live in state.live_objects(adopted, candidate.location.namespace).items():
        if live and (live.controller_uid or live.is_idle or live.deleted_at):
            continue
        if live is None or workload is None or not workload.selector:  # It is encrypted, or has only expressions.
            return candidate.unless_named(f"it may take over {state.comparison.describe(key)}.")
        old = state.backed_up(key)
        was_orphaned = state.is_exact and old is not None and (old.uid, old.controller_uid) == (live.uid, workload.uid)
        if _adopts(workload, live) and not was_orphaned:
            return f"it would take over {state.comparison.describe(key)}. Create it from its current manifest."
    return None


def _check_not_adopted(state: Undelete, candidate: Candidate) -> str | None:
    for resource in (resource for resource, adopted in ADOPTED_RESOURCES.items() if adopted == candidate.resource):
        for key, live in state.live_objects(resource, candidate.location.namespace).items():
            if live and candidate.stored and _adopts(live, candidate.stored):
                return f"{state.comparison.describe(key)} would adopt it, and could delete a running pod instead."
    return None


def _adopts(workload: StoredObject, other: StoredObject) -> bool:
    return not other.controller_uid and not other.is_idle and workload.selector <= other.labels


_OBJECT_CHECKS = (
    _check_api_server,
    _check_generated,
    _check_not_terminating,
    _check_dependents_are_gone,
    volumes.check_disk,
    _check_addresses,
    _check_hosts,
    _check_adopts_nothing,
    _check_not_adopted,
    _check_decision,
    _check_not_revoked,
    readability.check_custom_version,
    readability.check_encoding,
)


# --- Dependencies between the restored objects


def _check_containers(state: Undelete, candidate: Candidate, returning: Container[bytes]) -> str | None:
    comparison = state.comparison
    for key in candidate.location.containers:
        live = comparison.live.get(key)
        if live and live.is_terminating:
            return f"{comparison.describe(key)} is still being deleted. {_advise_waiting(state)}"
        if live is None and key in comparison.backup and key not in returning:  # An aggregated API has no CRD.
            cause = "is skipped too." if key in comparison.selected else "does not exist. Name it too."
            return f"{comparison.describe(key)} {cause}"
    return None


def _check_owners(state: Undelete, candidate: Candidate, returning: Container[bytes]) -> str | None:
    """The garbage collector deletes an object as soon as none of its owners exists, and not before."""
    stored = candidate.stored
    if stored is None or not stored.owner_uids:
        return None
    owners = {uid: key for uid in stored.owner_uids if (key := state.scope.key_by_uid.get(uid))}
    alive = {uid for uid, key in owners.items() if state.is_alive(key)}
    is_dependent = candidate.key not in state.scope.requested and stored.volume is None
    if stored.controller_uid in alive or (alive and is_dependent):
        return candidate.unless_named("its owner exists, and recreates it if needed.")
    if alive or any(key in returning for key in owners.values()):
        return None
    # If the garbage collector deletes a PVC, its disk may be erased, so the user cannot override this.
    if len(owners) < len(stored.owner_uids) and not stored.volume_name:
        return candidate.unless_named("its owner is unknown or encrypted, so Kubernetes may delete it again.")
    return "its owner is not restored, so Kubernetes would delete it again."


_DEPENDENCY_CHECKS = (
    _check_containers,
    _check_owners,
    volumes.check_claim_of_volume,
    volumes.check_volume_of_claim,
    volumes.check_claims_of_stateful_set,
    readability.check_conversion,
)
