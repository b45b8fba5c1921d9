"""Diagnoses why etcd exited from its container's termination message.

The message holds the last 2048 bytes or 80 lines of the log. Its first line is often truncated, and a panic's stack
trace can displace the cause. The phrases come from provoking each failure in etcd 3.5, 3.6 and 3.7.

Data counts as lost or corrupt only if the log has a phrase from `DATA_LOSS_PATTERNS`. Any other failure to open or read
a file says nothing about its content.

A diagnosis describes only a symptom. For example, the bootstrap guard (see `core.etcd.config`) makes a member exit if
its data directory is empty, but a joining member without DNS logs the same error. A data directory from another cluster
cannot be diagnosed here, because etcd serves that data without an error.
"""

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum, auto

from etcd_operator.core.budget import SMALL_DOCUMENT, parse_json


class FailureKind(StrEnum):
    """Why an etcd process exited."""

    BOOTSTRAP_GUARD = auto()  # no data and no member list from a peer; also a joining member without DNS
    REMOVED = auto()  # removed from the cluster; this usually appears as STOPPED, see EXIT_CODES
    MEMBER_LIST = auto()  # initial-cluster does not match the member list
    ALREADY_BOOTSTRAPPED = auto()  # configured to bootstrap a cluster that already exists
    CONFIG_MISSING = auto()  # started before the operator wrote its configuration file
    BAD_OPTION = auto()
    TLS = auto()
    ADDRESS_IN_USE = auto()
    NO_SPACE = auto()
    STORAGE = auto()  # the files are not accessible, and may be intact
    LOST_ENTRIES = auto()  # the log lacks entries that the member acknowledged, so the disk has an older state
    CORRUPT = auto()
    WRONG_VERSION = auto()  # the data or the cluster has an incompatible minor version
    VERSION_GUARD = auto()  # the image has another minor version than the spec, see `config.etcd_command`
    KILLED = auto()
    STOPPED = auto()  # shut down on request
    UNKNOWN = auto()


@dataclass(frozen=True, kw_only=True, slots=True)
class Failure:
    """Why etcd exited. Code branches on `kind`, and `message` is for users."""

    kind: FailureKind
    message: str


#: (log phrase, kind, message). `{error}` in the message is replaced with etcd's error text.
#: The first match wins, so specific causes precede the generic errors that wrap them.
LOG_PATTERNS: tuple[tuple[str, FailureKind, str], ...] = (
    ("permanently removed from the cluster", FailureKind.REMOVED, "the member was removed from the cluster"),
    ("disk quota exceeded", FailureKind.NO_SPACE, "the volume's disk quota is exceeded"),
    ("cannot allocate memory", FailureKind.KILLED, "etcd could not allocate memory"),
    ("out of memory", FailureKind.KILLED, "etcd could not allocate memory"),
    ("too many open files", FailureKind.STORAGE, "etcd reached the limit of open files: {error}"),
    ("read-only file system", FailureKind.STORAGE, "the volume is read-only"),
    ("input/output error", FailureKind.STORAGE, "the volume has I/O errors: {error}"),
    ("stale file handle", FailureKind.STORAGE, "the volume is no longer mounted: {error}"),
    ("transport endpoint is not connected", FailureKind.STORAGE, "the volume is no longer mounted: {error}"),
    ("no such device", FailureKind.STORAGE, "the volume cannot map the database into memory: {error}"),
    ("no locks available", FailureKind.STORAGE, "the volume does not support file locks: {error}"),
    ("file already locked", FailureKind.STORAGE, "another process uses the data directory: {error}"),
    ("cannot access data directory", FailureKind.STORAGE, "etcd cannot write to its data directory: {error}"),
    (
        "failed to create WAL",
        FailureKind.STORAGE,
        "etcd cannot create its write-ahead log, possibly because the volume is full or read-only",
    ),
    ("error validating peerURLs", FailureKind.MEMBER_LIST, "initial-cluster does not match the member list: {error}"),
    ("in the initial cluster configuration", FailureKind.MEMBER_LIST, "initial-cluster does not include this member"),
    ('" is not supported', FailureKind.WRONG_VERSION, "the data was written by a newer etcd version: {error}"),
    ("invalid downgrade", FailureKind.WRONG_VERSION, "the data or the cluster requires a newer etcd version: {error}"),
    (
        "incompatible with current running cluster",
        FailureKind.WRONG_VERSION,
        "the other members run an incompatible etcd version",
    ),
    (
        "cannot detect storage schema version",
        FailureKind.WRONG_VERSION,
        "the data format is too old for this etcd version",
    ),
    ("address already in use", FailureKind.ADDRESS_IN_USE, "a port is already in use: {error}"),
    ("cannot assign requested address", FailureKind.ADDRESS_IN_USE, "etcd cannot bind to its listen address: {error}"),
    ("private key does not match", FailureKind.TLS, "the private key does not match the certificate"),
    ("failed to find any PEM data", FailureKind.TLS, "the certificate or key is not valid PEM"),
    ("x509:", FailureKind.TLS, "the certificate is invalid: {error}"),
    ("tls:", FailureKind.TLS, "the certificate or key cannot be used: {error}"),
    ("/tls/", FailureKind.TLS, "the certificate files cannot be read: {error}"),
    ("open /etc/etcd/", FailureKind.CONFIG_MISSING, "the configuration file does not exist yet: {error}"),
    ("failed to verify flags", FailureKind.BAD_OPTION, "etcd rejected its configuration: {error}"),
    ("unrecognized level", FailureKind.BAD_OPTION, "etcd rejected its configuration: {error}"),
    ("unexpected TLS cipher suite", FailureKind.BAD_OPTION, "etcd rejected its configuration: {error}"),
    ("error setting up initial cluster", FailureKind.BAD_OPTION, "etcd rejected its configuration: {error}"),
    ("server is stopping", FailureKind.STOPPED, "etcd was stopped or removed from the cluster during startup"),
    ("unexpected error setting up", FailureKind.BAD_OPTION, "etcd rejected its configuration: {error}"),
    ("permission denied", FailureKind.STORAGE, "the data is not accessible: {error}"),
    ("operation not permitted", FailureKind.STORAGE, "the data is not accessible: {error}"),
)

