"""Diagnoses why etcd exited from its container's termination message.

The message holds the last 2048 bytes or 80 lines of the log. Its first line is often truncated, and a panic's stack
trace can displace the cause. The phrases come from provoking each failure in etcd 3.5, 3.6 and 3.7. A diagnosis is only
a symptom: a joining member without DNS logs the same error as the bootstrap guard. Another cluster's data directory
causes no error, because etcd serves it.
"""

import json
import re
from dataclasses import dataclass
from typing import Literal

Kind = Literal[
    "fuse",  # no data and no cluster information from peers: the bootstrap guard, or a joining member without DNS
    "removed",  # removed from the cluster; this usually appears as "stopped", see EXIT_CODES
    "member_list",  # initial-cluster does not match the member list
    "already_bootstrapped",  # configured to bootstrap a cluster that already exists
    "no_file",  # started before the operator wrote its configuration file
    "bad_option",
    "tls",
    "address_in_use",
    "no_space",
    "storage",  # the volume is read-only, not accessible, or fails
    "lost_entries",  # the log lacks entries that the member acknowledged, so the disk has an older state
    "corrupt",
    "wrong_version",  # the data or the cluster has an incompatible minor version
    "killed",
    "stopped",  # shut down on request
    "unknown",
]


@dataclass(frozen=True, kw_only=True, slots=True)
class Failure:
    """Why etcd exited. Code branches on `kind`, and `message` is for users."""

    kind: Kind
    message: str


@dataclass(frozen=True, slots=True)
class _LogPattern:
    """Maps a log phrase to a failure. `{error}` in the message is replaced with etcd's error text."""

    phrase: str
    kind: Kind
    message: str


#: The first match wins, so specific causes precede the generic errors that wrap them.
LOG_PATTERNS: tuple[_LogPattern, ...] = (
    _LogPattern(
        "permanently removed from the cluster", "removed", "the cluster has removed this member; its data is of no use"
    ),
    _LogPattern("no space left on device", "no_space", "the volume is full"),
    _LogPattern("disk quota exceeded", "no_space", "the volume's quota is used up"),
    _LogPattern("cannot allocate memory", "killed", "etcd had too little memory to start"),
    _LogPattern("too many open files", "storage", "etcd may open too few files: {error}"),
    _LogPattern("read-only file system", "storage", "the volume is read-only"),
    _LogPattern("input/output error", "storage", "the volume fails: {error}"),
    _LogPattern("cannot access data directory", "storage", "etcd cannot write to its data directory: {error}"),
    _LogPattern(
        "failed to create WAL", "storage", "etcd could not create its log: the volume may be full or read-only"
    ),
    _LogPattern(
        "cannot fetch cluster info from peer urls",
        "fuse",
        "the data directory is empty, and etcd refuses to begin anew in it",
    ),
    _LogPattern(
        "has already been bootstrapped",
        "already_bootstrapped",
        "the data directory is empty, but the cluster that this member is to found exists already",
    ),
    _LogPattern(
        "error validating peerURLs", "member_list", "the member list in its file is not the cluster's: {error}"
    ),
    _LogPattern("in the initial cluster configuration", "member_list", "its file does not list the member itself"),
    _LogPattern(
        "lastIndex(",
        "lost_entries",
        "its log ends before what it had acknowledged: its disk lost writes, or is an older copy",
    ),
    _LogPattern('" is not supported', "wrong_version", "its data was written by a newer etcd: {error}"),
    _LogPattern("invalid downgrade", "wrong_version", "its data or its cluster is of a newer etcd: {error}"),
    _LogPattern(
        "incompatible with current running cluster", "wrong_version", "the other members run a version it cannot join"
    ),
    _LogPattern(
        "cannot detect storage schema version", "wrong_version", "its data is of an etcd too old for this version"
    ),
    _LogPattern("address already in use", "address_in_use", "another program has its port: {error}"),
    _LogPattern(
        "cannot assign requested address", "address_in_use", "its address is not one of this machine's: {error}"
    ),
    _LogPattern("found data inconsistency with peers", "corrupt", "its keys differ from those of the other members"),
    _LogPattern("crc mismatch", "corrupt", "its log is corrupt: {error}"),
    _LogPattern("snapshot file doesn't exist", "corrupt", "a snapshot is missing from its data"),
    _LogPattern("failed to open database", "corrupt", "its database cannot be opened: {error}"),
    _LogPattern("failed to open WAL", "corrupt", "its log cannot be opened: {error}"),
    _LogPattern("failed to read WAL", "corrupt", "its log cannot be read: {error}"),
    _LogPattern("failed to recover", "corrupt", "its data cannot be read: {error}"),
    _LogPattern("file size too small", "corrupt", "its database is cut short"),
    _LogPattern("cannot use none as id", "corrupt", "its log is empty"),
    _LogPattern("freepages:", "corrupt", "its database is corrupt"),
    _LogPattern("private key does not match", "tls", "its certificate and key do not belong together"),
    _LogPattern("failed to find any PEM data", "tls", "its certificate or key cannot be read"),
    _LogPattern("x509:", "tls", "its certificate was refused: {error}"),
    _LogPattern("tls:", "tls", "its certificate or key cannot be used: {error}"),
    _LogPattern("/tls/", "tls", "its certificate files cannot be read: {error}"),
    _LogPattern("open /etc/etcd/", "no_file", "it has no configuration file yet: {error}"),
    _LogPattern("failed to verify flags", "bad_option", "etcd refuses its configuration: {error}"),
    _LogPattern("unrecognized level", "bad_option", "etcd refuses its configuration: {error}"),
    _LogPattern("unexpected TLS cipher suite", "bad_option", "etcd refuses its configuration: {error}"),
    _LogPattern("error setting up initial cluster", "bad_option", "etcd refuses its configuration: {error}"),
    _LogPattern(
        "server is stopping", "stopped", "etcd ended while it started: told to stop, or removed from its cluster"
    ),
    _LogPattern("unexpected error setting up", "bad_option", "etcd refuses its configuration: {error}"),
)

