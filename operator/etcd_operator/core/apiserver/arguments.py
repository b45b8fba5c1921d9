"""Reads and edits the etcd flags in the `command` and `args` of a kube-apiserver container.

The two lists form one command line, which is parsed like `parseArgs` and `parseLongArg` in pflag's flag.go (1.0.10):

- A flag is `--name=value` or two words. `-name` is not a long flag, and `--` ends the flags.
- `_` in a name equals `-` (WordSepNormalizeFunc, set by cli.Run of component-base).
- kube-apiserver rejects positional arguments (Args in cmd/kube-apiserver/app/server.go), so a plain word after an
  unknown flag is its value. A word that starts with `-` is assumed to be the next flag.
"""

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass

from etcd_operator.core.kube.names import Manifest

#: The etcd flags of kube-apiserver 1.37 (pkg/server/options/etcd.go in k8s.io/apiserver). Each requires a value.
ETCD_FLAGS = frozenset(
    {
        "etcd-servers",
        "etcd-servers-overrides",
        "etcd-prefix",
        "etcd-keyfile",
        "etcd-certfile",
        "etcd-cafile",
        "etcd-compaction-interval",
        "etcd-count-metric-poll-period",
        "etcd-db-metric-poll-interval",
        "etcd-healthcheck-timeout",
        "etcd-readycheck-timeout",
    }
)
#: StringSlice flags, whose values accumulate when repeated (`Set` in pflag's string_slice.go).
LIST_FLAGS = frozenset({"etcd-servers", "etcd-servers-overrides"})
PROGRAM = "kube-apiserver"
#: kube-apiserver's default for --etcd-prefix.
DEFAULT_PREFIX = "/registry"
#: For `command` and `args` together. kube-apiserver has about 170 flags.
MAX_ARGUMENTS = 500
MAX_ARGUMENT_CHARS = 32 * 1024

_SHELLS = frozenset({"sh", "ash", "bash", "dash", "ksh", "zsh"})
#: Matches an item that combines an etcd flag or the program name with other arguments.
_COMBINED_ARGUMENTS = re.compile(rf"\s[\"']?--etcd[-_]|^--etcd[-_][^=\s]*\s|^(?!-)(?:.*[\s/])?{PROGRAM}\s", re.DOTALL)


class UnreadableArgumentsError(Exception):
    """The etcd flags cannot be parsed reliably. The message explains what the user must change."""

    def __init__(self, container: Manifest, problem: str) -> None:
        super().__init__(f"Container {container.get('name', PROGRAM)} {problem}")


@dataclass(frozen=True, kw_only=True, slots=True)
class _Flag:
    """One occurrence of an etcd flag, in `words[start:end]`."""

    name: str
    value: str
    start: int
    end: int
    spelling: str


@dataclass(frozen=True, kw_only=True, slots=True)
class _CommandLine:
    """The parsed `command` and `args`. `end` is the index after kube-apiserver's flags, where new ones are inserted."""

    words: list[str]
    flags: list[_Flag]
    end: int


def flags(container: Manifest) -> dict[str, str]:
    """Return the effective value of every `--etcd-*` flag, by name without the leading dashes.

    The last occurrence wins, except for `LIST_FLAGS`. `$(NAME)` references are not expanded. An unknown flag without a
    value is "true", like a boolean in pflag. Raises `UnreadableArgumentsError`.
    """
    values: dict[str, str] = {}
    for flag in _parse(container).flags:
        before = values.get(flag.name) if flag.name in LIST_FLAGS else None
        values[flag.name] = ",".join(filter(None, (before, flag.value)))
    return values


def split_servers(value: str) -> tuple[str, ...]:
    """Split the value of --etcd-servers into addresses."""
    return tuple(server.strip() for server in value.split(",") if server.strip())


def servers_and_prefix(container: Manifest) -> tuple[str, str]:
    """Return the value of --etcd-servers and the normalized prefix. Raises `UnreadableArgumentsError`."""
    values = flags(container)
    return values.get("etcd-servers", ""), normalize_prefix(values.get("etcd-prefix", DEFAULT_PREFIX))


def normalize_prefix(prefix: str) -> str:
    """Normalize a key prefix as kube-apiserver does (`path.Join` in etcd3/store.go of k8s.io/apiserver)."""
    return posixpath.normpath(f"/{prefix.strip('/')}")


def with_etcd_flags(container: Manifest, desired: Mapping[str, str | None]) -> Manifest:
    """Return the container with each desired flag set exactly once, or removed if its value is None.

    The first occurrence keeps its position and style. Missing flags go after the last flag, in `args` unless only
    `command` exists. If neither exists, the new `args` override the image's CMD (core/v1, Container.args).

    Raises:
        UnreadableArgumentsError: The arguments cannot be parsed.
        ValueError: A name is not in `ETCD_FLAGS`.
    """
    if unknown := sorted(set(desired) - ETCD_FLAGS):
        raise ValueError(f"Unknown etcd flags: {', '.join(unknown)}.")
    line = _parse(container)
    old = {field: list(container.get(field) or ()) for field in ("command", "args")}
    new = _rewrite_words(line, desired, in_command=len(old["command"]), in_args=len(old["args"]))
    if new == old:
        return container
    rest = {field: value for field, value in container.items() if field not in old}
    return {**rest, **{field: words for field, words in new.items() if words}}


