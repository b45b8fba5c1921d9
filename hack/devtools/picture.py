"""Renders the real output of a `kubectl etcd` command as a picture in the README."""

import argparse
import io
import os
import re
import shlex
import subprocess

from rich.console import Console
from rich.text import Text

from devtools.plugin import Plugin
from devtools.project import ROOT

IMAGES = ROOT / "docs" / "content" / "images"


def main() -> None:
    parser = argparse.ArgumentParser(prog="hack/generate-picture", description=__doc__)
    parser.add_argument("namespace")
    parser.add_argument("command", choices=("status", "history"))
    parser.add_argument("arguments", nargs=argparse.REMAINDER)
    options = parser.parse_args()

    plugin = Plugin(os.environ.get("KUBECONFIG", ""), options.namespace)
    command = plugin.command(options.command, *options.arguments)
    environment = plugin.environment | {"FORCE_COLOR": "1", "NO_COLOR": "", "TERM": "xterm"}
    output = subprocess.check_output(command, env=environment, text=True)
    text = Text.from_ansi(f"$ {shlex.join(command)}\n{output.rstrip()}")

    console = Console(record=True, file=io.StringIO(), width=max(map(len, text.plain.splitlines())) + 1)
    console.print(text)
    svg = console.export_svg(title="kubectl etcd", unique_id=options.command)
    picture = IMAGES / f"{options.command}.svg"
    # Use the reader's monospace font instead of downloading one.
    picture.write_text(re.sub(r"\s*@font-face \{[^}]*\}", "", svg))
    print(f"Wrote {picture.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
