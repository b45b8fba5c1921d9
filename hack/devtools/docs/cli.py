"""Renders the reference of `kubectl etcd` from its help texts."""

import re
from collections.abc import Iterable, Iterator, Mapping

from typer.core import TyperGroup
from typer.main import get_command
from typer.testing import CliRunner

from devtools.docs.markup import blocks, escape, table
from kubectl_etcd.app import app
from kubectl_etcd.help import COMMAND_GROUPS

_HELP_WIDTH_CHARS = 80
_COMMAND_LIST = re.compile(r"\n(?:\w+ )?Commands:")


def render_page() -> str:
    group = get_command(app)
    assert isinstance(group, TyperGroup)
    groups = {title: dict(_summaries(group, names)) for title, names in COMMAND_GROUPS.items()}
    return blocks(
        "# kubectl etcd",
        "To use these commands, [install the plugin](../how-to/install-plugin.md).",
        *(_render_table(title, commands) for title, commands in groups.items()),
        _render_help("Global options"),
        *(_render_help(name, *name.split()) for commands in groups.values() for name in commands),
    )


def _summaries(group: TyperGroup, names: Iterable[str], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the full name and the summary of each named command, and of its subcommands."""
    for name in names:
        command = group.commands[name]
        yield prefix + name, command.get_short_help_str(limit=200)
        if isinstance(command, TyperGroup):
            yield from _summaries(command, command.commands, f"{prefix}{name} ")


def _render_table(title: str, summaries: Mapping[str, str]) -> str:
    rows = [[f"[`{name}`](#{name.replace(' ', '-')})", escape(summary)] for name, summary in summaries.items()]
    return table([title.capitalize(), "Description"], rows)


def _render_help(title: str, *command: str) -> str:
    result = CliRunner().invoke(app, [*command, "--help"], catch_exceptions=False, terminal_width=_HELP_WIDTH_CHARS)
    text = _COMMAND_LIST.split(result.output)[0]
    return blocks(f"## {title}", f"```text\n{text}```")
