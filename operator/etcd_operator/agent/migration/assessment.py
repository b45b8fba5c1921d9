"""Decides from its responses whether an etcd (the source) can be migrated, and through which endpoints.

A blocker is a finding that prevents the migration, and a warning is one that does not. This module does no I/O.

The migration will fence the source. Fenced members fail their health checks, so a Service or load balancer stops
routing to them. Direct URLs, which are a member's own addresses, are therefore preferred.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from urllib.parse import urlsplit

from etcd_operator.core.etcd.errors import ErrorKind, EtcdError
from etcd_operator.core.etcd.model import MemberList, MemberReport, hex_id
from etcd_operator.core.etcd.version import version_number
from etcd_operator.core.helper.protocol import Succeeded
from etcd_operator.core.migration.protocol import (
    MAX_ENDPOINTS,
    MAX_ENDPOINTS_BYTES,
    MAX_RESULT_BYTES,
    CheckFinding,
    CheckReason,
    CheckResult,
    CheckTask,
    TokenType,
)

#: The Status response or the error, by URL.
Answers = Mapping[str, MemberReport | EtcdError]

OLDEST_SOURCE_MINOR = 4
#: Matches SERVICE.NAMESPACE.svc, but not POD.SERVICE.NAMESPACE.svc, the name of a pod behind a headless Service.
_SERVICE_HOST = re.compile(r"[^.]+\.[^.]+\.svc(\..*)?")
#: The start of a value that kube-apiserver has encrypted (k8s.io/apiserver/pkg/storage/value).
_ENCRYPTED_PREFIX = b"k8s:enc:"


def reports_of(answers: Answers) -> dict[str, MemberReport]:
    """Return the responses, without the errors."""
    return {url: answer for url, answer in answers.items() if isinstance(answer, MemberReport)}


def describe_errors(answers: Answers) -> str:
    """Return one sentence for each distinct error, with its URLs."""
    urls_by_error: dict[str, list[str]] = {}
    for url, answer in answers.items():
        if isinstance(answer, EtcdError):
            urls_by_error.setdefault(answer.message, []).append(url)
    return " ".join(f"{', '.join(urls)}: {error}." for error, urls in urls_by_error.items())


def connection_blocker(task: CheckTask, answers: Answers) -> CheckFinding | None:
    """Return why the given endpoints do not identify one usable source."""
    cluster_ids = {hex_id(report.cluster_id): url for url, report in reports_of(answers).items()}
    if not cluster_ids:
        errors = [answer for answer in answers.values() if isinstance(answer, EtcdError)]
        if denied := next((error for error in errors if error.kind == ErrorKind.AUTH), None):
            return read_blocker(denied)
        action = "Check spec.source.endpoints, including http or https, and that pods in this namespace can reach them."
        if any(error.kind == ErrorKind.TLS for error in errors):
            action = "Check the Secret in spec.source.tlsRef, and that the endpoints match the members' certificates."
        message = f"No endpoint of the source responds. {action} {describe_errors(answers)}"
        return CheckFinding(reason=CheckReason.SOURCE_UNREACHABLE, message=message)
    if len(cluster_ids) > 1:
        examples = " ".join(f"{url} has cluster ID {cluster_id}." for cluster_id, url in cluster_ids.items())
        message = f"The endpoints belong to different etcd clusters. List only the members of one cluster. {examples}"
        return CheckFinding(reason=CheckReason.WRONG_ENDPOINTS, message=message)
    if task.target_cluster_id in cluster_ids:
        message = "The endpoints belong to the target. Set spec.source.endpoints to the etcd that has the data."
        return CheckFinding(reason=CheckReason.WRONG_ENDPOINTS, message=message)
    return version_blocker([report.version for report in reports_of(answers).values()])


def is_grpc_proxy(report: MemberReport, members: MemberList) -> bool:
    """Return whether one URL's responses are from `etcd grpc-proxy`.

    It forwards Status, but lists only proxies, and without a cluster ID (server/proxy/grpcproxy/cluster.go).
    """
    return bool(report.cluster_id) and not members.cluster_id


def describe_grpc_proxy(url: str, field: str) -> str:
    """Return the message for a proxy in the spec's `field`."""
    return f"{url} is an etcd grpc-proxy, which hides the members. List only the members' own addresses in {field}."


