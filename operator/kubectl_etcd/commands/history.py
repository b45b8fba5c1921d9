"""`kubectl etcd history`."""

from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcd_operator.core.history.keys import KeyFilter, describe_unmatched
from etcd_operator.core.history.protocol import Activity, Gap, Message, ReadTask, Write, as_document
from etcd_operator.core.keyspace.selection import Selection
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands.reading import read_messages, suggest_command
from kubectl_etcd.files import load_decryption, open_database
from kubectl_etcd.model.arguments import NameOutput, Output, ReadOptions
from kubectl_etcd.model.past.activity_view import activity_view
from kubectl_etcd.model.past.changes import Change, ChangeTracker
from kubectl_etcd.model.past.changes_view import (
    change_row,
    changes_table,
    describe_result,
    entry_document,
    entry_view,
    line_document,
)

_USUAL_LAG = timedelta(minutes=1)


def show_activity(
    kubectl: Kubectl, options: ReadOptions, selection: Selection, *, since: datetime | None, output: Output | None
) -> None:
    activity = _read_activity(kubectl, options, selection, since)
    if output:
        print(terminal.serialize(as_document(activity), output))
        return
    undelete, diff = (suggest_command(kubectl, options, name) for name in ("undelete", "diff"))
    print(terminal.render(activity_view(activity, undelete, diff, datetime.now(UTC))))


def _read_activity(kubectl: Kubectl, options: ReadOptions, selection: Selection, since: datetime | None) -> Activity:
    task = ReadTask(view="activity", selection=selection, since=since)
    with closing(read_messages(kubectl, options, task)) as messages:
        (activity,) = messages
    assert isinstance(activity, Activity)
    return activity


def show_changes(
    kubectl: Kubectl, options: ReadOptions, task: ReadTask, tracker: ChangeTracker, output: NameOutput | None
) -> None:
    """Print each change as soon as it is read. With `output`, each is a document, as from `kubectl get --watch`."""
    names = set[str]()
    for entry in _read_changes(kubectl, options, task, tracker):
        if output is None:
            print(terminal.render(entry_view(entry)), end="\n\n", flush=True)
        elif output != "name":
            terminal.print_document(entry_document(entry), output)
        elif isinstance(entry, Gap):
            terminal.note(terminal.render(entry_view(entry)))
        elif entry.value.name not in names:
            names.add(entry.value.name)
            print(entry.value.short_name)
    _describe_result(options, tracker)


def list_changes(
    kubectl: Kubectl, options: ReadOptions, task: ReadTask, tracker: ChangeTracker, output: Output | None
) -> None:
    """Print one line for each change. With `output`, the lines are a field of the summary."""
    if output:
        _print_summary_with_changes(kubectl, options, task, tracker, output)
        return
    rows: list[Sequence[object]] = []

    def print_rows() -> None:
        if rows:
            print(terminal.render(changes_table(rows)), flush=True)
        rows.clear()

    for entry in _read_changes(kubectl, options, task, tracker):
        if isinstance(entry, Gap):
            print_rows()
            print(terminal.render(entry_view(entry)))
        else:
            rows.append(change_row(entry))
    print_rows()
    _describe_result(options, tracker)


def _print_summary_with_changes(
    kubectl: Kubectl, options: ReadOptions, task: ReadTask, tracker: ChangeTracker, output: Output
) -> None:
    """A snapshot file has no times, and so no summary."""
    summary = None if options.file else _read_activity(kubectl, options, task.selection, task.since)
    entries = _read_changes(kubectl, options, replace(task, since=summary.start) if summary else task, tracker)
    lines = [line_document(entry) for entry in entries if isinstance(entry, Change) and not _follows(entry, summary)]
    if summary is None:
        _describe_result(options, tracker)
    print(terminal.serialize({**(as_document(summary) if summary else {}), "changes": lines}, output))


def _follows(change: Change, summary: Activity | None) -> bool:
    """Whether the write was stored after the summary was read. A time in the future is from a wrong clock."""
    time = change.write.time
    return bool(summary and time and summary.end < time <= datetime.now(UTC) + _USUAL_LAG)


def _read_changes(
    kubectl: Kubectl, options: ReadOptions, task: ReadTask, tracker: ChangeTracker
) -> Iterator[Change | Gap]:
    decrypt = load_decryption(options.encryption_config)
    source = _read_file(options.file, task, options.data.revision) if options.file else None
    with closing(source or read_messages(kubectl, options, task)) as messages:
        for message in messages:
            yield from tracker.add(decrypt(message) if isinstance(message, Write) else message)


def _describe_result(options: ReadOptions, tracker: ChangeTracker) -> None:
    data, now = options.data, datetime.now(UTC)
    terminal.note(describe_result(tracker, now))
    if tracker.end and not (data.time or data.revision or data.backup) and now > tracker.end.time + _USUAL_LAG:
        terminal.note(
            "The store has no later writes. Unless etcd is idle, check the recorder with kubectl etcd status."
        )
    if unmatched := describe_unmatched(tracker.selection, tracker.seen):
        terminal.note(unmatched)


def _read_file(path: Path, task: ReadTask, last_revision: int | None) -> Generator[Message, None, None]:
    keys = KeyFilter(task.selection, skips_heartbeats=task.skips_heartbeats)
    with open_database(path) as database:
        writes = keys.read_uncompacted_writes(database)
        yield keys.resolve_types()
        yield from (write for write in writes if write.revision <= (last_revision or write.revision))
