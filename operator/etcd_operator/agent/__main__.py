"""The entry point of all helper pods: `python -m etcd_operator.agent SUBCOMMAND`.

A subcommand is a function that receives the parsed arguments by name. It returns its result or raises `AgentError`.
Only the selected subcommand is imported, because the gRPC and storage libraries cost startup time and memory.
"""

import argparse
import asyncio
import gc
import os
import pkgutil
import signal
import sys
import time
import traceback
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.helper.protocol import (
    LINGER_VARIABLE,
    PLUGIN_MISMATCH,
    PLUGIN_PROTOCOL,
    ErrorCode,
    Failed,
    Succeeded,
)

#: Default of Container.terminationMessagePath (core/v1).
TERMINATION_LOG = Path("/dev/termination-log")

_PROCESS_STATUS = Path("/proc/self/status")
#: The subcommands whose task and output `PLUGIN_PROTOCOL` covers.
_PLUGIN_SUBCOMMANDS = ("list", "delete", "usage", "read", "serve")


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m etcd_operator.agent", description="Run the task of a helper pod.")
    subparsers = parser.add_subparsers(required=True, metavar="SUBCOMMAND")

    def add(name: str, function: str, summary: str) -> argparse.ArgumentParser:
        subparser = subparsers.add_parser(name, help=summary, description=summary)
        subparser.add_argument("--result", type=Path, default=TERMINATION_LOG, help="File for the JSON result.")
        if name in _PLUGIN_SUBCOMMANDS:
            subparser.add_argument("--protocol", type=int, help="The plugin's protocol version.")
        subparser.set_defaults(function=f"etcd_operator.agent.{function}")
        return subparser

    add("save", "backup.save:main", "Save a snapshot to the backup store.")
    add("remove", "backup.remove:main", "Delete a backup from its store.")
    add("relay", "restore.relay:main", "Serve a backup from a volume to the pods that restore it.")

    add("serve", "history.remote_store:serve", "Send the files of a store that standard input requests.")
    add("select", "catalog.selection:main", "Select the backup and the revision that a source means.")
    listing = add("list", "catalog.listing:main", "Print the backups and the recovery windows in a store.")
    listing.add_argument("--verify", action="store_true", help="Download each file, and verify its checksums.")
    expire = add("expire", "catalog.expiry:expire_main", "Delete the expired backups that have no EtcdBackup.")
    expire.add_argument("task", nargs="?", default="", help="The schedule and its retention, in JSON.")
    expire.add_argument("--packs-of", default="", metavar="SCHEDULE", help="Delete the segments that its packs repeat.")
    delete = add("delete", "catalog.expiry:delete_main", "Delete backups and the segments that only they need.")
    delete.add_argument("names", nargs="+", help="Names of the backups.")
    check = add("check-store", "backup.check:main", "Write, read and delete a small file in a store.")
    check.add_argument("--needs-deletion", action="store_true", help="Fail if the store refuses the deletion.")
    check.add_argument("--schedule", default="", help="Also report the histories that concern this schedule.")
    check.add_argument("--cluster", default="", metavar="NAMESPACE/NAME", help="The schedule's EtcdCluster.")

    receive = add("receive", "restore.receive:main", "Store a file that is sent to standard input.")
    receive.add_argument("path", type=Path, help="Destination of the file.")
    receive.add_argument("--size", type=int, required=True, help="Size of the file in bytes.")
    receive.add_argument("--sha256", required=True, help="Expected SHA-256 digest.")

    fetch = add("fetch", "replay.fetch:main", "Download a backup for a test restore.")
    fetch.add_argument("path", type=Path, help="Destination of the snapshot.")
    compare = add("compare", "backup.compare:main", "Compare a test restore with the backup's manifest.")
    compare.add_argument("certificate", type=Path, help="Directory with the client certificate.")

    add("record", "continuous.recorder:main", "Store every revision of an etcd cluster in segments.")
    add("monitor", "monitor.main:main", "Check an etcd that the operator does not run, and serve the result.")
    add("prune", "continuous.prune:main", "Delete a backup and the segments that only it needs.")
    for command in (
        add("replay-fetch", "restore.replay_check:prepare_main", "Merge the segments between two backups for a test."),
        add("replay-compare", "restore.replay_check:compare_main", "Compare that result with the later backup."),
    ):
        command.add_argument("folder", type=Path, help="Directory that the containers of the test share.")

    for command in (
        add("usage", "keyspace.usage:main", "Print what takes the space in a member's database or in a backup."),
        add("read", "history.read:main", "Print past values of keys. The output must not reach a log."),
        add("restore-keys", "keyspace.restore:main", "Preview or write some keys of a backup to a running etcd."),
    ):
        command.add_argument("folder", type=Path, help="Directory for the snapshot.")

    download = add("stage-fetch", "restore.stage:download_snapshot", "Download a backup to a member's volume.")
    copy = add("stage-copy", "restore.stage:prepare_copy", "Prepare to copy an existing data directory.")
    finish = add("stage-finish", "restore.finish:finish", "Move restored data to its final directory.")
    clean = add("clean", "datadir.clean:clean", "Delete old data directories.")
    for command in (download, copy, finish, clean):
        command.add_argument("volume", type=Path, help="Parent of the member's data directories.")
    for command in (download, copy, finish):
        command.add_argument("name", help="ID of the new data directory.")
    download.add_argument("--max-revision", type=int, help="Skip the download if the backup has a higher revision.")
    download.add_argument("--wait", action="store_true", help="Wait until the backup exists.")
    download.add_argument("--quota-bytes", type=int, default=sys.maxsize, help="Reject data that exceeds this quota.")
    copy.add_argument("--source", required=True, help="ID of the data directory to copy.")
    clean.add_argument("directory_ids", nargs="+", help="IDs of the data directories to delete.")

    commit = add("commit", "datadir.commit:commit_all", "Mark a member's whole write-ahead log as committed.")
    read_log = add("read-log", "datadir.commit:last_entry", "Report the last entry of a member's write-ahead log.")
    for command in (commit, read_log):
        command.add_argument("directory", type=Path, help="The member's data directory.")

    add("migration-check", "migration.check:main", "Inspect the source of a migration without changing it.")
    add("migration-copy", "migration.copy:main", "Block writes to a migration's source, and save its snapshot.")
    add("migration-verify", "migration.verify:main", "Prove that the target of a migration equals the source.")
    add("migration-lift", "migration.lift:main", "Let the source of a migration accept writes again.")
    add("migration-leases", "migration.leases:main", "Renew the source's live leases on the target of a migration.")

    configure = add("configure-apiserver", "apiserver.main:main", "Set the etcd flags of this node's kube-apiserver.")
    configure.add_argument("folder", type=Path, help="Directory with the task and the certificate files.")
    configure.add_argument("--digest", default="", help="Expected digest of the task and the certificate files.")
    hold = add("hold", "apiserver.hold:main", "Keep the pod of configure-apiserver running until its result is read.")
    hold.add_argument("digest", help="Digest of that task.")
    return parser


