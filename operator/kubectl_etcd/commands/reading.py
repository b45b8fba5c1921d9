"""Runs the agent's `read` command in a temporary pod, or on this computer if the private key or the store is here."""

import os
import secrets
import shlex
import sys
import tempfile
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

from pydantic import TypeAdapter

from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.scratch_etcd import SCRATCH_FOLDER
from etcd_operator.core.backup.store_pod import STORE_CONTAINER
from etcd_operator.core.helper.pod import AGENT_COMMAND
from etcd_operator.core.helper.protocol import PLUGIN_MISMATCH, PLUGIN_PROTOCOL_FLAG, TASK_VARIABLE, ErrorCode
from etcd_operator.core.history.protocol import Message, ProgressUpdate, ReadTask, parse_message
from etcd_operator.core.percentage import format_percentage
from etcd_operator.core.problem import sentences
from etcd_operator.core.store.selection import WAITING_FOR_SEGMENT, Query
from etcd_operator.core.store.windows import Target
from kubectl_etcd import terminal
from kubectl_etcd.agent_process import (
    LOCAL_AGENT,
    NO_RESULT_FILE,
    AgentFailedError,
    check_agent_version,
    identity_environment,
    read_output,
)
from kubectl_etcd.cluster.agent import find_agent
from kubectl_etcd.cluster.inventory import read_inventory
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands.store import read_place
from kubectl_etcd.commands.temporary import start_pod
from kubectl_etcd.errors import CommandError
from kubectl_etcd.local_store import local_environment
from kubectl_etcd.model.arguments import ReadOptions, command_without_point, format_flags
from kubectl_etcd.model.keyspace_pods import member_pod, reader_pod
from kubectl_etcd.model.sources import default_place

_ACTIVITIES = {
    "Opening": "Finding the recovery point",
    "Downloading": "Downloading a backup",
    "Indexing": "Reading the backup",
    "Collecting": "Reading segments",
    "Reading": "Reading segments",
    "Merging": "Replaying segments",
    "Saving": "Saving the snapshot",
}
_IDLE_ADVICE = "If etcd is idle, that takes up to five minutes. Otherwise, check the recorder with kubectl etcd status."
_POD_ADVICE = "To read the store from this computer instead, pass --local and --store."


def read_messages(kubectl: Kubectl, options: ReadOptions, task: ReadTask) -> Generator[Message, None, None]:
    """Yield the messages of the task, and show the progress. Closing the generator removes the pod or the files.

    Raises:
        CommandError: The flags select no data, or the store cannot be read.
    """
    data = options.data
    target = Target(time=data.time, revision=data.revision)
    task = replace(
        task, query=Query(name=data.backup or "", target=target, command=command_without_point(sys.argv[1:]))
    )
    with ExitStack() as cleanup:
        show = cleanup.enter_context(terminal.activity_line())
        identity = identity_environment(options.identity_file) if options.identity_file else {}
        if options.cluster:
            show("Starting a temporary pod")
            lines = _run_in_pod(cleanup, kubectl, options, task, identity)
        else:
            assert data.store is not None, "--local requires --store"
            lines = _run_locally(cleanup, task, local_environment(data.store)[0] | identity)
        try:
            yield from _parse_messages(lines, show)
        except KubectlError as error:
            advice = _POD_ADVICE if error.reason == "Forbidden" else ""
            raise CommandError(sentences(str(error), advice)) from None
        except AgentFailedError as error:
            if error.code != ErrorCode.DECRYPTION_KEY_MISSING:
                check_agent_version(str(error))
                raise
            raise CommandError(sentences(str(error), _advise_on_key(options))) from None


def _advise_on_key(options: ReadOptions) -> str:
    if options.identity_file:
        return f"{options.identity_file} has another key. Pass --identity-file with the right one."
    if secret := options.data.identity_secret:
        return f"Check that Secret {secret} exists in the cluster's namespace, and has the right key."
    secret = ", or --identity-secret with a Secret" if options.cluster else ""
    return f"Pass --identity-file with a file that has the age private key{secret}."


def suggest_command(kubectl: Kubectl, options: ReadOptions, name: str) -> str:
    """Return the start of another command for the same store. It is "" for an undelete without Kubernetes."""
    data, is_undelete = options.data, name == "undelete"
    flags = {"--schedule": data.schedule, "--store": str(data.store or ""), "--identity-secret": data.identity_secret}
    if options.identity_file and is_undelete:
        flags["--identity-secret"] = "SECRET"  # Its pod decrypts the backup.
    elif options.identity_file:
        flags["--identity-file"] = str(options.identity_file) if options.identity_file.is_file() else "FILE"
    words = shlex.join([options.cluster or "--local", *format_flags(flags)])
    if options.cluster is None:
        return "" if is_undelete else f"kubectl etcd {name} {words}"
    return f"kubectl etcd {name} {kubectl.scope(kubectl.current_namespace())} {words}"


