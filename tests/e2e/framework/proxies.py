"""Observes an EtcdCluster's proxies through Kubernetes and through HAProxy's statistics page."""

import csv
import io
import time

import requests

from e2e.framework.cluster import Etcd, Manifest, Snapshot, is_ready_pod
from etcd_operator.core.etcd.model import bracket_ipv6

#: The proxy is enabled by default.
PROXY = {"resources": {"requests": {"cpu": "10m", "memory": "32Mi"}}}
PROXIES = "app.kubernetes.io/name=etcd-proxy"


def proxies(etcd: Etcd) -> dict[str, Manifest]:
    """The proxies' pods by name."""
    return {pod["metadata"]["name"]: pod for pod in etcd.cluster.list("pods", etcd.namespace, labels=PROXIES)}


def wait_proxies(etcd: Etcd, *, ready: int) -> None:
    def are_ready(observed: Snapshot) -> bool:
        return len(observed) == ready and all(map(is_ready_pod, observed.values()))

    etcd.cluster.wait_for(are_ready, "pods", etcd.namespace, labels=PROXIES, what=f"{ready} proxies ready", timeout=90)


def wait_service_selects(etcd: Etcd, application: str) -> None:
    """Wait until the client Service selects the pods of this application."""
    etcd.cluster.wait_for_one(
        lambda observed: bool(observed["spec"]["selector"]["app.kubernetes.io/name"] == application),
        "services",
        etcd.namespace,
        etcd.name,
        what=f"the Service selects {application}",
        timeout=60,
    )


def statistics(etcd: Etcd, pod: Manifest, backend: str = "members") -> dict[str, dict[str, str]]:
    """Return the member server rows from a proxy's password-protected statistics page."""
    access = etcd.secret("proxy")
    page = f"http://{bracket_ipv6(pod['status']['podIP'])}:9000/haproxy_stats"
    credentials = (access["username"].decode(), access["password"].decode())
    assert requests.get(page, timeout=5).status_code == 401
    assert "member1" in requests.get(page, auth=credentials, timeout=5).text
    text = requests.get(f"{page};csv", auth=credentials, timeout=5).text.removeprefix("# ")
    rows = csv.DictReader(io.StringIO(text))
    return {row["svname"]: row for row in rows if row["pxname"] == backend and row["svname"].startswith("member")}


def sessions(etcd: Etcd, backend: str = "members") -> list[int]:
    """Return the total connection count of each healthy member, grouped by proxy."""
    tables = [statistics(etcd, pod, backend) for pod in proxies(etcd).values()]
    return [int(row["stot"]) for item in tables for row in item.values() if row["status"].startswith("UP")]


def containers(etcd: Etcd) -> dict[str, str]:
    """Return the container ID of each proxy pod."""
    return {name: pod["status"]["containerStatuses"][0]["containerID"] for name, pod in proxies(etcd).items()}


def wait_members(etcd: Etcd, count: int) -> None:
    """Poll until every proxy has `count` healthy members. HAProxy has no watch API."""
    deadline = time.monotonic() + 60
    while (now := [count_healthy_members(etcd, pod) for pod in proxies(etcd).values()]) != [count] * 2:
        assert time.monotonic() < deadline, f"members behind the proxies: {now}"
        time.sleep(0.5)


def count_healthy_members(etcd: Etcd, pod: Manifest) -> int:
    return sum(row["status"].startswith("UP") for row in statistics(etcd, pod).values())


def wait_serving(etcd: Etcd) -> None:
    """Wait until both proxies are behind the client Service, and each has three healthy members."""
    wait_service_selects(etcd, "etcd-proxy")
    wait_proxies(etcd, ready=2)
    wait_members(etcd, 3)
