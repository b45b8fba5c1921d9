"""Creates objects that exist only while a command runs."""

from contextlib import ExitStack

from etcd_operator.core.kube.names import Manifest
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.errors import CommandError


def create_temporary(cleanup: ExitStack, kubectl: Kubectl, manifest: Manifest) -> None:
    """Create an object, and delete it when `cleanup` closes. Raises `CommandError`.

    The name must be random. After a timeout or a signal, it is unknown whether the request succeeded, so any object
    with that name is deleted.
    """
    kind, name = manifest["kind"], manifest["metadata"]["name"]
    deletion = cleanup.enter_context(ExitStack())
    deletion.callback(delete_temporary, kubectl, kind, name)
    try:
        kubectl.manifest("create", "--filename=-", body=manifest)
    except KubectlError as error:
        if error.reason in ("Forbidden", "AlreadyExists"):
            deletion.pop_all()
        raise CommandError(f"The temporary {kind} {name} was not created: {error}") from None


def delete_temporary(kubectl: Kubectl, kind: str, name: str) -> None:
    """Delete an object without waiting. A failure is only a warning."""
    try:
        kubectl.run("delete", kind.lower(), name, "--ignore-not-found", "--wait=false")
    except KubectlError as error:
        terminal.note(f"Warning: The temporary {kind} {name} was not deleted: {error}")
