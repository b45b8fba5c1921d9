"""Inspect the etcd that is to be migrated (the source), without changing any key, lease, user or alarm.

The result has facts such as the source's size, the problems that prevent the migration (blockers), and warnings.
"""

import asyncio
import contextlib
import hashlib
import socket
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, replace
from typing import Any

from etcd_operator.agent.backup.source import compacted_revision
from etcd_operator.agent.common.credentials import Credentials
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.migration import assessment
from etcd_operator.agent.migration.assessment import Answers, reports_of
from etcd_operator.agent.migration.cluster import open_client, read_task
from etcd_operator.agent.migration.content import MAX_KEYS_PER_PAGE, UNBOUNDED, encode_keys
from etcd_operator.agent.migration.fence import alarm_blocker
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.etcd.keyspace import read_pages
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import Endpoint, MemberReport, TLSIdentity, hex_id
from etcd_operator.core.etcd.version import version_number
from etcd_operator.core.keyspace.layout import COMPACTION_KEY
from etcd_operator.core.migration.protocol import (
    CheckFinding,
    CheckReason,
    CheckResult,
    CheckTask,
    Connection,
    SourceFacts,
    TokenType,
)

STATUS_TIMEOUT_SECONDS = 3.0
LOOKUP_TIMEOUT_SECONDS = 3.0
#: A network plugin can reject the connections of a new pod until it has applied the NetworkPolicies.
CONNECT_RETRY_SECONDS = 10.0
CONNECT_RETRY_DELAY_SECONDS = 0.5


async def check(task: CheckTask, client: EtcdClient) -> CheckResult:
    """Return the facts about the source, with its blockers and warnings."""
    try:
        credentials = Credentials.read(task.source.tls_folder, task.source.password_folder)
    except AgentError as error:
        return CheckResult(blockers=(CheckFinding(reason=CheckReason.INVALID_CREDENTIALS, message=str(error)),))
    answers = await _wait_for_statuses(client, credentials, task.source.endpoints)
    if blocker := assessment.connection_blocker(task, answers):
        return CheckResult(blockers=(blocker,))
    reports = reports_of(answers)
    if proxies := await find_grpc_proxies(client, credentials, reports):
        message = assessment.describe_grpc_proxy(proxies[0], "spec.source.endpoints")
        return CheckResult(blockers=(CheckFinding(reason=CheckReason.WRONG_ENDPOINTS, message=message),))
    errors: list[EtcdError] = []
    # Try the most advanced voter first, because requests to a lagging member would time out.
    for url in sorted(reports, key=lambda url: (reports[url].is_learner, -reports[url].raft_applied_index)):
        try:
            return await _inspect(task, client, credentials, answers, url)
        except EtcdError as error:
            errors.append(error)
            if error.kind == ErrorKind.AUTH:
                return CheckResult(blockers=(assessment.read_blocker(error),))
    return CheckResult(blockers=(assessment.read_blocker(errors[0]),))


async def read_statuses(client: EtcdClient, credentials: Credentials, urls: Sequence[str]) -> Answers:
    """Return each URL's Status response, or its error."""

    async def read(url: str) -> MemberReport | EtcdError:
        try:
            return await client.status(credentials.endpoint(url), timeout=STATUS_TIMEOUT_SECONDS)
        except EtcdError as error:
            return error

    return dict(zip(urls, await asyncio.gather(*map(read, urls)), strict=True))


async def find_grpc_proxies(
    client: EtcdClient, credentials: Credentials, reports: Mapping[str, MemberReport]
) -> list[str]:
    """Return the URLs that are known to belong to an `etcd grpc-proxy`. This needs no quorum."""

    async def is_proxy(url: str) -> bool:
        try:
            members = await client.members(credentials.endpoint(url), linearizable=False)
        except EtcdError:
            return False  # A learner rejects the request. Later requests report any other cause.
        return assessment.is_grpc_proxy(reports[url], members)

    results = await asyncio.gather(*map(is_proxy, reports))
    return [url for url, result in zip(reports, results, strict=True) if result]


