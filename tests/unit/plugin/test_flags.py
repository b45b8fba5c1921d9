"""The commands agree on their flags, and messages name only commands and flags that exist."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.core import TyperGroup, TyperOption
from typer.main import get_command

from devtools.project import ROOT
from kubectl_etcd.app import app
from kubectl_etcd.model.arguments import GLOBAL_FLAGS

#: A command ends with its quotation or sentence, or where the arguments of etcdctl begin.
COMMAND = re.compile(r"(?:^|kubectl )etcd ((?:migrate )?[a-z-]+)(.*?)(?=[`']|[.,] | -- |$)", re.MULTILINE)


def options_by_command(group: TyperGroup, prefix: str = "") -> Iterator[tuple[str, list[TyperOption]]]:
    for name, command in group.commands.items():
        yield prefix + name, [option for option in command.params if isinstance(option, TyperOption)]
        if isinstance(command, TyperGroup):
            yield from options_by_command(command, f"{name} ")


@pytest.fixture(scope="module")
def commands() -> dict[str, list[TyperOption]]:
    root = get_command(app)
    assert isinstance(root, TyperGroup)
    return dict(options_by_command(root))


def texts_of(path: Path) -> Iterator[str]:
    """Yield the strings of a module, with X for each computed part."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.JoinedStr):
            yield "".join(map(text_of, node.values))
        elif isinstance(node, ast.Constant):
            yield text_of(node)


def text_of(node: ast.expr) -> str:
    if isinstance(node, ast.Constant):
        return str(node.value)
    return "kubectl etcd restore X" if ast.unparse(node) == "{query.command}" else "X"


def find_mistakes(text: str, commands: dict[str, list[TyperOption]]) -> Iterator[str]:
    for match in COMMAND.finditer(text):
        name, arguments = match.groups()
        if name in commands:
            known = {flag for option in commands[name] for flag in (*option.opts, *option.secondary_opts)}
            if set(re.findall(r"--[a-z0-9-]+", arguments)) - known - set(GLOBAL_FLAGS):
                yield match[0]
        elif match[0].startswith("kubectl"):  # Without that word, it can be a sentence about etcd.
            yield match[0]


def test_messages_and_alerts_name_existing_commands_and_flags(commands: dict[str, list[TyperOption]]) -> None:
    modules = (path for path in (ROOT / "operator").rglob("*.py") if re.search(r'(kubectl |")etcd ', path.read_text()))
    texts = [text for path in modules for text in texts_of(path)]
    texts += [path.read_text() for path in (ROOT / "deploy" / "charts").rglob("*.yaml")]
    assert [mistake for text in texts for mistake in find_mistakes(text, commands)] == []


@pytest.mark.parametrize(
    "text", ["Run 'kubectl etcd recover-quorum X --from X'.", "etcd restore X --to 7", "kubectl etcd fix"]
)
def test_mistake_is_found(commands: dict[str, list[TyperOption]], text: str) -> None:
    assert list(find_mistakes(text, commands))


def test_flag_takes_the_same_kind_of_value_in_all_commands(commands: dict[str, list[TyperOption]]) -> None:
    shapes = defaultdict(set)
    for options in commands.values():
        for option in options:
            shapes[option.opts[0]].add((option.is_flag, option.multiple, option.metavar))
    assert {flag: found for flag, found in shapes.items() if len(found) > 1} == {}


def test_every_command_that_can_wait_does_so_by_default(commands: dict[str, list[TyperOption]]) -> None:
    waits = [option for options in commands.values() for option in options if option.name == "wait"]
    assert {(option.default, *option.secondary_opts) for option in waits} == {(True, "--no-wait")}
