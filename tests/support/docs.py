"""Extracts the examples from the documentation. CONTRIBUTING.md describes the conventions."""

import re
import shlex
import textwrap
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

from devtools.project import ROOT

PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])
_SHELLS = ("sh", "bash", "shell", "console")


def page_id(page: Path) -> str:
    return str(page.relative_to(ROOT))


def section(text: str, heading: str) -> str:
    """Return the text below a second-level heading, up to the next one. Raises ValueError if there is no such one."""
    _, rest = text.split(f"\n## {heading}\n")
    return rest.partition("\n## ")[0]


def code_blocks(text: str, *languages: str) -> list[str]:
    """Return the fenced blocks in these languages, without the indentation of an enclosing list."""
    found = re.findall(r"^ *```(\w*)[^\n]*\n(.*?)^ *```$", text, re.DOTALL | re.MULTILINE)
    return [textwrap.dedent(block) for language, block in found if language in languages]


def yaml_examples(text: str) -> list[str]:
    """Return the YAML blocks, and the here-documents that are passed to kubectl."""
    script = "".join(code_blocks(text, *_SHELLS))
    here_documents = re.findall(r"kubectl [^\n]*<< ?'?EOF'?\n(.*?)^EOF$", script, re.DOTALL | re.MULTILINE)
    return [*code_blocks(text, "yaml"), *here_documents]


def kubectl_commands(text: str, verb: str) -> Iterator[list[str]]:
    """Yield the arguments of each `kubectl VERB` in a shell block or code span, up to the next shell operator."""
    # A span with a single argument, such as `kubectl etcd ctl`, only names a command. So does `migrate start`.
    spans = re.findall(rf"`(kubectl {verb} (?!migrate \w+`)[^`\s]+ [^`\n]+)`", text)
    for block in [*code_blocks(text, *_SHELLS), *spans]:
        script = block.replace("\\\n", " ")
        # A command ends with its line, unless the line break is quoted.
        pattern = rf"""\bkubectl (?:-\S+ (?:\S+ )??)*{verb} ((?:'[^']*'|"(?:\\.|[^"\\])*"|[^'"\n])*)"""
        for arguments in re.findall(pattern, script):
            words = shlex.shlex(arguments, posix=True, punctuation_chars=True)
            words.whitespace_split = True
            yield list(takewhile(lambda word: not re.fullmatch(r"[();<>|&]+", word), words))
