"""A small synchronous Kubernetes client for the tests, the demo and the benchmarks. The operator does not use it.

Reads, watches and waits use pykube, because they are timed. Commands that a user would type run through `kubectl`,
which verifies that they work.
"""

import functools
import json
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

import pykube
import requests
import yaml

from devtools.project import ROOT

Manifest = dict[str, Any]
#: The last observed objects of a collection, by name. Across namespaces, the key is "namespace/name".
Snapshot = dict[str, Manifest]

REQUEST_TIMEOUT_SECONDS = 10.0
#: A watch that receives no data for this long is restarted.
WATCH_IDLE_TIMEOUT_SECONDS = 30.0

#: API path prefixes by plural name. All other resources are in the core group.
PREFIXES = {
    "etcdclusters": "/apis/externaletcd.io/v1alpha1",
    "etcdbackups": "/apis/externaletcd.io/v1alpha1",
    "etcdbackupschedules": "/apis/externaletcd.io/v1alpha1",
    "etcdmigrations": "/apis/externaletcd.io/v1alpha1",
    "etcdkeyrestores": "/apis/externaletcd.io/v1alpha1",
    "unmanagedetcds": "/apis/externaletcd.io/v1alpha1",
    "etcdrestores": "/apis/externaletcd.io/v1alpha1",
    "apiserverbindings": "/apis/externaletcd.io/v1alpha1",
    "statefulsets": "/apis/apps/v1",
    "deployments": "/apis/apps/v1",
    "jobs": "/apis/batch/v1",
    "poddisruptionbudgets": "/apis/policy/v1",
    "networkpolicies": "/apis/networking.k8s.io/v1",
    "leases": "/apis/coordination.k8s.io/v1",
    "storageclasses": "/apis/storage.k8s.io/v1",
    "customresourcedefinitions": "/apis/apiextensions.k8s.io/v1",
    "endpointslices": "/apis/discovery.k8s.io/v1",
}


class Timeout(AssertionError):  # noqa: N818 - an assertion, so that pytest reports it as a failure and not an error
    """A condition was not met in time."""


class KubectlError(Exception):
    """kubectl failed. The message contains its output."""


def path_of(plural: str, namespace: str | None, name: str | None = None) -> str:
    """Return the API path of a collection, or of one object in it."""
    parts = [PREFIXES.get(plural, "/api/v1")]
    if namespace is not None:
        parts.append(f"namespaces/{quote(namespace)}")
    parts.append(plural)
    if name is not None:
        parts.append(quote(name))
    return "/".join(parts)


