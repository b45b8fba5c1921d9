"""Parses the documented `kubectl etcd` commands, and tests the extraction of examples."""

from pathlib import Path

import pytest
from typer.core import TyperGroup
from typer.main import get_command

from kubectl_etcd.app import app
from kubectl_etcd.model.arguments import format_flags, split_global_flags
from support.docs import PAGES, kubectl_commands, page_id, yaml_examples

PAGE = """
1. Run `kubectl etcd pause sample`, then use `kubectl etcd backup`:

    ```sh
    kubectl etcd backup sample \\
      --wait | tee log   # It's a comment.
    kubectl -n prod patch etcd sample -p '
      spec: {}'
    kubectl apply -f - <<'EOF'
    kind: Pod
    EOF
    ```

```yaml
spec: {}
```
"""


def disable_callbacks(group: TyperGroup) -> None:
    group.callback = None
    for command in group.commands.values():
        command.callback = None
        if isinstance(command, TyperGroup):
            disable_callbacks(command)


def parse(arguments: list[str]) -> None:
    """Run the real parser without running the command."""
    group = get_command(app)
    assert isinstance(group, TyperGroup)
    disable_callbacks(group)
    flags, others = split_global_flags(arguments)
    group.main([*format_flags(flags), *others], standalone_mode=False)


@pytest.mark.parametrize(
    "page", [page for page in PAGES if any(kubectl_commands(page.read_text(), "etcd"))], ids=page_id
)
def test_plugin_commands_parse(page: Path) -> None:
    for arguments in kubectl_commands(page.read_text(), "etcd"):
        parse(arguments)


def test_unknown_option_does_not_parse() -> None:
    with pytest.raises(Exception, match="No such option"):
        parse(["backup", "sample", "--wiat"])


def test_examples_are_extracted() -> None:
    assert list(kubectl_commands(PAGE, "etcd")) == [["backup", "sample", "--wait"], ["pause", "sample"]]
    assert list(kubectl_commands(PAGE, "patch")) == [["etcd", "sample", "-p", "\n  spec: {}"]]
    assert yaml_examples(PAGE) == ["spec: {}\n", "kind: Pod\n"]
