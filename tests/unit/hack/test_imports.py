"""Test files share code only through modules that contain no tests."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from devtools.project import ROOT

TESTS = ROOT / "tests"


def imported_names(path: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


@pytest.mark.merge
def test_no_module_imports_a_test_file() -> None:
    """Move a shared helper to `tests/support`, or to a module beside the tests that use it."""
    test_modules = {".".join(path.relative_to(TESTS).with_suffix("").parts) for path in TESTS.rglob("test_*.py")}
    imports = [(path, name) for path in TESTS.rglob("*.py") for name in imported_names(path)]
    assert [f"{path.relative_to(TESTS)} imports {name}" for path, name in imports if name in test_modules] == []
