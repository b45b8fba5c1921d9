"""The error that the plugin reports to the user."""

import re


class CommandError(Exception):
    """A command cannot continue. The message is printed on one line, except for candidates. The exit code is 1."""


def break_after_commands(message: str) -> str:
    """Put each candidate of a refusal, which ends with its command, on a line of its own."""
    return re.sub(r"(`\.|Choose one\.) ", "\\1\n  ", message)
