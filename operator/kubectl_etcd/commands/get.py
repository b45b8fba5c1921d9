"""`kubectl etcd get`. It decodes one value at a time, and prints only after it has read and checked all of them."""

import sys
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path

from etcd_operator.core.history.keys import KeyFilter, describe_unmatched
from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.problem import count_of, sentences
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import load_decryption, open_keys
from kubectl_etcd.model.arguments import Output, ReadOptions, ValueOutput
from kubectl_etcd.model.past.filters import Filters
from kubectl_etcd.model.past.listing import (
    check_matches,
    describe_position,
    is_left_out,
    value_document,
    values_view,
    without_foreign_objects,
)
from kubectl_etcd.model.past.values import SECRETS_NOTE, Value, hide_secret, without_bookkeeping


def show_values(
    kubectl: Kubectl,
    options: ReadOptions,
    selection: Selection,
    filters: Filters,
    *,
    show_secrets: bool,
    show_managed_fields: bool,
    output: ValueOutput | None,
) -> None:
    """Print the selected keys. Raises `CommandError` after that if `output` had to omit a value."""
    decrypt = load_decryption(options.encryption_config)
    if options.file:
        source = _read_file(options.file, options.data.revision, selection)
    else:
        source = _read_store(kubectl, options, selection)
    with closing(source) as messages:
        resolved = next(messages)
        assert isinstance(resolved, Selection)
        values = _decode((decrypt(write) for write in messages if isinstance(write, Write)), resolved, filters)
        if output is None:
            print(terminal.render(values_view(values)))
        elif output == "name":
            print("\n".join(value.short_name for value in values))
        elif output == "raw":
            _write_raw(values, show_secrets=show_secrets)
        else:
            if not show_managed_fields:
                values = map(without_bookkeeping, values)
            _print_document(values if show_secrets else _hide_secrets(values), selection, output)


def _read_file(path: Path, revision: int | None, selection: Selection) -> Generator[Selection | Write, None, None]:
    keys = KeyFilter(selection)
    with open_keys(path, revision) as pairs:
        writes = keys.select(pairs)
        yield keys.resolve_types()
        yield from writes


def _read_store(
    kubectl: Kubectl, options: ReadOptions, selection: Selection
) -> Generator[Selection | Write, None, None]:
    # A file needs neither the agent's protocol nor the API models, which take long to import.
    from etcd_operator.core.history.protocol import Position, ReadTask
    from kubectl_etcd.commands.reading import read_messages

    message = None
    with closing(read_messages(kubectl, options, ReadTask(view="keys", selection=selection))) as messages:
        for message in messages:
            if isinstance(message, Selection | Write):
                yield message
    assert isinstance(message, Position)
    terminal.note(describe_position(message, datetime.now(UTC)))


def _decode(writes: Iterable[Write], selection: Selection, filters: Filters) -> Iterator[Value]:
    """After the last value, raise `CommandError` if the keys do not fit the selection."""
    found, is_filtered = [], False
    for write in writes:
        if is_left_out(selection, write.location):
            found.append(replace(write, value=None))
        elif filters.has_labels(value := Value.of(write)):
            found.append(replace(write, value=None))
            yield value
        else:
            is_filtered = True
    if is_filtered and not found:
        raise CommandError("No selected object matches the label selector at this point.")
    kept, left_out = without_foreign_objects(selection, found)
    check_matches(selection, kept, left_out)
    if note := sentences(left_out, describe_unmatched(selection, {write.key: write.location for write in found})):
        terminal.note(note)


def _write_raw(values: Iterable[Value], *, show_secrets: bool) -> None:
    """Write the bytes of one value, whatever its format is."""
    value, *others = islice(values, 2)
    if others:
        raise CommandError("--output raw takes one value. Name one object, or pass one key as --prefix.")
    if value.may_reveal_secret and not show_secrets:
        raise CommandError(f"{value.name} may have secret data. To write it out, pass --show-secrets.")
    if sys.stdout.isatty():
        raise CommandError("The value may have control characters. Redirect the output to a file or a pipe.")
    sys.stdout.buffer.write(value.write.value or b"")
    sys.stdout.buffer.flush()


def _hide_secrets(values: Iterable[Value]) -> Iterator[Value]:
    has_secret = False
    for value in values:
        has_secret |= value.is_secret
        yield hide_secret(value)
    if has_secret:
        terminal.note(SECRETS_NOTE)


def _print_document(values: Iterable[Value], selection: Selection, output: Output) -> None:
    """Print one named object as it is, and anything else as a List."""
    items = terminal.PendingList(output)
    warnings = []
    for value in values:
        if value.is_readable:
            items.append(value_document(value))
        else:
            warnings.append(f"Warning: {value.name}: {value.problem}")
    if items.count == len(selection.objects) == 1 and not selection.resources:
        print(terminal.serialize(items.last, output))
    elif items.count:
        items.print()
    for warning in warnings:
        terminal.note(warning)
    if warnings:
        total = count_of(items.count + len(warnings), "object")
        raise CommandError(f"{len(warnings)} of {total} could not be printed.")
