"""Output and confirmation. Results go to standard output. Progress, warnings and questions go to standard error."""

import getpass
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import yaml
from rich.console import Console, RenderableType
from rich.progress import (
    BarColumn,
    DownloadColumn,
    Progress,
    TaskProgressColumn,
    TimeRemainingColumn,
    TransferSpeedColumn,
)

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.percentage import split_percentage
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import Output

#: Lines are not wrapped in a pipe or file, so that tools such as grep see whole rows.
_UNLIMITED_WIDTH = 10_000


def console() -> Console:
    """Return a console for standard output. It honors NO_COLOR."""
    return Console(markup=False, highlight=False, emoji=False, width=None if sys.stdout.isatty() else _UNLIMITED_WIDTH)


def render(view: RenderableType) -> str:
    """Return the view as text for standard output, without trailing spaces."""
    target = console()
    with target.capture() as capture:
        target.print(view, crop=False)
    return "\n".join(line.rstrip() for line in capture.get().splitlines())


def serialize(document: Manifest, output: Output) -> str:
    if output == "json":
        return json.dumps(document, indent=4)
    return yaml.safe_dump(document, sort_keys=False).rstrip("\n")


def note(message: str) -> None:
    print(message, file=sys.stderr)


@contextmanager
def progress_bar() -> Iterator[Callable[[int, int], None]]:
    """Yield a function that takes the completed and the total number of bytes. Only a terminal shows the bar."""
    columns = (BarColumn(), DownloadColumn(binary_units=True), TransferSpeedColumn(), TimeRemainingColumn())
    with Progress(*columns, console=Console(stderr=True), disable=not sys.stderr.isatty()) as progress:
        task = progress.add_task("transfer", total=None)
        yield lambda completed, total: progress.update(task, completed=completed, total=total)


@contextmanager
def status_lines() -> Iterator[Callable[[float, str], None]]:
    """Yield a function that takes the elapsed seconds and a status message, and prints each new message.

    On a terminal, the percentage in a message becomes a bar below the lines, so it causes no new line.
    """
    is_terminal, previous = sys.stderr.isatty(), None
    with Progress(
        BarColumn(), TaskProgressColumn(), console=Console(stderr=True), transient=True, disable=not is_terminal
    ) as bar:
        task = bar.add_task("operation", total=100, visible=False)

        def show(seconds: float, message: str) -> None:
            nonlocal previous
            text, percent = split_percentage(message) if is_terminal else (message, None)
            bar.update(task, completed=percent or 0, visible=percent is not None, refresh=True)
            if text != previous:
                note(f"{seconds:4.0f}s  {text}")
                previous = text

        yield show


def read_password(user: str) -> str:
    """Ask for a password or, without a terminal, read the first line of the input. Raises `CommandError`."""
    if sys.stdin.isatty():
        password = getpass.getpass(f"Password of etcd user {user}: ")
    else:
        password = sys.stdin.readline().rstrip("\r\n")
    if not password:
        raise CommandError(f"The password of {user} is empty. Enter it at the prompt, or pipe it to the command.")
    return password


def confirm(name: str, *, subject: str = "cluster") -> None:
    """Ask the user to type the subject's name. Raises `CommandError` for another answer, or without a terminal."""
    if not sys.stdin.isatty():
        raise CommandError("Nothing was changed, because there is no terminal to confirm on. Pass --yes to continue.")
    print(f"Type the name of the {subject} ({name}) to continue: ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip() != name:
        raise CommandError("Nothing was changed, because the name does not match.")