#: Used if the log shows no cause. A signal results in 128 plus its number.
EXIT_CODES: dict[int, Failure] = {
    0: Failure(
        kind="stopped",
        message="etcd ended without an error: told to stop, or removed from its cluster, which looks alike",
    ),
    137: Failure(kind="killed", message="etcd was killed (SIGKILL): out of memory, or by its node"),
    143: Failure(kind="stopped", message="etcd stopped as it was told to"),
}

#: etcd or the Go runtime chooses these codes, so the last warning may show the cause. Other codes have an external
#: cause that is not in the log, such as 255 after a node lost power.
ETCD_EXIT_CODES = (None, 1, 2)

#: Go exits with this code after a panic.
PANIC_EXIT_CODE = 2

#: Every WAL starts with a snapshot record. If that is missing, etcd 3.7.3 dereferences a nil pointer (bootstrap in
#: server/etcdserver/bootstrap.go). Older versions log "cannot use none as id".
_EMPTY_LOG = re.compile(r"nil pointer dereference\n(?:.*\n)*?goroutine \d+ \[running\]:\n\S*/etcdserver\.bootstrap\(")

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
    if _EMPTY_LOG.search(last_log):
        return Failure(kind="corrupt", message="its log is empty")
    lines = [line for raw in last_log.splitlines() if (line := _parse_line(raw))]
    fatal_lines = [line for line in lines if line.fatal]
    if not fatal_lines and exit_code in EXIT_CODES:
        return EXIT_CODES[exit_code]
    reasons = fatal_lines or (lines if exit_code in ETCD_EXIT_CODES else [])
    for pattern in LOG_PATTERNS:
        for line in reasons:
            if pattern.phrase in line.text:
                return Failure(kind=pattern.kind, message=pattern.message.format(error=_shorten(line.error)))
    if reasons:
        return Failure(kind="unknown", message=f"etcd ended: {_shorten(reasons[-1].error)}")
    if exit_code == PANIC_EXIT_CODE:
        return Failure(
            kind="unknown",
            message="etcd ended with exit code 2, as after a panic; `kubectl logs --previous` tells why",
        )
    suffix = "" if exit_code is None else f" with exit code {exit_code}"
    return Failure(kind="unknown", message=f"etcd ended{suffix} and left no message")


def _parse_line(raw: str) -> _Line | None:
    """Parse an etcd log line above level info, or a Go panic. Return None for other lines, such as stack frames."""
    if raw.startswith(("panic: ", "fatal error: ")):
        return _Line(raw, raw.partition(": ")[2], fatal=True)
    if raw.startswith("unexpected error"):  # Printed before etcd initializes its logger.
        return _Line(raw, raw, fatal=True)
    if raw.startswith("{"):
        try:
            entry = json.loads(raw)
        except ValueError:
            return None
        return None if entry.get("level") in ("debug", "info") else _parse_entry(entry)
    if '"stacktrace":' not in raw:  # A fragment of a routine message or of a Go stack trace.
        return None
    return _parse_entry({"level": "fatal"} | {key: json.loads(f'"{value}"') for key, value in _VALUE.findall(raw)})


#: Extracts fields from a line whose start was truncated. Only severe messages end with a stack trace.
_VALUE = re.compile(r'"(msg|error)":"((?:[^"\\]|\\.)*)"')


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
