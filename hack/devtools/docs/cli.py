"""Renders the reference of `kubectl etcd` from its help texts."""

from collections.abc import Iterator

from typer.core import TyperGroup
from typer.main import get_command
from typer.testing import CliRunner

from devtools.docs.markup import blocks, escape, table
from kubectl_etcd.app import app

_HELP_WIDTH_CHARS = 80


def render_page() -> str:
    group = get_command(app)
    assert isinstance(group, TyperGroup)
    commands = dict(_summaries(group))
    summaries = [[f"[`{name}`](#{name.replace(' ', '-')})", escape(summary)] for name, summary in commands.items()]
    return blocks(
        "# kubectl etcd",
        "To use these commands, [install the plugin](../how-to/install-plugin.md).",
        table(["Command", "Description"], summaries),
        _render_help("Global options"),
        *(_render_help(name, *name.split()) for name in commands),
    )


def _summaries(group: TyperGroup, prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the full name and the summary of each command and subcommand."""
    for name, command in group.commands.items():
        yield prefix + name, command.get_short_help_str(limit=200)
        if isinstance(command, TyperGroup):
            yield from _summaries(command, f"{prefix}{name} ")


def _render_help(title: str, *command: str) -> str:
    result = CliRunner().invoke(app, [*command, "--help"], catch_exceptions=False, terminal_width=_HELP_WIDTH_CHARS)
    text = result.output.partition("\nCommands:")[0]
    return blocks(f"## {title}", f"```text\n{text}```")
