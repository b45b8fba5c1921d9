"""Check an UnmanagedEtcd until the pod is stopped, and serve the result. No check changes a key, lease or alarm."""

import asyncio
import hashlib
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from pydantic import TypeAdapter

from etcd_operator.agent.common.credentials import Credentials
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.common.progress import serve_reports
from etcd_operator.agent.migration.assessment import Answers, advertised_urls, describe_grpc_proxy, reports_of
from etcd_operator.agent.migration.check import find_grpc_proxies, read_statuses
from etcd_operator.agent.monitor import assessment
from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.helper.monitor import EtcdFacts, MonitorReport, MonitorTask, UnmanagedReason
from etcd_operator.core.helper.protocol import TASK_VARIABLE
from etcd_operator.core.keyspace.layout import DEFAULT_KEY_PREFIX, SYSTEM_NAMESPACE_KEY, range_of_key
from etcd_operator.core.keyspace.objects import read_object
from etcd_operator.core.pki.inspection import PKIError, inspect

CHECK_SECONDS: Final = 10.0
#: A problem is reported only if a check after this time has it too, so that an election or a restart is no outage.
RECHECK_SECONDS: Final = 3.0


async def check(task: MonitorTask, client: EtcdClient) -> MonitorReport:
    """Check etcd once. The credentials are read again, because they can have been renewed."""
    try:
        credentials = Credentials.read(task.certificate, task.password)
    except AgentError as error:
        return assessment.problem(UnmanagedReason.INVALID_CREDENTIALS, str(error))
    report = await _check_etcd(task, client, credentials)
    with suppress(PKIError):
        if credentials.tls.cert:
            certificate = inspect(credentials.tls.cert)
            start, expiry = int(certificate.not_before.timestamp()), int(certificate.not_after.timestamp())
            return replace(report, certificate_start=start, certificate_expiry=expiry)
    return report


async def _check_etcd(task: MonitorTask, client: EtcdClient, credentials: Credentials) -> MonitorReport:
    answers = await read_statuses(client, credentials, (*task.endpoints, *task.discovered_endpoints))
    if problem := assessment.check_answers(answers, task.endpoints):
        return problem
    (cluster_id,) = {report.cluster_id for report in assessment.identifying_reports(answers, task.endpoints).values()}
    reports = {url: report for url, report in reports_of(answers).items() if report.cluster_id == cluster_id}
    proxies = await find_grpc_proxies(client, credentials, reports)
    if len(proxies) == len(reports):
        return assessment.problem(UnmanagedReason.WRONG_ENDPOINTS, describe_grpc_proxy(proxies[0], "spec.endpoints"))
    # A proxy's Status response is that of a member, whose own URL may not work.
    answers = {url: answer for url, answer in answers.items() if url not in proxies}
    reports = {url: report for url, report in reports.items() if url not in proxies}
    errors: list[EtcdError] = []
    # Try the most advanced voter first, because requests to a lagging member would time out.
    for url in sorted(reports, key=lambda url: (reports[url].is_learner, -reports[url].raft_applied_index)):
        try:
            return MonitorReport(facts=await _inspect(client, credentials, answers, url, task.endpoints))
        except EtcdError as error:
            errors.append(error)
            if error.kind == ErrorKind.AUTH:
                return assessment.describe_failed_request(error)
    return assessment.describe_failed_request(errors[0])


async def _inspect(
    client: EtcdClient, credentials: Credentials, answers: Answers, url: str, given: Sequence[str]
) -> EtcdFacts:
    """Collect the facts through the member at `url`. Raises `EtcdError`."""
    endpoint = credentials.endpoint(url)
    members = await client.members(endpoint, linearizable=True)
    if members.cluster_id != reports_of(answers)[url].cluster_id:
        raise EtcdError(ErrorKind.UNAVAILABLE, f"{url} leads to more than one etcd cluster")
    await client.user_names(endpoint)  # This proves the role root.
    page = await client.range(endpoint, *range_of_key(DEFAULT_KEY_PREFIX + SYSTEM_NAMESPACE_KEY), limit=1)
    raft_index = (await client.status(endpoint)).raft_index
    namespace = read_object(page.pairs[0].value) if page.pairs else None
    others = [other for other in advertised_urls(given, members) if other not in answers]
    answers = {**answers, **await read_statuses(client, credentials, others)}
    data_id = hashlib.sha256(namespace.uid.encode()).hexdigest()[:16] if namespace else ""
    return assessment.collect_facts(answers, members, revision=page.revision, raft_index=raft_index, data_id=data_id)


async def main() -> None:
    """Run the task in the environment."""
    task = TypeAdapter(MonitorTask).validate_json(os.environ[TASK_VARIABLE])
    report, checked_at = MonitorReport(reason=UnmanagedReason.STARTING), time.monotonic()

    def current_report() -> MonitorReport:
        return replace(report, age_seconds=time.monotonic() - checked_at)

    async with EtcdClient() as client, await serve_reports(current_report):
        while True:
            started_at = time.monotonic()
            result = await check(task, client)
            if result.facts is None and result.reason != report.reason:
                await asyncio.sleep(RECHECK_SECONDS)
                result = await check(task, client)
            if result.reason != report.reason:
                print(result.message or "etcd responds.", flush=True)
            report = result
            checked_at = started_at
            await asyncio.sleep(CHECK_SECONDS)
