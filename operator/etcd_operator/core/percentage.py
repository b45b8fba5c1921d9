"""The form in which a status message gives the progress of an operation. The kubectl plugin draws it as a bar.

Whole percents limit how often an operation changes its status.
"""

import re

_PERCENTAGE = re.compile(r" \((\d{1,2})%\)")


def format_percentage(done: float, total: float) -> str:
    """Return text such as "(42%)". It never says 100, because the operation has not ended while it is shown."""
    return f"({min(max(int(100 * done / total), 0), 99) if total > 0 else 0}%)"


def split_percentage(message: str) -> tuple[str, int | None]:
    """Return the message without its percentages, and the first of them. That is None if there is none."""
    match = _PERCENTAGE.search(message)
    return _PERCENTAGE.sub("", message), int(match[1]) if match else None
