"""Records the operations of concurrent clients, with times and outcomes, as JSON lines for history.go."""

import json
import threading
from collections import Counter
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Literal, Self, TextIO

from etcd_operator.core.etcd.errors import EtcdError

Kind = Literal["put", "get", "cas"]
#: done: the operation succeeded. differs: a compare-and-swap found a different value.
#: unknown: the write may take effect at any later time, or never. none: the operation definitely had no effect.
Outcome = Literal["done", "differs", "unknown", "none"]

#: Errors that prove that a write never reached etcd's log: the connection was refused, or the member rejected the call
#: before processing it. Any other error leaves the outcome unknown, even if etcd itself returned it.
NO_EFFECT_ERRORS = frozenset({"refused", "is_learner"})


@dataclass(frozen=True, kw_only=True, slots=True)
class Operation:
    """One operation of one client; the fields are described in history.go."""

    client: int
    kind: Kind
    key: str
    outcome: Outcome
    call: int
    # Serialized as `return`, which is a Python keyword.
    returned: int
    value: str = ""
    expected: str | None = None
    found: str | None = None
    revision: int = 0
    modified: int = 0
    member: str = ""
    #: The error text, for debugging. The checker ignores it.
    error: str = ""


def outcome_of(kind: Kind, result: bool | EtcdError | None) -> Outcome:
    """Classify a result: True for success, False for a failed comparison, or an error. The default is "unknown"."""
    match result:
        case True:
            return "done"
        case False:
            return "differs"
        case EtcdError(kind=error_kind) if kind == "get" or error_kind in NO_EFFECT_ERRORS:
            return "none"
        case _:
            return "unknown"


@dataclass(kw_only=True, slots=True)
class Recorder:
    """A thread-safe context manager that writes operations to a file and counts them."""

    path: Path
    #: Number of operations by kind and outcome.
    counts: Counter[tuple[Kind, Outcome]] = field(default_factory=Counter)
    _file: TextIO = field(init=False)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def __enter__(self) -> Self:
        self._file = self.path.open("w")
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def record(self, operation: Operation) -> None:
        """Append a finished operation."""
        line = asdict(operation)
        line["return"] = line.pop("returned")
        with self._lock:
            self._file.write(json.dumps(line) + "\n")
            self.counts[operation.kind, operation.outcome] += 1

    @property
    def acknowledged(self) -> int:
        """Number of operations with the outcome "done" or "differs"."""
        return sum(count for (_, outcome), count in self.counts.items() if outcome in ("done", "differs"))

    def __str__(self) -> str:
        return ", ".join(f"{kind} {outcome} {count}" for (kind, outcome), count in sorted(self.counts.items()))
