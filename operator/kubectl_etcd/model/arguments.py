"""Command-line values that several commands share."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Literal

Output = Literal["json", "yaml"]
NameOutput = Literal["json", "yaml", "name"]
ValueOutput = Literal["json", "yaml", "name", "raw"]
Consumer = Literal["kubeadm", "kind", "cluster-api", "env"]
#: Which of a cluster's two CAs a command acts on.
Side = Literal["client", "peer"]

GLOBAL_FLAGS = ("--namespace", "--context", "--kubeconfig", "--as", "--request-timeout")
#: Longer timeouts overflow the system's poll call.
_MAX_TIMEOUT_SECONDS = 7 * 24 * 3600


@dataclass(frozen=True, slots=True)
class ChangeOptions:
    """The flags of a command that changes an object."""

    wait: bool
    timeout_seconds: float
    dry_run: bool
    output: Output | None
    yes: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class DataOptions:
    """The flags that select the data to restore. Without `backup`, `time` and `revision`, that is the latest."""

    schedule: str | None = None
    store: Path | None = None
    backup: str | None = None
    time: datetime | None = None
    revision: int | None = None
    is_latest: bool = False
    identity_secret: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class ReadOptions:
    """The flags that say where a command reads past data. Raises ValueError if they contradict each other.

    Attributes:
        cluster: The EtcdCluster's name. It is None with `is_local` or `file`, which do not use Kubernetes.
    """

    cluster: str | None
    data: DataOptions
    is_local: bool = False
    identity_file: Path | None = None
    file: Path | None = None
    encryption_config: Path | None = None

    def __post_init__(self) -> None:
        if self.file and self.data.time:
            raise ValueError("A snapshot file has no times. Pass a revision, as kubectl etcd history lists them.")
        if self.file and (self.data != DataOptions(revision=self.data.revision) or self.identity_file or self.is_local):
            raise ValueError("--from-file cannot be combined with --local, a store, a backup or a key.")
        if self.is_local and not self.data.store:
            raise ValueError("--local requires --store.")
        if self.is_local and self.data.identity_secret:
            raise ValueError("--local cannot read a Secret. Pass --identity-file instead of --identity-secret.")
        if self.identity_file and self.data.identity_secret:
            raise ValueError("Specify either --identity-file or --identity-secret.")
        if self.cluster and (self.is_local or self.file):
            raise ValueError(f"With --local or --from-file, omit the name of the EtcdCluster ({self.cluster}).")
        if not (self.cluster or self.is_local or self.file):
            raise ValueError("Specify the name of the EtcdCluster first, or pass --local or --from-file.")


@dataclass(frozen=True, kw_only=True, slots=True)
class SourceOptions:
    """The flags that describe the source of a migration. Raises ValueError if they contradict each other."""

    endpoints: Sequence[str] = ()
    unmanaged_etcd: str | None = None
    cacert: Path | None = None
    cert: Path | None = None
    key: Path | None = None
    tls_secret: str | None = None
    user: str | None = None
    password_secret: str | None = None
    kubeadm_kubeconfig: Path | None = None

    def __post_init__(self) -> None:
        # The error messages do not repeat the values, because a value may contain a password.
        if bool(self.endpoints) == bool(self.unmanaged_etcd):
            raise ValueError("Specify either --source or --endpoints.")
        credentials = (self.cacert, self.cert, self.key, self.tls_secret, self.user, self.password_secret)
        if self.unmanaged_etcd and any(credentials):
            raise ValueError("--source uses the credentials of the UnmanagedEtcd. Omit the flags for credentials.")
        if not all(re.match("https?://[^@]+$", url) for url in self.endpoints):
            raise ValueError("--endpoints must list URLs without credentials, such as https://10.0.0.1:2379.")
        if self.user and ":" in self.user:
            raise ValueError("--user takes only the name. Enter the password at the prompt, or pipe it to the command.")
        if self.user and self.password_secret:
            raise ValueError("Specify either --user or --password-secret.")
        if self.tls_secret and (self.cacert or self.cert or self.key):
            raise ValueError("Specify either --tls-secret or the files --cacert, --cert and --key.")
        if bool(self.cert) != bool(self.key):
            raise ValueError("Specify both --cert and --key.")
        if self.cert and not self.cacert:
            raise ValueError("--cert and --key require --cacert.")


def split_global_flags(arguments: Sequence[str]) -> tuple[dict[str, str], list[str]]:
    """Separate the global flags, which are accepted anywhere before `--`, from the other arguments."""
    flags: dict[str, str] = {}
    others = []
    remaining = list(arguments)
    while remaining and remaining[0] != "--":
        argument = remaining.pop(0)
        if argument == "-n":
            argument = "--namespace"
        elif argument.startswith("-n"):
            argument = f"--namespace={argument[2:].removeprefix('=')}"
        flag, equals, value = argument.partition("=")
        if flag in GLOBAL_FLAGS and (equals or remaining):
            flags[flag] = value if equals else remaining.pop(0)
        else:
            others.append(argument)
    return flags, [*others, *remaining]


def command_without_point(arguments: Sequence[str]) -> str:
    """Return the user's command without --from, --at and --latest, so that a message can add another point."""
    kept = []
    remaining = iter(arguments)
    for argument in remaining:
        if argument in ("--from", "--at"):
            next(remaining, None)
        elif argument != "--latest" and not argument.startswith(("--from=", "--at=")):
            kept.append(re.sub(r"/dev/fd/\d+$", "FILE", argument))  # The shell has closed that pipe.
    return shlex.join(["kubectl", "etcd", *kept])


def format_flags(flags: Mapping[str, str | None]) -> list[str]:
    """Return `--flag=value` for each flag that has a value."""
    return [f"{flag}={value}" for flag, value in flags.items() if value]


def parse_timeout(text: str) -> float:
    """Return the seconds in a value such as 90, 1h30m or 2d. Zero means one week. Raises ValueError."""
    match = re.fullmatch(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s?)?", text)
    if not text or match is None:
        raise ValueError(f"{text!r} is not a duration such as 30s, 1h30m or 2d.")
    days, hours, minutes, seconds = (int(part or 0) for part in match.groups())
    total = days * 86400 + hours * 3600 + minutes * 60 + seconds
    return min(total, _MAX_TIMEOUT_SECONDS) or _MAX_TIMEOUT_SECONDS