def main(arguments: Sequence[str]) -> int:
    """Run a subcommand, write its termination message, and return the exit code."""
    parser = _build_parser()
    options = vars(parser.parse_known_args(arguments)[0])  # Another release's plugin can pass unknown flags.
    result_path = options.pop("result")
    outcome: Succeeded | Failed = Failed(ErrorCode.INVALID_ARGUMENT, PLUGIN_MISMATCH, retryable=False)
    if options.pop("protocol", PLUGIN_PROTOCOL) == PLUGIN_PROTOCOL:
        parser.parse_args(arguments)
        outcome = _run(**options)
    result_path.write_text(outcome.to_json(), encoding="utf-8")
    print(outcome.to_json())
    with suppress(FileNotFoundError):  # The unit tests also run on systems without /proc.
        print(f"peak memory {_peak_memory_mib()} MiB")
    return outcome.exit_code if isinstance(outcome, Failed) else 0


def _run(function: str, **arguments: Any) -> Succeeded | Failed:
    try:
        result = _import_function(function)(**arguments)
        if isinstance(result, Coroutine):
            result = asyncio.run(_run_until_sigterm(result))
    except AgentError as error:
        return Failed(error.code, str(error), retryable=error.retryable)
    except asyncio.CancelledError:
        return Failed(ErrorCode.INTERRUPTED, "The pod was stopped before it finished.")
    except Exception as error:  # noqa: BLE001 - every failure must reach the termination message
        traceback.print_exc()
        return Failed(ErrorCode.UNKNOWN, _describe_unexpected_error(error))
    return Succeeded(result or {})


def _import_function(name: str) -> Callable[..., Any]:
    """Modules are never garbage, so the collector need not traverse them during the import or afterward."""
    gc.disable()
    try:
        function: Callable[..., Any] = pkgutil.resolve_name(name)
        gc.freeze()
    finally:
        gc.enable()
    return function


def _describe_unexpected_error(error: Exception) -> str:
    if isinstance(error, OSError) and error.filename:
        return f"Cannot access {error.filename}: {error.strerror}. Check the volume and the owner of its files."
    return f"An unexpected error occurred ({type(error).__name__}: {error})."


async def _run_until_sigterm(work: Coroutine[Any, Any, Any]) -> Any:
    task = asyncio.create_task(work)
    # PID 1 in a container ignores signals for which it has no handler.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    return await task


def _peak_memory_mib() -> int:
    """Return the peak resident memory of this process. getrusage would include the parent's memory."""
    lines = _PROCESS_STATUS.read_text().splitlines()
    return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("VmHWM:"))


if __name__ == "__main__":
    exit_code = main(sys.argv[1:])
    sys.stdout.flush()
    sys.stderr.flush()
    time.sleep(float(os.environ.get(LINGER_VARIABLE, "0")))
    # Skip the interpreter's shutdown. A store library thread that returns during it would abort the process, so
    # finished work would count as failed (github.com/PyO3/pyo3-async-runtimes/issues/40).
    os._exit(exit_code)
