"""Renders the demo's output: live tables on a terminal, and plain log lines otherwise."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from rich.console import Console
from rich.live import Live
from rich.markup import escape
from rich.table import Table


@dataclass(frozen=True, kw_only=True, slots=True)
class MemberLine:
    """One row of the member table."""

    node: str = ""
    state: str = ""
    healthy: bool = False


class Screen:
    """Prints headings, commands, command output and the member table."""

    def __init__(self, console: Console | None = None) -> None:
        self.console = console or Console(highlight=False)
        self.started = time.monotonic()

    def heading(self, text: str) -> None:
        """Print a heading with the seconds since the demo started."""
        elapsed = time.monotonic() - self.started
        self.console.print(f"\n[bold cyan]{text}[/bold cyan] [dim]({elapsed:.0f} s)[/dim]", soft_wrap=True)

    def command(self, text: str) -> None:
        """Print a command with a shell prompt."""
        self.console.print(f"[green]$[/green] {escape(text)}", soft_wrap=True)

    def output(self, text: str) -> None:
        """Print text without interpreting markup."""
        self.console.print(text.rstrip(), markup=False, soft_wrap=True)

    def remark(self, text: str) -> None:
        """Print a dimmed explanatory note."""
        self.console.print(f"[dim]{escape(text)}[/dim]", soft_wrap=True)

    @contextmanager
    def members(self) -> Iterator["MemberTable"]:
        """Yield a member table that the caller can update within the context."""
        board = MemberTable(self.console)
        if not self.console.is_terminal:
            yield board
            return
        with Live(board.table(), console=self.console, refresh_per_second=8) as live:
            board.live = live
            yield board


class MemberTable:
    """Displays members as a live table on a terminal, and as one line per change otherwise."""

    def __init__(self, console: Console) -> None:
        self.console = console
        self.live: Live | None = None
        self.started = time.monotonic()
        self.lines: dict[str, MemberLine] = {}
        self.since: dict[str, float] = {}
        self.status = ""

    def show(self, lines: Mapping[str, MemberLine], status: str) -> None:
        """Update the display. Without a terminal, print only the changes."""
        elapsed = time.monotonic() - self.started
        changed = {name: line for name, line in lines.items() if self.lines.get(name) != line}
        self.since.update(dict.fromkeys(changed, elapsed))
        if self.live is None:
            for name, line in sorted(changed.items()):
                where = f" on {line.node}" if line.node else ""
                self.console.print(f"  {elapsed:5.1f} s  {name}{where}: {line.state}", markup=False, soft_wrap=True)
            if status and status != self.status:
                self.console.print(f"  {elapsed:5.1f} s  status: {status}", markup=False, soft_wrap=True)
        self.lines, self.status = dict(lines), status
        if self.live is not None:
            self.live.update(self.table())

    def table(self) -> Table:
        """Render the current members as a table."""
        table = Table(box=None, pad_edge=False, caption=escape(self.status) or None, caption_justify="left")
        for title in ("member", "node", "state", "since"):
            table.add_column(title, min_width=8)
        for name, line in sorted(self.lines.items()):
            color = "green" if line.healthy else "yellow"
            table.add_row(name, line.node, f"[{color}]{line.state}[/{color}]", f"{self.since[name]:.1f} s")
        return table