def _rewrite_words(
    line: _CommandLine, desired: Mapping[str, str | None], *, in_command: int, in_args: int
) -> dict[str, list[str]]:
    """Return the new `command` and `args`."""
    changes: dict[int, list[str]] = {}
    handled_names: set[str] = set()
    for flag in line.flags:
        if flag.name not in desired:
            continue
        value = desired[flag.name]
        if value is None or flag.name in handled_names:
            changes |= {index: [] for index in range(flag.start, flag.end)}
        elif flag.end - flag.start == 1:
            changes[flag.start] = [f"{flag.spelling}={value}"]
        else:
            changes[flag.start + 1] = [value]
        handled_names.add(flag.name)
    missing = [
        f"--{name}={value}" for name, value in desired.items() if value is not None and name not in handled_names
    ]
    new: dict[str, list[str]] = {"command": [], "args": []}
    for index, word in enumerate(line.words):
        field = "command" if index < in_command else "args"
        new[field] += [*(missing if index == line.end else ()), *changes.get(index, [word])]
    if line.end == len(line.words):
        new["args" if in_args or not in_command else "command"] += missing
    return new


def _parse(container: Manifest) -> _CommandLine:
    """Locate the etcd flags in the container's command line. Raises `UnreadableArgumentsError`."""
    command = list(container.get("command") or ())
    words = [*command, *(container.get("args") or ())]
    if len(words) > MAX_ARGUMENTS or sum(map(len, words)) > MAX_ARGUMENT_CHARS:
        raise UnreadableArgumentsError(
            container, f"has more than {MAX_ARGUMENTS} arguments or 32 KiB of them. Shorten its command and args."
        )
    _reject_combined_arguments(container, words)
    begin = _first_flag_index(words, 1 if command else 0)
    index, end, occurrences = begin, len(words), []
    while index < end:
        word = words[index]
        if word == "--":
            end = index
            break
        spelling, equals, value = word.partition("=")
        next_word = words[index + 1] if index + 1 < end else None
        if "$(" in spelling:
            raise UnreadableArgumentsError(
                container, f"takes an argument from its environment ({spelling}). Use a literal flag name."
            )
        width = 1 if equals or not _has_value(container, spelling, next_word) else 2
        if _is_etcd_flag(spelling):
            value = value if equals else str(next_word) if width == 2 else "true"
            occurrences.append(
                _Flag(name=_name(spelling), value=value, start=index, end=index + width, spelling=spelling)
            )
        index += width
    _reject_trailing_flags(container, words[end + 1 :])
    return _CommandLine(words=words, flags=occurrences, end=end)


def _first_flag_index(words: list[str], default: int) -> int:
    """Return the index after the program name, which skips the flags of a wrapper such as `tini --`.

    After an etcd flag, a word that looks like the program name is only a value.
    """
    for index, word in enumerate(words):
        if _is_etcd_flag(word):
            break
        if not word.startswith("-") and word.rpartition("/")[2] == PROGRAM:
            return index + 1
    return default


def _has_value(container: Manifest, word: str, next_word: str | None) -> bool:
    """Return whether the next word is the value of this flag, which has no `=`.

    pflag would accept another flag as the value. For a known etcd flag, that is reported as a mistake.
    """
    if _is_etcd_flag(word) and _name(word) in ETCD_FLAGS:
        if next_word is None or next_word.startswith("--"):
            raise UnreadableArgumentsError(container, f"sets {word} without a value. Add a value or remove the flag.")
        return True
    return word.startswith("-") and next_word is not None and not next_word.startswith("-")


def _runs_shell_command(words: list[str]) -> bool:
    """Whether the words start a shell with `-c` among its options. The time is linear in their length."""
    in_shell_options = False
    expects_value = False
    for word in " ".join(words).split():
        is_option = in_shell_options and word.startswith(("-", "+"))
        if is_option and word.startswith("-") and word[1:].isalpha() and "c" in word:
            return True
        in_shell_options = is_option or expects_value or word.rpartition("/")[2] in _SHELLS
        expects_value = is_option and word.endswith("o")  # As in `-o pipefail`.
    return False


def _reject_combined_arguments(container: Manifest, words: list[str]) -> None:
    """Reject shell commands and items with several arguments. The error omits their text, which may be secret."""
    remedy = "Put each flag in a separate item, such as --etcd-servers=https://etcd:2379."
    if _runs_shell_command(words):
        raise UnreadableArgumentsError(
            container,
            f"runs a shell command. Run {PROGRAM} directly. {remedy}",
        )
    for field in ("command", "args"):
        for index, word in enumerate(container.get(field) or ()):
            has_whitespace = word.split() != [word]  # The pattern is slow, and most items need no search.
            if has_whitespace and _COMBINED_ARGUMENTS.search(word):
                raise UnreadableArgumentsError(
                    container, f"has several arguments in one item, {field}[{index}]. {remedy}"
                )


def _reject_trailing_flags(container: Manifest, words: list[str]) -> None:
    """Reject flags after `--`. Either they are not parsed as flags, or the `--` belongs to a wrapper."""
    for word in words:
        if word.startswith("-"):
            raise UnreadableArgumentsError(
                container,
                f"has {word.partition('=')[0]} after --, where {PROGRAM} does not parse flags. Move the flag before"
                f" --, or start {PROGRAM} without a wrapper.",
            )


def _is_etcd_flag(word: str) -> bool:
    return word.startswith(("--etcd-", "--etcd_"))


def _name(spelling: str) -> str:
    return spelling.removeprefix("--").replace("_", "-")