async def _wait_for_statuses(client: EtcdClient, credentials: Credentials, urls: Sequence[str]) -> Answers:
    """Read the statuses, and repeat that for a limited time while no request reaches a server."""
    deadline = time.monotonic() + CONNECT_RETRY_SECONDS
    while True:
        answers = await read_statuses(client, credentials, urls)
        is_reached = any(
            isinstance(answer, MemberReport) or answer.kind in (ErrorKind.AUTH, ErrorKind.TLS)
            for answer in answers.values()
        )
        if is_reached or time.monotonic() >= deadline:
            return answers
        await asyncio.sleep(CONNECT_RETRY_DELAY_SECONDS)


async def find_service_urls(urls: Collection[str]) -> set[str]:
    """Return the URLs that address a Kubernetes Service by its full name, a short name or its cluster IP."""
    names = await asyncio.gather(*(_look_up_names(assessment.host_of(url)) for url in urls))
    return {url for url, found in zip(urls, names, strict=True) if any(map(assessment.is_service_name, found))}


async def _look_up_names(host: str) -> list[str]:
    """Return the host, its canonical name and the reverse name of its address, as far as DNS has them."""
    loop = asyncio.get_running_loop()
    names = [host]
    with contextlib.suppress(OSError, UnicodeError):
        async with asyncio.timeout(LOOKUP_TIMEOUT_SECONDS):
            records = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=socket.AI_CANONNAME)
            *_, canonical_name, address = records[0]
            names.append(canonical_name)
            reverse_name, _ = await loop.getnameinfo((str(address[0]), 0), socket.NI_NAMEREQD)
            names.append(reverse_name)
    return names


async def _inspect(
    task: CheckTask, client: EtcdClient, credentials: Credentials, given_answers: Answers, url: str
) -> CheckResult:
    """Collect the facts, blockers and warnings through the member at `url`. Raises `EtcdError`."""
    endpoint, given = credentials.endpoint(url), task.source.endpoints
    alarms = await client.alarms(endpoint, timeout=5.0)  # This proves a quorum. A member list from etcd 3.4 does not.
    await client.user_names(endpoint)  # This proves the role root, which a snapshot requires too.
    members = await client.members(endpoint, linearizable=True)
    answers = {**given_answers, **await read_statuses(client, credentials, assessment.advertised_urls(given, members))}
    reports = [report for report in reports_of(answers).values() if report.cluster_id == members.cluster_id]
    if not reports:
        raise EtcdError(ErrorKind.OTHER, f"{url} leads to more than one etcd cluster")
    service_urls = await find_service_urls(reports_of(answers))
    keys, revision = await client.count(endpoint)
    auth_enabled = await client.is_auth_enabled(endpoint)
    read_seconds, largest_pair_bytes = await _measure_values(client, endpoint)
    facts = SourceFacts(
        cluster_id=hex_id(members.cluster_id),
        version=max((report.version for report in reports), key=version_number),
        members=len(members.voters),
        size_bytes=max(report.db_size for report in reports),
        size_in_use_bytes=max(report.db_size_in_use for report in reports),
        keys=keys,
        revision=revision,
        leases=len(await client.lease_ids(endpoint)),
        auth_enabled=auth_enabled,
        requires_certificate=await _requires_certificate(client, endpoint),
        token_type=await _read_token_type(client, endpoint) if auth_enabled else None,
        read_seconds=read_seconds,
        largest_pair_bytes=largest_pair_bytes,
        compacted_revision=await compacted_revision(client, endpoint, revision),
        is_compacted_by_kubernetes=await client.get(endpoint, COMPACTION_KEY) is not None,
        endpoints=assessment.choose_endpoints(given, answers, members, service_urls),
    )
    is_host_cluster = bool(task.own_pod) and await _stores_pod(client, endpoint, task.own_pod)
    blockers = [
        assessment.host_cluster_blocker() if is_host_cluster else None,
        alarm_blocker(alarms),
        assessment.version_blocker([report.version for report in reports]),
        assessment.endpoint_blocker(answers, members, service_urls),
        await _check_target(client, task.target) if task.target else None,
    ]
    warnings = list(assessment.endpoint_warnings(given, answers, members, service_urls))
    if task.kubernetes_uid and (finding := await _check_kubernetes(task, client, endpoint)):
        if finding.reason == CheckReason.KUBERNETES_CLUSTER_UNCONFIRMED:
            warnings.append(finding)
        else:
            blockers.append(finding)
    return CheckResult(facts=facts, blockers=tuple(filter(None, blockers)), warnings=tuple(warnings))