#: Fatal errors that etcd reports only after it has looked at the data. They count if nothing in `LOG_PATTERNS` matches.
#: Do not add a message that wraps any error, such as "failed to open database".
DATA_LOSS_PATTERNS: tuple[tuple[str, FailureKind, str], ...] = (
    (
        "cannot fetch cluster info from peer urls",
        FailureKind.BOOTSTRAP_GUARD,
        "the data directory is empty",
    ),
    (
        "has already been bootstrapped",
        FailureKind.ALREADY_BOOTSTRAPPED,
        "the data directory is empty, but the member has already been bootstrapped",
    ),
    (
        "lastIndex(",
        FailureKind.LOST_ENTRIES,
        "acknowledged log entries are missing because the disk lost writes or is an older copy",
    ),
    ("found data inconsistency with peers", FailureKind.CORRUPT, "the data differs from that of the other members"),
    ("crc mismatch", FailureKind.CORRUPT, "the write-ahead log is corrupt: {error}"),
    ("cannot use none as id", FailureKind.CORRUPT, "the write-ahead log is empty"),
    ("wal: file not found", FailureKind.CORRUPT, "a file of the write-ahead log or a snapshot file is missing"),
    ("do not increase continuously", FailureKind.CORRUPT, "a file of the write-ahead log is missing"),
    ("snapshot file doesn't exist", FailureKind.CORRUPT, "a snapshot file is missing from the data directory"),
    ("failed to recover v3 backend from snapshot", FailureKind.CORRUPT, "the database is older than the log"),
    ("invalid database", FailureKind.CORRUPT, "the database cannot be opened: {error}"),
    ("checksum error", FailureKind.CORRUPT, "the database cannot be opened: {error}"),
    ("file size too small", FailureKind.CORRUPT, "the database file is truncated"),
    ("freepages:", FailureKind.CORRUPT, "the database is corrupt"),
)

#: Used if the log shows no cause. A signal results in 128 plus its number.
EXIT_CODES: dict[int, Failure] = {
    0: Failure(
        kind=FailureKind.STOPPED,
        message="etcd was stopped or removed from the cluster (exit code 0)",
    ),
    137: Failure(kind=FailureKind.KILLED, message="etcd was killed (SIGKILL), possibly because it ran out of memory"),
    143: Failure(kind=FailureKind.STOPPED, message="etcd was stopped (SIGTERM)"),
}

#: etcd or the Go runtime chooses these exit codes, so the last warning in the log may show the cause. None is an
#: unknown code. Other codes have an external cause that is not in the log, such as 255 after a node lost power.
ETCD_EXIT_CODES = (None, 1, 2)

#: Go exits with this code after a panic.
PANIC_EXIT_CODE = 2

#: Every WAL starts with a snapshot record. If that is missing, etcd 3.7.3 dereferences a nil pointer (bootstrap in
#: server/etcdserver/bootstrap.go). Older versions log "cannot use none as id".
_EMPTY_LOG = re.compile(r"nil pointer dereference\n(?:.*\n)*?goroutine \d+ \[running\]:\n\S*/etcdserver\.bootstrap\(")

#: The errors of Go's flag package. The only flags that can cause them are `config.VERSION_GUARD_FLAGS`.
_REJECTED_FLAG = re.compile(r'^(flag provided but not defined: |invalid value ".*" for flag )-', re.MULTILINE)

#: Log levels, and phrases at lower levels, after which etcd exits. Other lines, such as warnings about lost peers or
#: rejected certificates, are routine and do not explain why a member was killed.
_FATAL_LEVELS = frozenset({"dpanic", "panic", "fatal"})
_FATAL_PHRASES = ("failed to verify flags", "permanently removed from the cluster")
_MAX_MESSAGE_CHARS = 240