class Cluster:
    """A client for one Kubernetes cluster.

    `timeout_factor` returns the current multiplier for all timeouts (see `devtools.timeouts`).
    """

    def __init__(self, kubeconfig: Path, *, timeout_factor: Callable[[], float] = lambda: 1.0) -> None:
        self.kubeconfig = kubeconfig.absolute()
        self.timeout_factor = timeout_factor

    @functools.cached_property
    def http(self) -> pykube.HTTPClient:
        """The client for direct requests. It is created on first use, because pykube cannot read every kubeconfig."""
        return pykube.HTTPClient(pykube.KubeConfig.from_file(str(self.kubeconfig)), timeout=REQUEST_TIMEOUT_SECONDS)

    def clone(self) -> "Cluster":
        """Return a client with its own connections, for use in another thread."""
        return Cluster(self.kubeconfig, timeout_factor=self.timeout_factor)

    # --- kubectl

    def kubectl(self, *arguments: str, stdin: str | None = None, timeout: float = 120.0) -> str:
        """Run kubectl and return its output. Raises KubectlError if it fails."""
        result = self.try_kubectl(*arguments, stdin=stdin, timeout=timeout)
        if result.returncode:
            raise KubectlError(f"kubectl {' '.join(arguments)}: {(result.stderr or result.stdout).strip()}")
        return result.stdout

    def try_kubectl(
        self, *arguments: str, stdin: str | None = None, timeout: float = 120.0
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl in the repository root and return the result, even if the command fails."""
        return subprocess.run(
            ["kubectl", "--kubeconfig", str(self.kubeconfig), *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            timeout=timeout * self.timeout_factor(),
            check=False,
            cwd=ROOT,
        )

    def apply(self, *manifests: Mapping[str, Any] | str, namespace: str | None = None) -> str:
        """Run `kubectl apply` on objects or manifest text."""
        # Always use YAML. If the first document is JSON, kubectl expects a JSON stream, which has no separators.
        text = "\n---\n".join(part if isinstance(part, str) else yaml.safe_dump(dict(part)) for part in manifests)
        scope = ["-n", namespace] if namespace else []
        return self.kubectl("apply", *scope, "-f", "-", stdin=text)

    # --- requests

    def request(self, method: str, path: str, **options: Any) -> requests.Response:
        """Send a request to the API server. The caller checks the response status."""
        options.setdefault("timeout", REQUEST_TIMEOUT_SECONDS * self.timeout_factor())
        response: requests.Response = self.http.session.request(method, self.http.url + path, **options)
        return response

    def get(self, plural: str, namespace: str | None, name: str) -> Manifest | None:
        """Return the object, or None if it does not exist."""
        response = self.request("GET", path_of(plural, namespace, name))
        if response.status_code == requests.codes.not_found:
            return None
        response.raise_for_status()
        manifest: Manifest = response.json()
        return manifest

    def list(self, plural: str, namespace: str | None = None, *, labels: str = "") -> list[Manifest]:
        """Return the objects that match the label selector."""
        response = self.request("GET", path_of(plural, namespace), params={"labelSelector": labels})
        response.raise_for_status()
        items: list[Manifest] = response.json()["items"]
        return items

    def delete(self, plural: str, namespace: str | None, name: str, **options: Any) -> None:
        """Request the deletion of an object, if it exists. `options` are DeleteOptions."""
        response = self.request("DELETE", path_of(plural, namespace, name), json=options or None)
        if response.status_code != requests.codes.not_found:
            response.raise_for_status()

    # --- watches

    def snapshots(
        self, plural: str, namespace: str | None = None, *, labels: str = "", fields: str = "", timeout: float
    ) -> Iterator[Snapshot]:
        """Yield the collection now and after each change, for `timeout` seconds times the timeout factor.

        The factor is evaluated again at the deadline. If the watch ends, fails or expires, the collection is listed
        again, so the stream survives an API server restart.
        """
        started_at = time.monotonic()
        path = path_of(plural, namespace)
        query = {key: value for key, value in (("labelSelector", labels), ("fieldSelector", fields)) if value}
        while (remaining := started_at + timeout * self.timeout_factor() - time.monotonic()) > 0:
            deadline = time.monotonic() + remaining
            try:
                response = self.request("GET", f"{path}?{urlencode(query)}")
                response.raise_for_status()
                listing = response.json()
                snapshot = {_key(item, namespace): item for item in listing["items"]}
                yield dict(snapshot)
                watch_query = query | {
                    "watch": "true",
                    "resourceVersion": listing["metadata"]["resourceVersion"],
                    "timeoutSeconds": str(max(1, int(remaining) + 1)),
                }
                yield from self._watch(f"{path}?{urlencode(watch_query)}", namespace, snapshot, deadline)
            except requests.RequestException:
                # The API server may be restarting. Retry until it is back.
                time.sleep(min(0.2, max(0.0, deadline - time.monotonic())))

    def _watch(self, url: str, namespace: str | None, snapshot: Snapshot, deadline: float) -> Iterator[Snapshot]:
        """Apply watch events to `snapshot` until the watch ends, the deadline passes, or a relist is required."""
        idle_timeout = max(0.1, min(WATCH_IDLE_TIMEOUT_SECONDS, deadline - time.monotonic()))
        with self.request("GET", url, stream=True, timeout=(REQUEST_TIMEOUT_SECONDS, idle_timeout)) as response:
            response.raise_for_status()  # A starting API server rejects watches until its cache is ready.
            for line in response.iter_lines():
                event = json.loads(line)
                if event["type"] == "ERROR":
                    return
                name = _key(event["object"], namespace)
                if event["type"] == "DELETED":
                    snapshot.pop(name, None)
                else:
                    snapshot[name] = event["object"]
                yield dict(snapshot)
                if time.monotonic() > deadline:
                    return

    def stays_unchanged(self, plural: str, namespace: str | None = None, *, timeout: float) -> bool:
        """Watch the collection for `timeout` seconds times the timeout factor. Return whether nothing changed."""
        snapshots = list(self.snapshots(plural, namespace, timeout=timeout))
        # A relist repeats an unchanged snapshot, so several snapshots do not imply a change.
        return bool(snapshots) and all(snapshot == snapshots[0] for snapshot in snapshots)

    def wait_for(
        self,
        condition: Callable[[Snapshot], bool],
        plural: str,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        timeout: float = 60.0,
        what: str = "",
    ) -> Snapshot:
        """Return the first snapshot that meets the condition. Raises Timeout after `timeout` seconds (scaled)."""
        last: Snapshot = {}
        for last in self.snapshots(plural, namespace, labels=labels, fields=fields, timeout=timeout):
            if condition(last):
                return last
        limit = f"{timeout:g} s (timeout factor {self.timeout_factor():.1f})"
        raise Timeout(
            f"Timed out after {limit} waiting for: {what or condition.__name__}. Last observed: {describe(last)}"
        )

    def wait_until_established(self, crd: str) -> None:
        """Wait until a new CRD is served. `kubectl wait` fails while its `status.conditions` is still null."""

        def is_established(manifest: Manifest) -> bool:
            return bool(manifest["status"].get("conditions")) and is_true(manifest, "Established")

        self.wait_for_one(is_established, "customresourcedefinitions", None, crd)

    def wait_for_one(
        self,
        condition: Callable[[Manifest], bool],
        plural: str,
        namespace: str | None,
        name: str,
        *,
        timeout: float = 60.0,
        what: str = "",
    ) -> Manifest:
        """Return the object once it exists and meets the condition. Raises Timeout after `timeout` seconds."""

        def is_met(snapshot: Snapshot) -> bool:
            return name in snapshot and condition(snapshot[name])

        result = self.wait_for(
            is_met, plural, namespace, fields=f"metadata.name={name}", timeout=timeout, what=what or f"{plural}/{name}"
        )
        return result[name]

    def wait_until_gone(
        self, plural: str, namespace: str | None, *, name: str = "", labels: str = "", timeout: float = 60.0
    ) -> None:
        """Wait until no object matches the name and labels."""
        fields = f"metadata.name={name}" if name else ""
        self.wait_for(
            lambda snapshot: not snapshot,
            plural,
            namespace,
            labels=labels,
            fields=fields,
            timeout=timeout,
            what=f"{plural} {name or labels} to be deleted",
        )


def _key(item: Manifest, namespace: str | None) -> str:
    """Return an object's key in a snapshot. `namespace` is None for a cluster-wide snapshot."""
    metadata = item["metadata"]
    return (
        metadata["name"] if namespace or "namespace" not in metadata else f"{metadata['namespace']}/{metadata['name']}"
    )


def condition_of(manifest: Mapping[str, Any], type_: str) -> Manifest:
    """Return the status condition of the given type, or {} if it is absent."""
    conditions: Sequence[Manifest] = manifest.get("status", {}).get("conditions", [])
    return next((condition for condition in conditions if condition["type"] == type_), {})


def is_true(manifest: Mapping[str, Any], type_: str) -> bool:
    """Whether a condition is True for the current generation."""
    condition = condition_of(manifest, type_)
    generation = manifest["metadata"].get("generation")
    return condition.get("status") == "True" and condition.get("observedGeneration", generation) == generation


def is_ready_pod(pod: Mapping[str, Any]) -> bool:
    """Whether a pod is ready and not terminating."""
    return "deletionTimestamp" not in pod["metadata"] and condition_of(pod, "Ready").get("status") == "True"


def describe(snapshot: Snapshot) -> str:
    """Return the statuses in a snapshot, truncated for an error message."""
    statuses = {name: item.get("status", {}) for name, item in snapshot.items()}
    return json.dumps(statuses, default=str)[:2000]