async def _requires_certificate(client: EtcdClient, endpoint: Endpoint) -> bool:
    """Return whether a member that accepts the migration's credentials refuses a connection without a certificate."""
    if endpoint.tls is None or endpoint.tls.cert is None:
        return False
    anonymous = replace(endpoint, tls=TLSIdentity(ca=endpoint.tls.ca), login=None)
    try:
        await client.status(anonymous, timeout=STATUS_TIMEOUT_SECONDS)
    except EtcdError as error:
        # With TLS 1.3, a refusal can also appear as a lost connection. A timeout proves nothing.
        return error.kind in (ErrorKind.TLS, ErrorKind.UNAVAILABLE)
    return False


async def _read_token_type(client: EtcdClient, endpoint: Endpoint) -> TokenType | None:
    """Log in, because only a token reveals this setting. Return None without a valid password."""
    if endpoint.login is None:
        return None
    try:
        return assessment.token_type_of(await client.authenticate(endpoint, endpoint.login))
    except EtcdError as error:
        if error.kind != ErrorKind.AUTH:
            raise
        return None  # The migration's certificate is sufficient for its own requests.


async def _measure_values(client: EtcdClient, endpoint: Endpoint) -> tuple[float, int]:
    """Read and hash all keys as the verification does. Return the seconds, and the bytes of the largest pair."""
    started = time.monotonic()
    largest_bytes = 0
    async for page in read_pages(client, endpoint, UNBOUNDED, UNBOUNDED, revision=0, max_keys=MAX_KEYS_PER_PAGE):
        hashlib.sha256(encode_keys(page.pairs))
        for pair in page.pairs:
            largest_bytes = max(largest_bytes, len(pair.key) + len(pair.value))
    return round(time.monotonic() - started, 3), largest_bytes


async def _stores_pod(client: EtcdClient, endpoint: Endpoint, pod: str) -> bool:
    """Return whether the etcd stores this Pod object. All key names are read, because the key prefix is unknown."""
    suffix = f"/pods/{pod}".encode()
    pages = read_pages(client, endpoint, UNBOUNDED, UNBOUNDED, revision=0, max_keys=MAX_KEYS_PER_PAGE, keys_only=True)
    async for page in pages:
        if any(pair.key.endswith(suffix) for pair in page.pairs):
            return True
    return False


async def _check_kubernetes(task: CheckTask, client: EtcdClient, endpoint: Endpoint) -> CheckFinding | None:
    key = f"/{task.kubernetes_prefix.strip('/')}/namespaces/kube-system".replace("//", "/")
    page = await client.range(endpoint, key.encode(), key.encode() + b"\0", limit=1)
    return assessment.kubernetes_finding(key, page.pairs[0].value if page.pairs else None, task.kubernetes_uid)


async def _check_target(client: EtcdClient, target: Connection) -> CheckFinding | None:
    answers = await _wait_for_statuses(
        client, Credentials.read(target.tls_folder, target.password_folder), target.endpoints
    )
    if reports_of(answers):
        return None
    message = (
        "The migration's pods cannot reach the target, so they could not verify the copy."
        f" Check the NetworkPolicies in this namespace. {assessment.describe_errors(answers)}"
    )
    return CheckFinding(reason=CheckReason.TARGET_UNREACHABLE, message=message)


async def main() -> dict[str, Any]:
    """Run the task in the environment."""
    async with open_client() as client:
        return asdict(assessment.fit_result(await check(read_task(CheckTask), client)))
