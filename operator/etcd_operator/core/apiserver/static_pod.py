"""Parses, edits and serializes the static pod manifest of a kube-apiserver."""

import posixpath
import re
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import yaml

from etcd_operator.core.apiserver import arguments
from etcd_operator.core.apiserver.files import find_volume
from etcd_operator.core.apiserver.task import Task
from etcd_operator.core.budget import KIB, Budget, BudgetError, check_yaml
from etcd_operator.core.kube.names import Manifest

#: Strings that need no quotes in YAML 1.1 or 1.2. PyYAML would leave `1e3` and `y` unquoted, and the kubelet would not
#: read them as strings.
_PLAIN_SCALAR = re.compile(r"(?:--)?[/A-Za-z][-\w./:=,]*", re.ASCII)
_YAML_KEYWORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf"})

#: Parsing limits for a static pod or kubeadm's ClusterConfiguration. Both typically have about 5 KiB and 300 values.
MANIFEST_BUDGET = Budget(max_bytes=32 * KIB, max_values=2000, max_depth=24)

#: kube-apiserver's default readiness endpoint.
DEFAULT_HOST = "127.0.0.1"
DEFAULT_PORT = 6443
DEFAULT_PATH = "/readyz"


class ManifestError(Exception):
    """The file is not a valid API server manifest."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Probe:
    """The API server's readiness endpoint."""

    host: str = DEFAULT_HOST
    port: int = DEFAULT_PORT
    scheme: str = "HTTPS"
    path: str = DEFAULT_PATH


class _Loader(yaml.CSafeLoader):
    """Loads dates as strings, as Kubernetes does."""


_Loader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if tag != "tag:yaml.org,2002:timestamp"]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}


class _Dumper(yaml.SafeDumper):
    """Quotes ambiguous strings and emits no aliases."""

    def ignore_aliases(self, data: Any) -> bool:
        return True


def _represent_string(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    plain = _PLAIN_SCALAR.fullmatch(text) and text.lower() not in _YAML_KEYWORDS
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=None if plain else '"')


_Dumper.add_representer(str, _represent_string)


def read(text: bytes) -> Manifest:
    """Parse a YAML or JSON pod manifest. Raises `ManifestError`."""
    try:
        check_yaml(text, MANIFEST_BUDGET, allow_aliases=True)
        pod = yaml.load(text, Loader=_Loader)
    except BudgetError as error:
        raise ManifestError(f"The manifest {error}.") from None
    except (yaml.YAMLError, UnicodeDecodeError, ValueError) as error:
        raise ManifestError(f"The manifest is not valid YAML ({error}).") from None
    if not isinstance(pod, dict) or not isinstance((pod.get("spec") or {}), dict):
        raise ManifestError("The manifest does not contain a pod.")
    return pod


def write(pod: Manifest) -> bytes:
    """Serialize the pod. Raises `ManifestError` if the text would not parse back to the same pod."""
    text = yaml.dump(pod, Dumper=_Dumper, sort_keys=False, default_flow_style=False, width=2**16, allow_unicode=True)
    if read(text.encode()) != pod:
        raise ManifestError("The manifest cannot be written without changing other values.")
    return text.encode()


def container(pod: Manifest, name: str) -> Manifest:
    """Return the named container. Raises `ManifestError` if it is missing."""
    containers = pod["spec"].get("containers") or [] if pod.get("spec") else []
    result: Manifest | None = next((item for item in containers if item.get("name") == name), None)
    if result is None:
        names = ", ".join(str(item.get("name")) for item in containers) or "none"
        raise ManifestError(f"The manifest has no container {name} (found: {names}).")
    return result


def command(pod: Manifest, name: str) -> list[str]:
    """Return the command line of the named container. Raises `ManifestError`."""
    api_server = container(pod, name)
    return [str(word) for word in (*(api_server.get("command") or ()), *(api_server.get("args") or ()))]


def apply_task(pod: Manifest, task: Task) -> Manifest:
    """Return the pod with the task's flags and annotations, or the same object if nothing changes.

    Raises `ManifestError` and `UnreadableArgumentsError`.
    """
    api_server = container(pod, task.container)
    current = arguments.flags(api_server)
    # Merging the occurrences of a repeated flag would restart the API server, even during a renewal.
    changed = {name: value for name, value in task.flags.items() if current.get(name) != value}
    desired = arguments.with_etcd_flags(api_server, changed)
    metadata = dict(pod.get("metadata") or {})
    annotations = dict(metadata.get("annotations") or {})
    for name, value in task.annotations.items():
        annotations.pop(name, None)
        if value is not None:
            annotations[name] = value
    if desired == api_server and annotations == (metadata.get("annotations") or {}):
        return pod
    metadata.pop("annotations", None)
    containers = [desired if item is api_server else item for item in pod["spec"]["containers"]]
    return {
        **pod,
        "metadata": {**metadata, **({"annotations": annotations} if annotations else {})},
        "spec": {**pod["spec"], "containers": containers},
    }


def host_path(pod: Manifest, name: str, path: str) -> str | None:
    """Map a path in the named container to its path on the node. Return None if it is not on a hostPath volume."""
    volume, relative = find_volume(pod["spec"], container(pod, name), path)
    source = volume.get("hostPath")
    return posixpath.normpath(f"{source['path'].rstrip('/')}/{relative}") if source else None


def probe(pod: Manifest, name: str) -> Probe:
    """Return the endpoint of the container's readiness probe, falling back to kube-apiserver's defaults."""
    api_server = container(pod, name)
    http_get = (api_server.get("readinessProbe") or {}).get("httpGet") or {}
    ports = {str(item.get("name")): item["containerPort"] for item in api_server.get("ports") or ()}
    port = http_get.get("port")
    port = ports.get(str(port), port)
    usable = port is not None and str(port).isdecimal()
    return Probe(
        host=str(http_get.get("host") or DEFAULT_HOST),
        port=int(str(port)) if usable else _secure_port(api_server),
        scheme=str(http_get.get("scheme") or ("HTTP" if http_get else "HTTPS")).upper(),
        path=str(http_get.get("path") or DEFAULT_PATH),
    )


def _secure_port(api_server: Manifest) -> int:
    port = DEFAULT_PORT
    for word, next_word in pairwise([*(api_server.get("command") or ()), *(api_server.get("args") or ()), ""]):
        flag, equals, value = str(word).partition("=")
        value = value if equals else str(next_word)
        if flag.replace("_", "-") == "--secure-port" and value.isdecimal():
            port = int(value)
    return port