def version_blocker(versions: Sequence[str]) -> CheckFinding | None:
    """Return the blocker for members that are too old, or in the middle of an upgrade."""
    numbers = [version_number(version) for version in versions]
    listed = " and ".join(sorted(set(versions)))
    if min(numbers) < (3, OLDEST_SOURCE_MINOR):
        message = f"The source runs etcd {listed}. Upgrade it to 3.{OLDEST_SOURCE_MINOR} or later."
    elif len({number[:2] for number in numbers}) > 1:
        message = f"The source's members run etcd {listed}. Finish the upgrade, so that all have one minor version."
    else:
        return None
    return CheckFinding(reason=CheckReason.UNSUPPORTED_VERSION, message=message)


def read_blocker(error: EtcdError) -> CheckFinding:
    """Return the blocker for a request that a responding source did not serve."""
    if error.kind in (ErrorKind.NO_LEADER, ErrorKind.TIMEOUT):
        message = f"The source has no quorum, or is too slow: {error}. Repair it, or import a snapshot of it instead."
        return CheckFinding(reason=CheckReason.NO_QUORUM, message=message)
    if error.kind == ErrorKind.IS_LEARNER:
        message = "Only learners of the source respond. Add its voting members to spec.source.endpoints."
        return CheckFinding(reason=CheckReason.SOURCE_UNREACHABLE, message=message)
    if error.kind != ErrorKind.AUTH:
        return CheckFinding(reason=CheckReason.CHECK_FAILED, message=f"Cannot read the source: {error}.")
    if "authentication failed" in error.detail:
        message = "The source rejected the user name or password. Correct the Secret in spec.source.passwordRef."
        return CheckFinding(reason=CheckReason.INVALID_CREDENTIALS, message=message)
    message = (
        f"The source requires a user with the role root ({error}). Name a Secret with that user's password in"
        " spec.source.passwordRef, or a Secret with that user's client certificate in spec.source.tlsRef."
    )
    return CheckFinding(reason=CheckReason.INVALID_CREDENTIALS, message=message)


def token_type_of(token: str) -> TokenType:
    """Return the type of a token. A JSON Web Token has three parts, and a simple token has two."""
    return "jwt" if token.count(".") == 2 else "simple"


def advertised_urls(given: Sequence[str], members: MemberList) -> list[str]:
    """Return the voters' client URLs that are not in `given`.

    If the user gave only https URLs, http URLs are omitted, so that credentials never travel in plain text.
    """
    schemes = ("https://", "http://") if any(url.startswith("http://") for url in given) else ("https://",)
    urls = (url for member in members.voters for url in member.client_urls)
    return list(dict.fromkeys(url for url in urls if url.startswith(schemes) and url not in given))


def choose_endpoints(
    given: Sequence[str], answers: Answers, members: MemberList, service_urls: Collection[str]
) -> tuple[str, ...]:
    """Return the direct URLs, then the other working URLs, then the configured URLs that are currently down."""
    working = _voter_reports(answers, members)
    down = [url for url in given if isinstance(answers[url], EtcdError)]
    chosen = list(dict.fromkeys([*_direct_urls(answers, members, service_urls), *working, *down]))[:MAX_ENDPOINTS]
    while len(chosen) > 1 and len("".join(chosen).encode()) > MAX_ENDPOINTS_BYTES:
        chosen.pop()
    return tuple(chosen)


def endpoint_blocker(answers: Answers, members: MemberList, service_urls: Collection[str]) -> CheckFinding | None:
    """Return the blocker for a source that is reachable only through Services."""
    if not all(url in service_urls for url in _voter_reports(answers, members)):
        return None
    message = (
        "The source is reachable only through a Service. The migration blocks writes with an alarm that makes the"
        " members unready, so it could not reach them to disarm the alarm. Set spec.source.endpoints to the pods' own"
        " addresses, such as POD.HEADLESS-SERVICE.NAMESPACE.svc with publishNotReadyAddresses."
    )
    return CheckFinding(reason=CheckReason.WRONG_ENDPOINTS, message=message)


