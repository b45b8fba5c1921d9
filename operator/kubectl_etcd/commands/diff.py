"""`kubectl etcd diff`, and the comparison that `revert` and the preview of a restore share."""

from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.core.history.keys import KeyFilter
from etcd_operator.core.history.protocol import Message, Position, ReadTask
from etcd_operator.core.history.write import Difference, Write
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.problem import count_of, sentences
from etcd_operator.core.store.windows import Target
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands.reading import read_messages
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import load_decryption, open_keys
from kubectl_etcd.model.arguments import NameOutput, ReadOptions
from kubectl_etcd.model.past.differences import (
    Comparison,
    comparison_document,
    comparison_view,
    summary_row,
    summary_view,
)
from kubectl_etcd.model.past.filters import NO_DELETIONS_NOTE, Filters
from kubectl_etcd.model.past.listing import describe_point, is_left_out, without_foreign_objects
from kubectl_etcd.model.past.values import SECRETS_NOTE, Value


@dataclass
class Comparer:
    """Compares the point in `options` with a later one. The last attributes are set once `compare` has ended.

    Attributes:
        until, later_file: The second point. The default is the last one in the store or the file.
        waits_for_segment: See `ReadTask`.
        start, end: The two points, or None for files.
        system_namespaces: The Namespace kube-system of each API server, at both points.
    """

    kubectl: Kubectl
    options: ReadOptions
    selection: Selection = field(default_factory=Selection)
    filters: Filters = field(default_factory=Filters)
    until: Target = field(default_factory=Target)
    later_file: Path | None = None
    show_all: bool = False
    waits_for_segment: bool = False
    start: Position | None = None
    end: Position | None = None
    system_namespaces: list[Value] = field(default_factory=list)
    _notes: list[str] = field(default_factory=list)

    def compare(self) -> Iterator[Comparison]:
        """Yield the differences that pass the filters, in the order of their keys. Raises `CommandError`."""
        decrypt, hidden_count, foreign = load_decryption(self.options.encryption_config), 0, []
        with closing(self._read()) as messages:
            for message in messages:
                if isinstance(message, Difference):
                    comparison = Comparison.of(message, decrypt)
                    if is_left_out(self.selection, comparison.value.write.location):
                        foreign.append(comparison.value.write)
                    elif comparison.is_bookkeeping and not self.show_all:
                        hidden_count += 1
                    elif self.filters.passes(comparison.before, comparison.after):
                        yield comparison
                elif isinstance(message, Selection):
                    self.selection = message
                elif isinstance(message, Write):
                    self.system_namespaces.append(Value.of(decrypt(message)))
                elif isinstance(message, Position):
                    self.start, self.end = self.start or message, message
        self._notes.append(without_foreign_objects(self.selection, foreign)[1])
        if self.filters.field_manager:
            self._notes.append(NO_DELETIONS_NOTE)
        if hidden_count:
            self._notes.append(f"Not counted: {count_of(hidden_count, 'object')} of which only the status differs.")

    def _read(self) -> Generator[Message, None, None]:
        if self.options.file:
            return self._read_files(self.options.file)
        task = ReadTask(
            view="differences",
            selection=self.selection,
            until=self.until,
            waits_for_segment=self.waits_for_segment,
            skips_heartbeats=not self.show_all,
        )
        return read_messages(self.kubectl, self.options, task)

    def _read_files(self, file: Path) -> Generator[Message, None, None]:
        keys = KeyFilter(self.selection, skips_heartbeats=not self.show_all)
        with ExitStack() as files:
            before = files.enter_context(open_keys(file, self.options.data.revision))
            after = files.enter_context(open_keys(self.later_file or file, self.until.revision))
            differences, unmatched = keys.compare(before, after)
            self._notes.append(unmatched)
            yield keys.resolve_types()
            yield from differences

    @property
    def has_one_point(self) -> bool:
        """Whether the first point is also the latest one in the store, and no segment shows that nothing followed."""
        if self.start is None or self.end is None or self.until != Target():
            return False
        return (self.start.timeline_id, self.start.revision) == (self.end.timeline_id, self.end.revision) and (
            self.end.time <= self.start.time
        )

    def describe(self) -> str:
        """Name the two points, and what was left out."""
        if self.start is None or self.end is None:
            return sentences(*self._notes)
        start, end = (describe_point(point, datetime.now(UTC)) for point in (self.start, self.end))
        latest = "" if self.until != Target() else "the latest point in the store, "
        points = f"Compared cluster {self.start.cluster} at {start}, with {latest}{end}."
        return sentences(points, self.start.note, self.end.note, *self._notes)


def show_differences(comparer: Comparer, *, is_full: bool, show_secrets: bool, output: NameOutput | None) -> bool:
    """Print the differences, and return whether there are any."""
    rows, has_secret = [], False
    for comparison in comparer.compare():
        rows.append(summary_row(comparison))
        if output == "name":
            print(comparison.value.short_name)
        elif output or is_full:
            has_secret |= comparison.value.is_secret
            lines = comparison.diff(show_secrets=show_secrets, show_all=comparer.show_all)
            if output:
                terminal.print_document(comparison_document(comparison, lines), output)
            else:
                print(terminal.render(comparison_view(comparison, comparison.action, lines)), end="\n\n")
    if comparer.options.data.backup and comparer.has_one_point:
        raise CommandError("The store has no later data to compare with. Take a backup with kubectl etcd backup.")
    is_summary = not (output or is_full)
    if rows and is_summary:
        print(terminal.render(summary_view(rows)), flush=True)
    result = f"{count_of(len(rows), 'difference')}." if rows else "No differences."
    advice = "To see the changed fields, pass --full." if rows and is_summary else ""
    terminal.note(
        sentences(result, comparer.describe(), advice, SECRETS_NOTE if has_secret and not show_secrets else "")
    )
    return bool(rows)
