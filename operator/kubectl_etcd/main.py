"""Entry points of the `kubectl-etcd` and `kubectl_complete-etcd` programs."""

import gc
import os
import signal
import sys
import traceback

from kubectl_etcd.app import app
from kubectl_etcd.completion import completions
from kubectl_etcd.errors import CommandError, break_after_commands
from kubectl_etcd.model.arguments import split_global_flags

#: With Python's default, the garbage collector traverses the modules many times while they are imported.
_ALLOCATIONS_PER_COLLECTION = 100_000


def main() -> None:
    """Run a command. The exit code is 1 for a failure, 2 for invalid usage, and 128 + N after signal N."""
    # Keep gRPC's connection diagnostics out of the output.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    # Pydantic would read the metadata of every installed package.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "true")
    gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)
    _exit_cleanly_on_signals()
    flags, arguments = split_global_flags(sys.argv[1:])
    failure_code = 2 if arguments[:1] == ["diff"] else 1  # As for kubectl diff, 1 means that there are differences.
    try:
        app([*map("=".join, flags.items()), *arguments], prog_name="kubectl etcd")
    except (CommandError, OSError) as error:
        message = " ".join(str(error).split())
        print(f"error: {break_after_commands(message)}", file=sys.stderr)
        sys.exit(failure_code)
    except Exception:  # noqa: BLE001 - a script must not take a crash of diff for a difference
        traceback.print_exc()
        sys.exit(failure_code)
    finally:
        gc.freeze()  # Otherwise, the interpreter's exit traverses all modules and models several times.


def complete() -> None:
    """Print the completions for the last argument in the format that kubectl expects."""
    print("\n".join(completions(sys.argv[1:] or [""])))


def _exit_cleanly_on_signals() -> None:
    """Unwind the stack on termination, so that temporary pods, tunnels and files are removed."""
    for number in signal.Signals:
        if number.name in ("SIGTERM", "SIGHUP") and signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, lambda received, _frame: sys.exit(128 + received))
