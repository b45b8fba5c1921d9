"""Output and confirmation. Results go to standard output. Progress, warnings and questions go to standard error."""

import getpass
import io
import json
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console, RenderableType

from etcd_operator.core.compression import zstd
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.percentage import split_percentage
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import Output
from kubectl_etcd.model.yaml_output import to_yaml

#: Lines are not wrapped in a pipe or file, so that tools such as grep see whole rows.
_UNLIMITED_WIDTH = 10_000
#: In a pipe or file, how often a message is repeated if only its percentage changes.
_REPEAT_SECONDS = 10
_ERASE_LINE = "\x1b[2K"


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
    return to_yaml(document)


def print_document(document: Manifest, output: Output) -> None:
    """Print one of several documents, as `kubectl get --watch` does."""
    print(("---\n" if output == "yaml" else "") + serialize(document, output), flush=True)


class PendingList:
    """A Kubernetes List that is printed when it is complete, because kubectl would accept the start of one in YAML.

    Its text is compressed in memory. A temporary file would put the values of Secrets on the disk.

    Attributes:
        last: The item that was appended last.
    """

    def __init__(self, output: Output) -> None:
        self.count = 0
        self.last: Manifest = {}
        self._output = output
        self._compressed = io.BytesIO()
        self._writer = zstd.ZstdFile(self._compressed, "w", level=1)

    def append(self, item: Manifest) -> None:
        """The previous item is formatted now, because the last one also ends the document."""
        if self.count:
            text = self._format_last()
            if self._output == "json":
                text = text.removesuffix("\n    ]\n}") + ","
            self._writer.write(text.removesuffix("\n...").encode())
        self.count += 1
        self.last = item

    def print(self) -> None:
        """Print the same text as `serialize` would give. There must be an item."""
        self._writer.write(f"{self._format_last()}\n".encode())
        self._writer.close()
        self._compressed.seek(0)
        with zstd.open(self._compressed, "rt", encoding="ascii") as text:
            shutil.copyfileobj(text, sys.stdout)

    def _format_last(self) -> str:
        """Return the List with only that item. Only the first has the lines before the items."""
        text = serialize({"apiVersion": "v1", "kind": "List", "items": [self.last]}, self._output)
        return text if self.count == 1 else text[text.index("\n", text.index("items")) :]


def note(message: str) -> None:
    print(message, file=sys.stderr)


@contextmanager
def progress_bar() -> Iterator[Callable[[int, int], None]]:
    """Yield a function that takes the completed and the total number of bytes. Only a terminal shows the bar."""
    if not sys.stderr.isatty():
        yield lambda completed, total: None
        return
    from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn, TransferSpeedColumn

    columns = (BarColumn(), DownloadColumn(binary_units=True), TransferSpeedColumn(), TimeRemainingColumn())
    with Progress(*columns, console=Console(stderr=True)) as progress:
        task = progress.add_task("transfer", total=None)
        yield lambda completed, total: progress.update(task, completed=completed, total=total)


@contextmanager
def status_lines() -> Iterator[Callable[[str], None]]:
    """Yield a function that prints each new status message with the elapsed time. An empty message is not printed.

    A terminal also gets a live progress bar below the lines, which shows the percentage in the message.
    """
    from rich.progress import BarColumn, Progress, SpinnerColumn, TaskProgressColumn, TimeElapsedColumn

    is_terminal = sys.stderr.isatty()
    started = printed_at = time.monotonic()
    printed = ""
    columns = (SpinnerColumn(), BarColumn(), TaskProgressColumn(), TimeElapsedColumn())
    # Without soft_wrap, the display would insert line breaks into the commands in a message.
    with Progress(
        *columns, console=Console(stderr=True, soft_wrap=True), transient=True, disable=not is_terminal
    ) as bar:
        waiting = bar.add_task("waiting", total=None)
        advancing = bar.add_task("advancing", total=100, visible=False)

        def show(message: str) -> None:
            nonlocal printed, printed_at
            text, percent = split_percentage(message)
            bar.update(waiting, visible=percent is None)
            bar.update(advancing, completed=percent or 0, visible=percent is not None, refresh=True)
            line, now = text if is_terminal else message, time.monotonic()
            is_new_step = text != split_percentage(printed)[0]
            if line and line != printed and (is_new_step or now - printed_at >= _REPEAT_SECONDS):
                note(f"{now - started:4.0f}s  {line}")
                printed = line
                printed_at = now

        yield show


@contextmanager
def activity_line() -> Iterator[Callable[[str], None]]:
    """Yield a function that shows what a command is doing. Pass "" to erase the line before printing a result.

    In a pipe or file, a quick command prints nothing.
    """
    is_terminal = sys.stderr.isatty()
    printed_at = time.monotonic()
    shown = ""

    def show(activity: str) -> None:
        nonlocal printed_at, shown
        if is_terminal and activity != shown:
            # The cursor returns to the start, so that a warning can overwrite the line.
            print(f"{_ERASE_LINE}{activity}\r", end="", file=sys.stderr, flush=True)
            shown = activity
        elif not is_terminal and activity and time.monotonic() - printed_at >= _REPEAT_SECONDS:
            note(activity)
            printed_at = time.monotonic()

    try:
        yield show
    finally:
        show("")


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