@dataclass(frozen=True, slots=True)
class _Line:
    text: str
    error: str
    fatal: bool


def diagnose_exit(last_log: str, exit_code: int | None = None) -> Failure:
    """Diagnose an exit from the end of etcd's log, falling back to the exit code."""
    if exit_code == 0:
        return EXIT_CODES[0]
    if _REJECTED_FLAG.search(last_log):
        return Failure(kind=FailureKind.VERSION_GUARD, message="the image has another minor version than spec.version")
    if _EMPTY_LOG.search(last_log):
        return Failure(kind=FailureKind.CORRUPT, message="the write-ahead log is empty")
    lines = [line for raw in last_log.splitlines() if (line := _parse_line(raw))]
    fatal_lines = [line for line in lines if line.fatal]
    if not fatal_lines and exit_code not in ETCD_EXIT_CODES:
        return _diagnose_exit_code(exit_code)
    # A full volume causes other errors, and often shows only in a warning or a truncated line. If it were mistaken for
    # corruption, the member would be replaced on the same volume.
    if "no space left on device" in last_log:
        return Failure(kind=FailureKind.NO_SPACE, message="the volume is full")
    reasons = fatal_lines or lines
    if failure := _match(LOG_PATTERNS, reasons) or _match(DATA_LOSS_PATTERNS, fatal_lines):
        return failure
    if reasons:
        # A panic repeats the message of the line before it, without the error.
        line = next(line for line in reasons if reasons[-1].error in line.text)
        return Failure(kind=FailureKind.UNKNOWN, message=f"etcd failed: {_shorten(line.error)}")
    return _diagnose_exit_code(exit_code)


def _diagnose_exit_code(exit_code: int | None) -> Failure:
    if exit_code in EXIT_CODES:
        return EXIT_CODES[exit_code]
    if exit_code == PANIC_EXIT_CODE:
        return Failure(
            kind=FailureKind.UNKNOWN,
            message="etcd probably panicked (exit code 2). Run 'kubectl logs --previous' to see the cause",
        )
    suffix = "" if exit_code is None else f" with exit code {exit_code}"
    return Failure(kind=FailureKind.UNKNOWN, message=f"etcd terminated{suffix} and logged no error")


def _match(patterns: Iterable[tuple[str, FailureKind, str]], lines: Sequence[_Line]) -> Failure | None:
    for phrase, kind, message in patterns:
        for line in lines:
            if phrase in line.text:
                return Failure(kind=kind, message=message.format(error=_shorten(line.error)))
    return None


def _parse_line(raw: str) -> _Line | None:
    """Parse an etcd log line above level info, or a Go panic. Return None for other lines, such as stack frames."""
    if raw.startswith(("panic: ", "fatal error: ")):
        return _Line(raw, raw.partition(": ")[2], fatal=True)
    if raw.startswith("unexpected error"):  # Printed before etcd initializes its logger.
        return _Line(raw, raw, fatal=True)
    if raw.startswith("{"):
        try:
            entry = parse_json(raw, SMALL_DOCUMENT)
        except ValueError:
            return None
        return None if entry.get("level") in ("debug", "info") else _parse_entry(entry)
    if '"stacktrace":' not in raw:  # A fragment of a routine message or of a Go stack trace.
        return None
    fields = _VALUE.findall(raw) or [("error", _last_field(raw))]
    try:
        return _parse_entry({"level": "fatal"} | {key: json.loads(f'"{value}"') for key, value in fields})
    except ValueError:
        return None


#: Extracts fields from a line whose start was truncated. Only severe messages end with a stack trace.
_VALUE = re.compile(r'"(msg|error)":"((?:[^"\\]|\\.)*)"')


def _last_field(raw: str) -> str:
    """Return what remains of the value before the stack trace, which is normally the error. Its key was truncated."""
    before, separator, _ = raw.partition('","stacktrace":')
    return before.rpartition('"')[2] if separator else ""


def _parse_entry(entry: dict[str, object]) -> _Line | None:
    message, error = str(entry.get("msg", "")), str(entry.get("error", ""))
    text = f"{message}: {error}"
    is_fatal = entry.get("level") in _FATAL_LEVELS or any(phrase in text for phrase in _FATAL_PHRASES)
    return _Line(text, error or message, is_fatal) if message or error else None


def _shorten(text: str) -> str:
    """Shorten the text to one line and remove any dump of the member list."""
    line = " ".join(re.sub(r" ?\{ClusterID:.*\}:", ":", text).split())
    return (
        line
        if len(line) <= _MAX_MESSAGE_CHARS
        else f"{line[: _MAX_MESSAGE_CHARS // 2]} ... {line[-_MAX_MESSAGE_CHARS // 2 :]}"
    )
