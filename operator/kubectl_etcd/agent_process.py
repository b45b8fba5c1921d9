"""Runs an agent command whose output the plugin reads: on this computer, or through `kubectl exec`."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Generator, Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path

from etcd_operator.core.backup.encryption import parse_identities
from etcd_operator.core.helper.protocol import (
    IDENTITY_VARIABLE,
    PLUGIN_MISMATCH,
    PLUGIN_PROTOCOL_FLAG,
    Failed,
    parse_result,
)
from etcd_operator.core.keyspace.layout import printable
from etcd_operator.core.problem import sentences
from kubectl_etcd.cluster.kubectl import KubectlError, kill_after
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import read_small_file

#: -P keeps the working directory out of the module search path.
LOCAL_AGENT = (sys.executable, "-P", "-m", "etcd_operator.agent")
#: The agent also prints its result.
NO_RESULT_FILE = "--result=/dev/null"


class AgentFailedError(CommandError):
    """The agent reported a failure. `code` is an `ErrorCode`."""

    def __init__(self, failure: Failed) -> None:
        super().__init__(printable(failure.message.encode(), limit=None))
        self.code = failure.code


def read_output(
    command: Sequence[str], *, environment: Mapping[str, str] | None = None, stall_seconds: float | None = None
) -> Generator[bytes, None, None]:
    """Yield the lines that the agent prints before its result. Closing the generator kills the process.

    The exit code is ignored, because kubectl's can be 0 after a lost connection.

    Raises:
        CommandError: The agent failed, or printed no result.
    """
    with (
        tempfile.TemporaryFile("w+", errors="replace") as errors,
        subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
        ) as process,
    ):
        assert process.stdout is not None
        try:
            while True:
                with kill_after(process, stall_seconds) if stall_seconds else nullcontext():
                    line = process.stdout.readline()
                if not line.endswith(b"\n"):
                    break
                result = parse_result(line.decode(errors="replace")) if line.startswith(b"{") else None
                if isinstance(result, Failed):
                    raise AgentFailedError(result)
                if result:
                    return
                yield line
        finally:
            process.kill()
        errors.seek(0)
        text = errors.read()
    if not text.strip():
        raise CommandError("The output is incomplete, because the connection was lost or the process was killed.")
    check_agent_version(text)
    error = KubectlError(text)
    raise KubectlError(sentences("Cannot read the data.", str(error)), reason=error.reason)


def check_agent_version(error: str) -> None:
    """Raise `CommandError` if the error is from an agent that predates the protocol flag or the subcommand."""
    if f"error: unrecognized arguments: {PLUGIN_PROTOCOL_FLAG}" in error or "invalid choice: '" in error:
        raise CommandError(PLUGIN_MISMATCH)


def identity_environment(identity_file: Path) -> dict[str, str]:
    """Return the variable with the private keys of a file or a pipe, for a local agent. Raises `CommandError`."""
    if "AGE-SECRET-KEY-" in str(identity_file):
        raise CommandError("--identity-file takes a file or a pipe, as in <(COMMAND), but not the key itself.")
    content = read_small_file(identity_file)
    # An editor or a shell on Windows adds a byte order mark, and may write UTF-16.
    identities = parse_identities([content.translate(None, b"\0\xef\xbb\xbf\xfe\xff")])
    if not identities:
        raise CommandError(f"{identity_file} has no age private key. Pass the file that age-keygen wrote.")
    return {IDENTITY_VARIABLE: json.dumps({"keys": list(map(str, identities)), "secret": identity_file.name})}
