"""Encrypts and decrypts a stream with age, and reads the private keys (age identities) mounted in the container."""

import io
import json
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import pyrage

from etcd_operator.agent.common.errors import AgentError
from etcd_operator.core.backup.encryption import IdentitySecret, identity_problem, parse_identities
from etcd_operator.core.helper.protocol import IDENTITY_VARIABLE, ErrorCode
from etcd_operator.core.store.metadata import BackupManifest


class CipherError(Exception):
    """age rejected its input. For decryption with the right key, the data is truncated or corrupt."""


class Cipher:
    """Passes chunks to a pyrage function that reads one file and writes another. Memory holds about one chunk.

    The function runs in a thread, but only while the caller is blocked in a method of this class. The function reads
    and writes only memory, because pyrage ignores some write errors and replaces the type of read errors. An unfinished
    cipher keeps its idle thread until the process exits.
    """

    def __init__(self, function: Callable[[Any, Any, Sequence[Any]], None], keys: Sequence[Any]) -> None:
        self._requests: SimpleQueue[bytes] = SimpleQueue()
        self._replies: SimpleQueue[None] = SimpleQueue()
        self._input = io.BytesIO()
        self._output = io.BytesIO()
        self._is_input_complete = False
        self._has_returned = False
        self._error: BaseException | None = None
        threading.Thread(target=self._run, args=(function, keys), daemon=True).start()
        self._replies.get()

    def update(self, chunk: bytes) -> bytes:
        """Process a chunk, and return the output so far, which can be empty. Blocks. Raises `CipherError`."""
        if chunk and self._has_returned and self._error is None:
            raise CipherError("data follows the end of the stream")
        return self._exchange(chunk) if chunk else b""

    def finish(self) -> bytes:
        """End the input, and return the remaining output. Blocks. Raises `CipherError`."""
        return self._exchange(b"")

    def _exchange(self, chunk: bytes) -> bytes:
        if not self._has_returned:
            self._requests.put(chunk)
            self._replies.get()
        if self._error is not None:
            raise CipherError(str(self._error)) from self._error
        output = self._output.getvalue()
        self._output.seek(0)
        self._output.truncate()
        return output

    def _run(self, function: Callable[[Any, Any, Sequence[Any]], None], keys: Sequence[Any]) -> None:
        try:
            function(self, self._output, keys)
        except BaseException as error:  # noqa: BLE001 - a Rust panic is not an Exception, and the caller is waiting
            self._error = error
        self._has_returned = True
        self._replies.put(None)

    def read(self, size: int) -> bytes:
        """Return input to pyrage, in the thread. When the chunk is used up, let the caller provide the next one."""
        data = self._input.read(size)
        if data or self._is_input_complete:
            return data
        self._replies.put(None)
        chunk = self._requests.get()
        self._is_input_complete = not chunk
        self._input = io.BytesIO(chunk)
        return self._input.read(size)


def encryptor(recipients: Sequence[str]) -> Cipher:
    """Return a cipher that encrypts for public keys, which the controller has validated."""
    return Cipher(pyrage.encrypt_io, [pyrage.x25519.Recipient.from_str(recipient) for recipient in recipients])


def mounted_identities(environment: Mapping[str, str]) -> tuple[list[Any], IdentitySecret | None]:
    """Return the private keys in the container and a description of their Secret, which is None if it has none."""
    if IDENTITY_VARIABLE not in environment:
        return [], None
    settings = json.loads(environment[IDENTITY_VARIABLE])
    if "folder" in settings:
        files = [path.read_bytes() for path in sorted(Path(settings["folder"]).iterdir()) if path.is_file()]
    else:  # On the user's computer, a key from a pipe must not reach the disk.
        files = [key.encode() for key in settings["keys"]]
    identities = parse_identities(files)
    return identities, IdentitySecret.of(settings["secret"], identities)


def identities_for(manifest: BackupManifest, environment: Mapping[str, str]) -> list[Any]:
    """Return the private keys if the backup is encrypted. Raises `AgentError` for a missing or wrong key.

    The keys are compared with the manifest, because age reports a damaged header and a wrong key in the same way.
    """
    if not manifest.recipients:
        return []
    identities, secret = mounted_identities(environment)
    if problem := identity_problem(manifest.name, manifest.recipients, secret):
        raise AgentError(ErrorCode.DECRYPTION_KEY_MISSING, problem.message, retryable=False)
    return identities


def decryptor(manifest: BackupManifest, environment: Mapping[str, str]) -> Cipher | None:
    """Return a cipher for the backup, or None if it is not encrypted. Raises `AgentError` as `identities_for` does."""
    return Cipher(pyrage.decrypt_io, identities_for(manifest, environment)) if manifest.recipients else None
