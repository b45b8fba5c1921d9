"""The status of an ApiServerBinding, from one observation and what came of it.

Pure. Times of conditions are carried over from the status that stands while the condition does.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Any

from etcd_operator.api import ApiServerBindingStatus, InstanceStatus
from etcd_operator.controllers.binding.plan.problem import Obstacle, cluster_name, target_name
from etcd_operator.controllers.binding.plan.rules import COMPARED, holds_claim
from etcd_operator.controllers.binding.state.client_config import AUTHORITY, Wiring, was_given
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.kube.conditions import ConditionState, Status, as_json, conditions
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import is_ready
from etcd_operator.core.pki.digests import certificate_digest


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """What is told: a condition's state, one word, a few words, a sentence; needs_person: nothing here cures it."""

    bound: Status
    reason: str
    summary: str
    message: str
    needs_person: bool = False


def verdict(
    observed: Observation,
    wanted: Wiring | None,
    stands: Obstacle | None,
    instances: tuple[InstanceStatus, ...],
    *,
    pending: bool,
    note: str = "",
) -> Verdict:
    """What has become of the binding.

    pending: something was written in this round, or is about to be; note: what is waited for, where that is known.
    """
    ready, total = _count(observed, instances)
    if stands is not None:
        bound = bool(wanted and total and ready == total) and stands.reason != "TargetTaken"  # by the other binding
        uses: Status = "Unknown" if observed.unreachable else "True" if bound else "False"
        return Verdict(
            bound=uses,
            reason=stands.reason,
            summary=stands.summary,
            message=stands.message,
            needs_person=not stands.waits,
        )
    if observed.binding.spec.target.manual is not None:
        return Verdict(
            bound="Unknown",
            reason="Manual",
            summary="Set status.arguments by hand",
            message="nobody here sees the API server: give it status.arguments, and the files of the Secret that"
            " status.secretName names",
        )
    if not pending and ready == total and all(each.bound for each in instances):
        running = f"all {total} instances use" if total else "it runs no instance; each will use"
        return Verdict(bound="True", reason="Bound", summary="Bound", message=f"{running} {cluster_name(observed)}")
    if pending and wanted and observed.workload is not None and _is_looked_at(observed, wanted):
        return Verdict(
            bound="False",
            reason="Checking",
            summary="Checking",
            message=f"{target_name(observed.binding)} is left as it is until {cluster_name(observed)} was looked at",
        )
    return Verdict(
        bound="False",
        reason="RollingOut",
        summary=f"Rolling out: {ready} of {total}",
        message=f"{ready} of {total} instances are ready and use {cluster_name(observed)}"
        f"{f'; {note}' if note else _why_not(observed, instances)}",
    )


def _is_looked_at(observed: Observation, wanted: Wiring) -> bool:
    """Whether the API server was not given its wiring yet: it is as soon as its arguments stand in the status."""
    standing = observed.binding.status
    told = standing.arguments == wanted.arguments and all(each.reason != "Checking" for each in standing.conditions)
    return not told and not was_given(observed, wanted)


def instances(observed: Observation, wanted: Wiring | None) -> tuple[InstanceStatus, ...]:
    """The API server's pods that are not ending, by name."""
    staying = [pod for pod in observed.pods if not pod["metadata"].get("deletionTimestamp")]
    return tuple(sorted((_instance(observed, pod, wanted) for pod in staying), key=lambda each: each.name))


def status(
    seen: Observation,
    wanted: Wiring | None,
    told: Verdict,
    pods: tuple[InstanceStatus, ...],
    *,
    allowed: bool,
    settled: bool = True,
) -> ApiServerBindingStatus:
    """Everything that was observed. settled: nothing is waited for, on any node."""
    ready, total = _count(seen, pods)
    degraded = (
        ConditionState("Degraded", "True", told.reason, told.message)
        if told.needs_person
        else ConditionState("Degraded", "False", "AsExpected", "nothing needs a person")
    )
    return ApiServerBindingStatus(
        observed_generation=seen.binding.metadata.generation,
        target=target_name(seen.binding),
        summary=told.summary,
        ready=None if seen.workload is None and seen.control_plane is None else f"{ready}/{total}",
        secret_name=wanted.secret if wanted else None,
        authority=wanted.authority if wanted and told.bound == "True" else seen.binding.status.authority,
        certificate=_certificate(seen) if settled and told.reason == "Bound" else seen.binding.status.certificate,
        cluster_uid=_cluster_uid(seen, allowed=allowed),
        arguments=_arguments(seen, wanted, allowed=allowed),
        instances=pods,
        conditions=conditions(
            [ConditionState("Bound", told.bound, told.reason, told.message), degraded],
            seen.binding.status.conditions,
            generation=seen.binding.metadata.generation,
            at=seen.at,
        ),
    )