def endpoint_warnings(
    given: Sequence[str], answers: Answers, members: MemberList, service_urls: Collection[str]
) -> Iterator[CheckFinding]:
    """Yield the warnings about addresses that do not respond or may stop responding."""
    if not _direct_urls(answers, members, service_urls) and not endpoint_blocker(answers, members, service_urls):
        message = (
            "No endpoint is an address that a member advertises. The migration blocks writes with an alarm that fails"
            " the members' health checks. If a Service or load balancer then stops forwarding, the alarm cannot be"
            " disarmed. List the members' own addresses in spec.source.endpoints."
        )
        yield CheckFinding(reason=CheckReason.NO_DIRECT_ENDPOINT, message=message)
    reached = {report.member_id for report in _voter_reports(answers, members).values()}
    errors = describe_errors({url: answers[url] for url in given})
    if errors or len(reached) < len(members.voters):
        message = (
            f"The check reached {len(reached)} of {len(members.voters)} voting members of the source. The cutover fails"
            f" if those become unavailable. List a working address of each member in spec.source.endpoints. {errors}"
        )
        yield CheckFinding(reason=CheckReason.MEMBER_UNREACHABLE, message=message.strip())


def _voter_reports(answers: Answers, members: MemberList) -> dict[str, MemberReport]:
    reports = reports_of(answers).items()
    return {url: report for url, report in reports if report.cluster_id == members.cluster_id and not report.is_learner}


def _direct_urls(answers: Answers, members: MemberList, service_urls: Collection[str]) -> list[str]:
    """Return the URLs whose host belongs to the member that responded, and is not a Service."""
    direct = []
    for url, report in _voter_reports(answers, members).items():
        if _owner_ids(url, members) == [report.member_id] and url not in service_urls:
            direct.append(url)
    return direct


def _owner_ids(url: str, members: MemberList) -> list[int]:
    """Return the members that advertise the URL, or else those that have its host as their peer address."""
    advertising = [member.id for member in members.members if url in member.client_urls]
    return advertising or [member.id for member in members.members if host_of(url) in map(host_of, member.peer_urls)]


def is_service_name(name: str) -> bool:
    """Return whether a DNS name has the form SERVICE.NAMESPACE.svc, with or without the cluster domain."""
    return _SERVICE_HOST.fullmatch(name) is not None


def host_of(url: str) -> str:
    """Return the URL's host name or IP address, or "" if it is invalid."""
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def host_cluster_blocker() -> CheckFinding:
    """Return the blocker for a source that is the etcd of the Kubernetes cluster in which this check runs."""
    message = (
        "The source holds the data of the Kubernetes cluster that runs the target. That cluster could not start the"
        " target's pods while the migration blocks writes to the source, or after an outage. Create the target in"
        " another cluster."
    )
    return CheckFinding(reason=CheckReason.HOST_CLUSTER, message=message)


def kubernetes_finding(key: str, stored: bytes | None, uid: str) -> CheckFinding | None:
    """Return a finding unless `stored`, the source's value for the namespace kube-system, has the expected UID.

    The value is not decoded, because protobuf, JSON and CBOR all contain the UID as text.
    """
    if stored is not None and stored.startswith(_ENCRYPTED_PREFIX):
        message = f"The key {key} is encrypted, so it does not show which Kubernetes cluster the source belongs to."
        return CheckFinding(reason=CheckReason.KUBERNETES_CLUSTER_UNCONFIRMED, message=message)
    if stored is not None and uid.encode() in stored:
        return None
    state = "does not exist" if stored is None else "has another UID"
    message = (
        f"The source does not hold the data of the Kubernetes cluster in spec.kubeadm: the key {key} {state}."
        " Check spec.source.endpoints, spec.kubeadm.kubeconfigRef and spec.kubeadm.prefix."
    )
    return CheckFinding(reason=CheckReason.WRONG_ENDPOINTS, message=message)


def fit_result(result: CheckResult) -> CheckResult:
    """Shorten the longest messages until the result fits a termination message. No finding is dropped."""
    max_chars = 1024
    while True:
        blockers, warnings = _shorten(result.blockers, max_chars), _shorten(result.warnings, max_chars)
        fitted = replace(result, blockers=blockers, warnings=warnings)
        if max_chars == 0 or len(Succeeded(asdict(fitted)).to_json().encode()) <= MAX_RESULT_BYTES:
            return fitted
        max_chars -= 16


def _shorten(findings: Sequence[CheckFinding], max_chars: int) -> tuple[CheckFinding, ...]:
    return tuple(
        replace(finding, message=f"{finding.message[:max_chars]}...") if len(finding.message) > max_chars else finding
        for finding in findings
    )
