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
from etcd_operator.core.store.selection import NEXT_SEGMENT_TIMEOUT
from etcd_operator.core.store.windows import Target
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands.reading import read_messages
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import load_decryption, open_keys
from kubectl_etcd.model.arguments import NameOutput, ReadOptions
from kubectl_etcd.model.formats import moment
from kubectl_etcd.model.past.differences import (
    Comparison,
    comparison_document,
    comparison_view,
    summary_row,
    summary_view,
)
from kubectl_etcd.model.past.filters import Filters, LeftOut
from kubectl_etcd.model.past.listing import describe_point, is_left_out, without_foreign_objects
from kubectl_etcd.model.past.values import SECRETS_NOTE, Value


@dataclass
class Comparer:
    """Compares the point in `options` with a later one. The last attributes are set once `compare` has ended.

    Attributes:
        until, later_file: The second point. The default is the last one in the store or the file.
        left_out: The changes that --field-manager has left out.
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
    start: Position | None = None
    end: Position | None = None
    system_namespaces: list[Value] = field(default_factory=list)
    left_out: LeftOut = field(default_factory=LeftOut)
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
                    elif self.filters.passes(comparison.before, comparison.after, self.left_out):
                        yield comparison
                elif isinstance(message, Selection):
                    self.selection = message
                elif isinstance(message, Write):
                    self.system_namespaces.append(Value.of(decrypt(message)))
                elif isinstance(message, Position):
                    self.start, self.end = self.start or message, message
        self._notes.append(without_foreign_objects(self.selection, foreign)[1])
        self._notes.append(self.left_out.describe())
        if hidden_count:
            hidden = count_of(hidden_count, "object")
            self._notes.append(f"Not counted: {hidden} of which only the status or managedFields differ.")

    def _read(self) -> Generator[Message, None, None]:
        if self.options.file:
            return self._read_files(self.options.file)
        task = ReadTask(
            view="differences",
            selection=self.selection,
            until=self.until,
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

    def describe_lag(self) -> str:
        """Say that the latest point in the store may lack writes, or return "". Kubernetes is never idle."""
        if self.end is None or self.end.is_current or self.until != Target():
            return ""
        if not self.system_namespaces and datetime.now(UTC) < self.end.time + NEXT_SEGMENT_TIMEOUT:
            return ""
        return (
            f"The store lacks the writes after {moment(self.end.time, datetime.now(UTC))}. Check the recorder with "
            f"kubectl etcd status. To end earlier, pass --until {self.end.revision}, or a new backup's revision."
        )

    def describe(self) -> str:
        """Name the two points, and what was left out."""
        if self.start is None or self.end is None:
            return sentences(*self._notes)
        start, end = (describe_point(point, datetime.now(UTC)) for point in (self.start, self.end))
        latest = "" if self.until != Target() else "the latest point in the store, "
        points = f"Compared cluster {self.start.cluster} at {start}, with {latest}{end}."
        return sentences(points, self.start.note, self.end.note, *self._notes, self.describe_lag())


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
    if not rows and comparer.describe_lag():
        raise CommandError(f"There are no differences so far. {comparer.describe()}")
    is_summary = not (output or is_full)
    if rows and is_summary:
        print(terminal.render(summary_view(rows)), flush=True)
    result = f"{count_of(len(rows), 'difference')}." if rows else "No differences."
    advice = "To see the changed fields, pass --full." if rows and is_summary else ""
    terminal.note(
        sentences(result, comparer.describe(), advice, SECRETS_NOTE if has_secret and not show_secrets else "")
    )
    return bool(rows)