def has_changed(new: ApiServerBindingStatus, observed: Observation) -> bool:
    """Whether the status must be written. Revisions of an etcd that lives ride along, they do not cause a change."""
    return _without_revisions(as_json(new)) != _without_revisions(observed.raw.get("status") or {})


def _without_revisions(told: dict[str, Any]) -> dict[str, Any]:
    steady = [
        {key: value for key, value in each.items() if key != "message" or each["reason"] not in COMPARED}
        for each in told.get("conditions") or ()
    ]
    return {**told, "conditions": steady}


def _arguments(observed: Observation, wanted: Wiring | None, *, allowed: bool) -> tuple[str, ...]:
    """They are told once nothing forbids them, and stay told to an API server that runs with them."""
    if wanted and allowed:
        return wanted.arguments
    return observed.binding.status.arguments if holds_claim(observed) else ()


def _certificate(observed: Observation) -> str | None:
    """What nodes have; pods have whatever is in their Secret."""
    return certificate_digest(observed.access) if observed.control_plane else None


def _cluster_uid(observed: Observation, *, allowed: bool) -> str | None:
    """It is told together with the first arguments, and never changes."""
    found = observed.control_plane.uid if observed.control_plane and allowed else None
    return observed.binding.status.cluster_uid or found


def _instance(observed: Observation, pod: Manifest, wanted: Wiring | None) -> InstanceStatus:
    container = observed.container_of(pod)
    try:
        flags = arguments.flags(container) if container else {}
    except UnreadableArgumentsError:
        flags = {}
    authority = (pod["metadata"].get("annotations") or {}).get(AUTHORITY, "")
    as_wanted = wanted is not None and authority == wanted.authority
    as_wanted = as_wanted and all(flags.get(flag) == value for flag, value in (wanted.flags if wanted else {}).items())
    started = pod.get("status", {}).get("startTime")
    return InstanceStatus(
        name=pod["metadata"]["name"],
        node=pod["spec"].get("nodeName"),
        ready=is_ready(pod),
        bound=as_wanted,
        etcd_servers=flags.get("etcd-servers"),
        since=datetime.fromisoformat(started) if started else None,
    )


def _count(observed: Observation, pods: tuple[InstanceStatus, ...]) -> tuple[int, int]:
    """Instances that are ready and as wanted, and how many there are to be."""
    wanted = observed.workload["spec"].get("replicas", 1) if observed.workload else len(observed.nodes)
    return sum(each.ready and each.bound for each in pods), int(wanted)


def _why_not(observed: Observation, pods: tuple[InstanceStatus, ...]) -> str:
    """What the first pod that is not ready says of itself."""
    for each in pods:
        if each.bound and not each.ready:
            pod = next(pod for pod in observed.pods if pod["metadata"]["name"] == each.name)
            for container in pod.get("status", {}).get("containerStatuses") or ():
                waiting = container.get("state", {}).get("waiting")
                if waiting:
                    return f"; {each.name}: {waiting.get('reason', 'waiting')} {waiting.get('message', '')}".rstrip()
            return f"; {each.name} is not ready yet"
    old = [each.name for each in pods if not each.bound]
    return f"; with other arguments run {', '.join(old)}{_held_up(observed, pods)}" if old else ""


def _held_up(observed: Observation, pods: tuple[InstanceStatus, ...]) -> str:
    """What a person has to do for a StatefulSet that replaces no pod before all are ready.

    So do all that are not Parallel (k8s.io/kubernetes, pkg/controller/statefulset/stateful_set_control.go), and an API
    server whose etcd is missing never is.
    """
    in_order = (observed.workload or {}).get("spec", {}).get("podManagementPolicy") != "Parallel"
    if observed.binding.spec.target.stateful_set is None or not in_order:
        return ""
    stuck = [each.name for each in pods if not each.bound and not each.ready]
    return f"; the StatefulSet replaces none before all are ready: delete pod {', '.join(stuck)}" if stuck else ""
