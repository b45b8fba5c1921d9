"""Reads and writes local files that can contain keys or etcd data."""

import hashlib
import os
import re
import secrets
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import BinaryIO, Literal

import yaml

from etcd_operator.core.helper.protocol import ErrorCode
from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.selection import RefusedError
from etcd_operator.core.snapshot.database import CurrentKeys, read_settings
from etcd_operator.core.snapshot.errors import InvalidSnapshotError
from etcd_operator.core.snapshot.formats import SIGNATURE_BYTES, detect_format, unpack_database
from kubectl_etcd import terminal
from kubectl_etcd.errors import CommandError

_OPEN_FILES = Path("/proc/self/fd")
_MAX_SMALL_FILE_BYTES = 2**20


def check_target(path: Path, *, overwrite: bool | None) -> None:
    """Raise `CommandError` unless the path is unused, or is a regular file and `overwrite` is set.

    `overwrite` is None for a command without that flag.
    """
    if str(path) == "-" or path.is_symlink() or (path.exists() and not path.is_file()):
        raise CommandError(f"{path} is not a regular file. Specify a file name.")
    if path.exists() and not overwrite:
        advice = "Choose another name." if overwrite is None else "Pass --overwrite to replace it."
        raise CommandError(f"{path} already exists. {advice}")


