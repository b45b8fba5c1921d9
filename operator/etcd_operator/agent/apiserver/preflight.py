"""Checks from a node whether its API server can safely switch to the target etcd.

These are the binding controller's rules, applied to an API server that cannot be stopped during the switch.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import Side, answers, cluster_ids, compare
from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.arguments import normal_prefix, split_servers
from etcd_operator.core.apiserver.static_pod import container, host_path
from etcd_operator.core.apiserver.task import BOUND_BY, Amount, Plan, Reason, Result
from etcd_operator.core.etcd.comparison import Comparison
from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.kube.names import Manifest

#: Time limit for reading the keys of both etcd clusters.
LONGEST_READ = 120.0


class RefusedError(Exception):
    """A check failed, so the API server is not changed."""

    def __init__(self, reason: Reason, message: str, comparison: Comparison | None = None) -> None:
        super().__init__(message)
        self.reason: Reason = reason
        self.comparison = comparison

    def result(self) -> Result:
        """Return the result to report to the operator."""
        before, target = (self.comparison.before, self.comparison.wanted) if self.comparison else (None, None)
        return Result(
            result="Refused",
            reason=self.reason,
            message=f"{self}; the API server is left as it is",
            before=Amount(keys=before.keys, revision=before.revision) if before else None,
            wanted=Amount(keys=target.keys, revision=target.revision) if target else None,
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class Answers:
    """Responses from the target etcd and the current etcd.

    The mappings give the error or the etcd cluster ID by endpoint. `comparison` is None unless the keys were compared.
    """

    silent: Mapping[str, str] = field(default_factory=dict)
    wanted: Mapping[str, str] = field(default_factory=dict)
    present: Mapping[str, str] = field(default_factory=dict)
    present_silent: Mapping[str, str] = field(default_factory=dict)
    comparison: Comparison | None = None

    @property
    def same_cluster(self) -> bool:
        """Whether both sides responded and all endpoints report the same cluster ID."""
        return bool(self.wanted and self.present) and len({*self.wanted.values(), *self.present.values()}) == 1


#: Probes the target etcd. If it responds and a current etcd is given, also probes that one and compares their keys.
Ask = Callable[[Side, Side | None], Answers]


def ask_etcd(target: Side, current: Side | None) -> Answers:
    """Implement `EtcdProber` over the network."""
    return asyncio.run(_ask(target, current))


async def _ask(target: Side, current: Side | None) -> Answers:
    async with EtcdClient() as etcd:
        (ids, id_errors), read_errors = await asyncio.gather(cluster_ids(etcd, target), answers(etcd, target))
        errors = id_errors | {server: problem for server, problem in read_errors.items() if problem}
        probe = Answers(silent=errors, wanted=ids)
        if current is None or len(errors) == len(target.servers):
            return probe
        current_ids, problems = await cluster_ids(etcd, current)
        probe = replace(probe, present=current_ids, present_silent=problems)
        if errors or not current_ids or (probe.same_cluster and _is_one_place(current.prefix, target.prefix)):
            return probe
        return replace(probe, comparison=await compare(etcd, present=current, wanted=target, longest=LONGEST_READ))


def judge(
    plan: Plan, pod: Manifest, desired: Manifest, *, identity: TLSIdentity | None, files: NodeFiles, ask: Ask
) -> None:
    """Raise `RefusedError` unless the target is reachable, has the expected cluster ID, and the switch loses no data.

    `pod` is the current static pod. Also raises `ManifestError` and `UnreadableArgumentsError`.
    """
    servers, prefix = arguments.current(container(desired, plan.container))
    side = Side(servers=split_servers(servers), tls=identity, prefix=prefix)
    current_servers, current_prefix = arguments.current(container(pod, plan.container))
    endpoints = split_servers(current_servers)
    trusted = _is_bound_to_it(plan, pod, endpoints) and _is_one_place(current_prefix, prefix)
    current = None
    if endpoints and not plan.accept_different_data:
        current = _present(plan, pod, Side(servers=endpoints, tls=None, prefix=current_prefix), files, trusted=trusted)
    probe = ask(side, current)
    _refuse_another_etcd(plan, probe.wanted)
    assume_same_etcd = trusted and not probe.present
    same_etcd = assume_same_etcd or (probe.same_cluster and _is_one_place(current_prefix, prefix))
    _refuse_silence(side, probe.silent, follows=same_etcd and bool(plan.cluster_id))
    if current is not None and not same_etcd:
        _refuse_different_data(current, side, probe)


def judge_return(plan: Plan, pod: Manifest, desired: Manifest, *, files: NodeFiles, ask: Ask) -> None:
    """Raise `RefusedError` unless the original endpoints lead to the etcd cluster that the API server uses now.

    The other API servers keep using the current etcd, and they cannot all switch at once. Each side is probed with the
    certificate that its own flags name. Raises the same errors as `check_switch`.
    """
    sides = []
    for manifest in (desired, pod):
        servers, prefix = arguments.current(container(manifest, plan.container))
        endpoints = split_servers(servers)
        sides.append(Side(servers=endpoints, tls=_present_identity(plan, manifest, endpoints, files), prefix=prefix))
    original, current = sides
    probe = ask(original, current)
    if probe.same_cluster and _is_one_place(original.prefix, current.prefix):
        return
    _refuse_silence(original, probe.silent, follows=False)
    if not probe.present:
        _refuse_silence(current, probe.present_silent, follows=False)
    raise RefusedError(
        "AnotherEtcd",
        f"the API server had another etcd before ({','.join(original.servers) or 'none'}) than it has now"
        f" ({','.join(current.servers) or 'none'}), which other API servers of its cluster go on with",
    )


def _is_one_place(one: str, other: str) -> bool:
    return normal_prefix(one) == normal_prefix(other)


def _is_bound_to_it(plan: Plan, pod: Manifest, servers: Collection[str]) -> bool:
    """Return whether this binding already configured the API server for the target etcd.

    An unreachable etcd cannot report its cluster ID, and its addresses may have belonged to another cluster. The
    binding's annotation proves that the binding itself wrote them.
    """
    bound_by = ((pod.get("metadata") or {}).get("annotations") or {}).get(BOUND_BY)
    is_ours = bound_by is not None and bound_by == plan.annotations.get(BOUND_BY)
    return bool(plan.cluster_id) and is_ours and bool(servers) and set(servers) <= set(plan.ours)


def _present(plan: Plan, pod: Manifest, side: Side, files: NodeFiles, *, trusted: bool) -> Side | None:
    """Add the current certificate to `side`. If it is unreadable and `trusted` is set, return None."""
    try:
        return replace(side, tls=_present_identity(plan, pod, side.servers, files))
    except RefusedError:
        if trusted:
            return None
        raise


def _present_identity(plan: Plan, pod: Manifest, servers: tuple[str, ...], files: NodeFiles) -> TLSIdentity | None:
    """Return the certificate that the pod's flags name, or None if it uses no TLS. Raises `RefusedError`."""
    if not any(server.startswith("https://") for server in servers):
        return None
    flags = arguments.flags(container(pod, plan.container))
    content: dict[str, bytes | None] = {}
    for flag in ("etcd-cafile", "etcd-certfile", "etcd-keyfile"):
        path = flags.get(flag, "")
        if not path and flag != "etcd-cafile":
            content[flag] = None  # etcd does not require a client certificate.
            continue
        content[flag] = _read(plan, pod, flag, path, files)
    return TLSIdentity(ca=content["etcd-cafile"] or b"", cert=content["etcd-certfile"], key=content["etcd-keyfile"])