def read_member(kubectl: Kubectl, cluster: ProtectedEtcd) -> Generator[Message, None, None]:
    """Like `read_messages`, for a snapshot of a running member."""
    pod = member_pod(_pod_name(), cluster, cluster.agent or find_agent(kubectl), is_reader=True)
    with ExitStack() as cleanup:
        show = cleanup.enter_context(terminal.activity_line())
        show("Starting a temporary pod")
        start_pod(cleanup, kubectl, pod, None, outcome="No snapshot was saved", advice="")
        yield from _parse_messages(_execute_reader(cleanup, kubectl, pod["metadata"]["name"]), show)


def _parse_messages(lines: Iterator[bytes], show: Callable[[str], None]) -> Iterator[Message]:
    has_waited = False
    for line in lines:
        try:
            message = parse_message(line)
        except ValueError:
            raise CommandError(PLUGIN_MISMATCH) from None
        if isinstance(message, ProgressUpdate):
            show(_describe_progress(message))
        elif message:
            show("")
            yield message
        elif line.startswith(WAITING_FOR_SEGMENT.encode()) and not has_waited:
            terminal.note(f"{WAITING_FOR_SEGMENT} {_IDLE_ADVICE}")
            has_waited = True


def _describe_progress(update: ProgressUpdate) -> str:
    activity = _ACTIVITIES.get(update.phase, update.phase)
    return f"{activity} {format_percentage(update.done, update.total)}" if update.total else activity


def _run_locally(cleanup: ExitStack, task: ReadTask, environment: dict[str, str]) -> Iterator[bytes]:
    environment = environment | {TASK_VARIABLE: TypeAdapter(ReadTask).dump_json(task).decode()}
    folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="kubectl-etcd-")))
    command = [*LOCAL_AGENT, "read", str(folder), PLUGIN_PROTOCOL_FLAG, NO_RESULT_FILE]
    return cleanup.enter_context(closing(read_output(command, environment=environment)))


def _run_in_pod(
    cleanup: ExitStack, kubectl: Kubectl, options: ReadOptions, task: ReadTask, identity: dict[str, str]
) -> Iterator[bytes]:
    """The cluster need not exist any more. With a local `identity`, the pod only passes on the store's files."""
    assert options.cluster is not None
    data, inventory = options.data, read_inventory(kubectl)
    cluster = inventory.find_cluster(options.cluster) or ProtectedEtcd()
    place = read_place(kubectl, data.schedule, data.store)
    if not (
        place or cluster.exists or inventory.schedules_of(options.cluster) or inventory.backups_of(options.cluster)
    ):
        raise CommandError(
            f"Cluster {options.cluster} was not found in namespace {inventory.namespace}. The flag -n is for the "
            "cluster, and --kube-namespace for the objects in it. If the cluster was deleted, pass --store."
        )
    place = place or default_place(inventory, options.cluster, data.backup)
    known = inventory.query(place, options.cluster, command="")
    query = replace(task.query, cluster=known.cluster, schedule=known.schedule)
    task = replace(task, query=query, known_prefixes=cluster.key_prefixes, shares_node_disk=not identity)
    default_identity = place.encryption.identity_ref if place.encryption and not identity else None
    identity_secret = data.identity_secret or (default_identity.name if default_identity else None)
    agent = cluster.agent or find_agent(kubectl)
    name = _pod_name()
    pod, policy = reader_pod(name, place.store, task, cluster, agent, identity_secret)
    start_pod(cleanup, kubectl, pod, policy, outcome="The store was not read", advice=_POD_ADVICE)
    if not identity:
        return _execute_reader(cleanup, kubectl, name)
    serve = [*AGENT_COMMAND, "serve", PLUGIN_PROTOCOL_FLAG, NO_RESULT_FILE]
    command = kubectl.command("exec", "--stdin", name, f"--container={STORE_CONTAINER}", "--", *serve)
    return _run_locally(cleanup, replace(task, store_command=tuple(command)), {**os.environ, **identity})


def _pod_name() -> str:
    return f"etcd-read-{secrets.token_hex(3)}"


def _execute_reader(cleanup: ExitStack, kubectl: Kubectl, pod: str) -> Iterator[bytes]:
    arguments = [*AGENT_COMMAND, "read", SCRATCH_FOLDER, PLUGIN_PROTOCOL_FLAG, NO_RESULT_FILE]
    command = kubectl.command("exec", pod, f"--container={STORE_CONTAINER}", "--", *arguments)
    return cleanup.enter_context(closing(read_output(command, stall_seconds=kubectl.timeout)))
