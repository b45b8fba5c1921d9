"""Shell completion. kubectl runs `kubectl_complete-etcd` and reads one candidate per line, then a Cobra directive."""

import inspect
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Literal, get_args, get_origin, get_type_hints

from typer.core import TyperGroup, TyperOption
from typer.main import get_command

from etcd_operator.core.kube.names import GROUP, selector_labels
from kubectl_etcd.app import app
from kubectl_etcd.cluster.kubectl import Kubectl, selector
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import split_global_flags

COMPLETE_FILES = ":0"
NO_FILES = ":4"
_TIMEOUT_SECONDS = 3

_FILE_PARAMETERS = (
    "file",
    "source_file",
    "identity_file",
    "later_file",
    "encryption_config",
    "target_kubeconfig",
    "directory",
    "store",
    "kubeconfig",
    "cacert",
    "cert",
    "key",
    "kubeadm_kubeconfig",
)
#: For each command parameter, the Kubernetes resource whose object names are offered as completions.
_RESOURCES = {
    "name": f"etcdclusters.{GROUP}",
    "words": f"etcdclusters.{GROUP}",
    "backup": f"etcdbackups.{GROUP}",
    "schedule": f"etcdbackupschedules.{GROUP}",
    "target": f"etcdclusters.{GROUP}",
    "migration": f"etcdmigrations.{GROUP}",
    "binding": f"apiserverbindings.{GROUP}",
    "claim": "persistentvolumeclaims",
    "namespace": "namespaces",
    "operator_namespace": "namespaces",
}


def completions(arguments: Sequence[str]) -> list[str]:
    """Return the output lines for the words after `kubectl etcd`. The last word is incomplete and can be empty."""
    *before, prefix = arguments
    if "--" in before:
        return [NO_FILES]
    if prefix.startswith("-") and "=" in prefix:
        flag, _, prefix = prefix.partition("=")
        before.append(flag)
    flags, words = split_global_flags(before)
    kubectl = Kubectl(
        namespace=flags.get("--namespace"),
        context=flags.get("--context"),
        kubeconfig=flags.get("--kubeconfig"),
        user=flags.get("--as"),
        timeout=_TIMEOUT_SECONDS,
    )
    try:
        candidates = _candidates(kubectl, words, is_flag=prefix.startswith("-"))
    except CommandError:
        return [NO_FILES]
    if candidates is None:
        return [COMPLETE_FILES]
    return [*(candidate for candidate in candidates if candidate.startswith(prefix)), NO_FILES]


def _candidates(kubectl: Kubectl, words: Sequence[str], *, is_flag: bool) -> list[str] | None:
    """Return the words that can follow `words`, or None if a file name follows."""
    root = get_command(app)
    assert isinstance(root, TyperGroup)
    command = root.commands.get(words[0], root) if words else root
    if command is not root and isinstance(command, TyperGroup):
        words = words[1:]
        command = command.commands.get(words[0], command) if words else command
    parameters = [*command.params, *root.params]
    options = {
        flag: option
        for option in parameters
        if isinstance(option, TyperOption)
        for flag in (*option.opts, *option.secondary_opts)
    }
    if is_flag:
        return [f"{flag}\t{option.help}" for flag, option in options.items()]
    if not words and isinstance(command, TyperGroup):
        return [f"{name}\t{child.get_short_help_str(80)}" for name, child in command.commands.items()]

    value_flags = {flag for flag, option in options.items() if not option.is_flag}
    given = [word for previous, word in pairwise(words) if previous not in value_flags and not word.startswith("-")]
    missing = [parameter for parameter in parameters if not isinstance(parameter, TyperOption)][len(given) :]
    expected = options[words[-1]] if words[-1] in value_flags else next(iter(missing), None)
    if expected is None or expected.name is None:
        return []
    if expected.name in _FILE_PARAMETERS:
        return None
    annotation = get_type_hints(inspect.unwrap(command.callback)).get(expected.name) if command.callback else None
    return _choices(annotation) or _look_up(kubectl, expected.name, cluster=next(iter(given), ""))


def _choices(annotation: object) -> list[str]:
    if get_origin(annotation) is Literal:
        return list(get_args(annotation))
    return [choice for part in get_args(annotation) for choice in _choices(part)]


def _look_up(kubectl: Kubectl, parameter: str, *, cluster: str) -> list[str]:
    if parameter in ("context", "target_context"):
        return kubectl.run("config", "get-contexts", "--output=name").splitlines()
    objects = []
    if parameter == "member":
        labels = {key: value for key, value in selector_labels(cluster).items() if value}
        objects = kubectl.items("pods", selector(labels))
    elif parameter in _RESOURCES:
        objects = kubectl.items(_RESOURCES[parameter])
    if parameter in ("name", "words"):
        with suppress(CommandError):
            objects += kubectl.items(f"unmanagedetcds.{GROUP}")
    return [manifest["metadata"]["name"] for manifest in objects]