def _read(plan: Plan, pod: Manifest, flag: str, path: str, files: NodeFiles) -> bytes:
    on_host = host_path(pod, plan.container, path) if path else None
    if on_host is None:
        raise RefusedError("FilesUnreadable", f"--{flag} ({path or 'not given'}) is on no folder of the node")
    try:
        content = files.read(on_host)
    except OSError as error:
        raise RefusedError("FilesUnreadable", f"--{flag} ({path}) cannot be read: {error.strerror or error}") from None
    if content is None:
        raise RefusedError("FilesUnreadable", f"--{flag} ({path}): there is no {on_host} on the node")
    return content


def _refuse_another_etcd(plan: Plan, ids: Mapping[str, str]) -> None:
    """Check the cluster IDs. Another etcd with a certificate for the same node may have taken over a node port."""
    others = sorted((server, cluster_id) for server, cluster_id in ids.items() if cluster_id != plan.cluster_id)
    if plan.cluster_id and others:
        details = "; ".join(f"{server}: is another etcd cluster ({cluster_id})" for server, cluster_id in others)
        raise RefusedError("AnotherEtcd", f"{details}, not {plan.cluster_id}")


def _refuse_silence(target: Side, errors: Mapping[str, str], *, follows: bool) -> None:
    """Require all endpoints to respond. One is enough if the API server already uses this etcd."""
    if not errors or (follows and len(errors) < len(target.servers)):
        return
    details = "; ".join(f"{server}: {problem}" for server, problem in sorted(errors.items()))
    raise RefusedError("EndpointUnreachable", f"from this node, with the client certificate, {details}")


def _refuse_different_data(current: Side, target: Side, probe: Answers) -> None:
    comparison = probe.comparison
    if comparison is not None and comparison.same_etcd:
        return
    summary = f"the API server uses another etcd now ({','.join(current.servers)})"
    if comparison is None or comparison.before is None or comparison.wanted is None:
        errors = "; ".join(f"{server}: {problem}" for server, problem in sorted(probe.present_silent.items()))
        cause = comparison.problem if comparison else errors or "it was not read"
        raise RefusedError("DataUnknown", f"{summary}, whose content cannot be compared: {cause}")
    before, after = comparison.before, comparison.wanted
    numbers = (
        f"{before.keys} keys there at revision {before.revision}, {after.keys} below {target.prefix} of the wanted one"
        f" at revision {after.revision}"
    )
    if before.digest != after.digest:
        raise RefusedError("DifferentData", f"{summary}, and the two hold different objects: {numbers}", comparison)
    raise RefusedError(
        "WritesNotStopped", f"{summary} with the same objects ({numbers}), but it goes on writing there", comparison
    )
