"""Checks that a container's command line is all that decides which etcd its API server uses.

kube-apiserver takes its etcd only from flags. A script, an image's entry point or another program can read them from a
file or the environment, ignore ours, or add its own. Repeated --etcd-servers flags accumulate, so the API server would
then write to two etcd clusters.
"""

import posixpath
from itertools import dropwhile, pairwise

from etcd_operator.core.apiserver.arguments import PROGRAM, UnreadableArgumentsError, flags
from etcd_operator.core.apiserver.files import file_source
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import Pod

#: Programs that pass their arguments on unchanged. go-runner is the entry point of the official image.
_LAUNCHERS = frozenset({"go-runner", "tini", "tini-static", "dumb-init", "catatonit"})
_REMEDY = (
    f"Set its command to {PROGRAM}, and list all flags in its args, including those of the etcd that it uses now."
    " Otherwise, use a manual target."
)


def check_direct_start(pod: Pod, container: Manifest) -> None:
    """Raise `UnreadableArgumentsError` unless the container runs the pod's only API server, with only visible flags."""
    flags(container)
    if not container.get("command"):
        raise UnreadableArgumentsError(container, f"runs its image's entry point, which can change flags. {_REMEDY}")
    program = _find_program(container)
    if posixpath.basename(program) != PROGRAM or file_source(pod.spec, container, program):
        raise UnreadableArgumentsError(container, f"runs a script or program that can change flags. {_REMEDY}")
    for flag, value in pairwise(_words(container)):
        if "=" not in flag and value.startswith("$("):  # After a boolean flag, the variable would be another flag.
            raise UnreadableArgumentsError(
                container, f"takes the argument after {flag} from its environment. Write {flag}={value} as one item."
            )
    for other in pod.spec["containers"]:
        if other["name"] != container["name"] and posixpath.basename(_find_program(other)) == PROGRAM:
            raise UnreadableArgumentsError(
                container, f"is not the only API server in its pod. Move container {other['name']} to its own workload."
            )


def _words(container: Manifest) -> list[str]:
    return [*(container.get("command") or ()), *(container.get("args") or ())]


def _find_program(container: Manifest) -> str:
    """Return the first word of the command line that is neither a known launcher nor one of its options."""
    words = dropwhile(lambda word: posixpath.basename(word) in _LAUNCHERS or word.startswith("-"), _words(container))
    return next(words, "")