@contextmanager
def private_file(path: Path, *, overwrite: bool | None = None) -> Iterator[BinaryIO]:
    """Yield a file with mode 0600 that appears at `path` only if the block succeeds."""
    check_target(path, overwrite=overwrite)
    unfinished = path.with_name(f".{path.name}.{secrets.token_hex(4)}.part")
    try:
        descriptor = _create_unnamed(path.parent) or os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except OSError as error:
        raise CommandError(f"Cannot write {path}: {error.strerror}.") from None
    try:
        with os.fdopen(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(descriptor)
            if not unfinished.exists():
                # With a descriptor, which an absolute path makes irrelevant, Python follows the link.
                os.link(_OPEN_FILES / str(descriptor), unfinished, src_dir_fd=descriptor)
        check_target(path, overwrite=overwrite)
        unfinished.replace(path)
    finally:
        unfinished.unlink(missing_ok=True)


def _create_unnamed(folder: Path) -> int | None:
    """Return the descriptor of a file that a killed process does not leave behind, if the file system has those."""
    if sys.platform == "linux" and _OPEN_FILES.is_dir():
        with suppress(OSError):
            return os.open(folder, os.O_WRONLY | os.O_TMPFILE, 0o600)
    return None


def read_small_file(path: Path) -> bytes:
    """Return the content of a file or a pipe. "-" is standard input. Raises `CommandError`."""
    return _read_bounded(path) if path.is_file() else _read_pipe(path)


def _read_bounded(path: Path) -> bytes:
    try:
        with Path("/dev/stdin" if str(path) == "-" else path).open("rb") as file:
            content = file.read(_MAX_SMALL_FILE_BYTES + 1)
    except OSError as error:
        raise CommandError(f"Cannot read {path}: {error.strerror}.") from None
    if len(content) > _MAX_SMALL_FILE_BYTES:
        raise CommandError(f"{path} has more than 1 MiB. Check that it is the right file.")
    return content


#: One command can need the content twice.
_read_pipe = cache(_read_bounded)


def read_documents(path: Path) -> list[object]:
    """Return the documents of a YAML or JSON file. Raises `CommandError`, whose message has no part of the content."""
    try:
        return [document for document in yaml.safe_load_all(read_small_file(path)) if document is not None]
    except yaml.MarkedYAMLError as error:
        line = f" in line {error.problem_mark.line + 1}" if error.problem_mark else ""
        raise CommandError(f"{path} is not valid YAML: {error.problem}{line}.") from None
    except (yaml.YAMLError, ValueError, RecursionError):
        raise CommandError(f"{path} is not valid YAML. It must be text in UTF-8 or UTF-16.") from None


def load_decryption(path: Path | None) -> Callable[[Write], Write]:
    """Return the function that decrypts with the file of --encryption-config, if any. Raises `CommandError`."""
    if path is None:
        return lambda write: write
    from kubectl_etcd.model.past.decryption import decrypt, parse_encryption_config

    try:
        return partial(decrypt, parse_encryption_config(next(iter(read_documents(path)), None)))
    except ValueError as error:
        raise CommandError(f"{path} {error}") from None


def read_pem(path: Path, kind: Literal["CERTIFICATE", "PRIVATE KEY"], *, flag: str) -> bytes:
    """Return the content of a PEM file. Raises `CommandError` unless it has an unencrypted block of this kind."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise CommandError(f"Cannot read {flag} {path}: {error.strerror}.") from None
    if f"{kind}-----".encode() not in content:
        raise CommandError(f"{path} contains no {kind.lower()} in PEM format. Check the value of {flag}.")
    if re.search(rb"BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED", content):
        raise CommandError(f"{path} is encrypted. Decrypt it with openssl pkey, and pass the result to {flag}.")
    return content


def check_snapshot(path: Path, *, sha256: str | None, allow_missing_checksum: bool) -> tuple[int, str]:
    """Check a snapshot file's format and checksums. Return its size in bytes and its SHA-256. Raises `CommandError`.

    The etcd version, the quota and the free space are checked later by the operator's restore, because those checks
    need the unpacked database.
    """
    if not path.is_file():
        cause = "is not a regular file" if path.exists() else "does not exist"
        raise CommandError(f"{path} {cause}. Pass the file that etcdctl snapshot save wrote.")
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
        size = file.tell()
        if sha256 and sha256.lower() != digest:
            raise CommandError(
                f"{path} has the SHA-256 digest {digest}, not {sha256}. "
                "Copy the file again. If it is compressed, pass the digest of the compressed file."
            )
        try:
            for _ in unpack_database(file, allow_missing_checksum=allow_missing_checksum):
                pass
        except InvalidSnapshotError as error:
            raise CommandError(f"Cannot restore {path}. {_describe_invalid_file(error)}") from None
    return size, digest


def _describe_invalid_file(error: InvalidSnapshotError) -> str:
    is_copy = error.code is ErrorCode.CHECKSUM_MISSING
    return f"{error} To accept the copy, pass --allow-missing-checksum." if is_copy else str(error)


@contextmanager
def open_database(path: Path, *, allow_missing_checksum: bool = True) -> Iterator[BinaryIO]:
    """Yield the uncompressed database of a snapshot file. Raises `CommandError`, also for later damage."""
    if not path.is_file():
        raise CommandError(f"{path} is not a file. Pass the file that etcdctl snapshot save wrote.")
    try:
        # The temporary file has no name, so the unpacked values cannot be left behind.
        with path.open("rb") as file, tempfile.TemporaryFile() as unpacked:
            is_raw = detect_format(file.read(SIGNATURE_BYTES)) == "raw"
            try:
                with terminal.progress_bar() as update:
                    for chunk in unpack_database(file, allow_missing_checksum=False):
                        if not is_raw:
                            unpacked.write(chunk)
                        update(file.tell(), path.stat().st_size)
            except InvalidSnapshotError as error:
                # This error follows the last chunk.
                if error.code is not ErrorCode.CHECKSUM_MISSING or not allow_missing_checksum:
                    raise
                terminal.note(f"Warning: {path} has no checksum, so its data is unverified and may be incomplete.")
            database = file if is_raw else unpacked
            read_settings(database)  # This rejects the database of another program.
            yield database
    except InvalidSnapshotError as error:
        raise CommandError(f"Cannot read {path}. {_describe_invalid_file(error)}") from None
    except RefusedError as error:
        raise CommandError(str(error)) from None


@contextmanager
def open_keys(path: Path, revision: int | None) -> Iterator[CurrentKeys]:
    """Yield the keys of a snapshot file at a revision, or at its last. Raises `CommandError`, also for later damage."""
    with open_database(path) as database:
        if revision:
            from etcd_operator.core.snapshot.merge import read_last_revision

            first, last = max(read_settings(database).compacted_revision, 1), read_last_revision(database)[0]
            if not first <= revision <= last:
                raise CommandError(f"{path} has only the revisions from {first}, its last compaction, to {last}.")
        with terminal.progress_bar() as update:
            keys = CurrentKeys(database, update, revision or 0)
        yield keys
