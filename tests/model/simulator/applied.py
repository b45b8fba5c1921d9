"""What the log makes of a member besides its member list: the cluster version, the alarms, and the space of its keys.

Like the list, it follows from the committed entries alone. Entries: `version <major.minor>`, `alarm <kind> <member>`,
`disarm <kind> <member>`, `auth enable`, `auth disable`, `fill <bytes>`, and `compact`, which frees those bytes.
"""

from dataclasses import dataclass, replace

from etcd_operator.core.etcd.model import Alarm, AlarmKind


@dataclass(frozen=True)
class Applied:
    """Of one member at one moment.

    version: the cluster version; (0, 0) before the members have agreed on one.
    in_use: bytes that keys take, beside a little for each entry.
    told: what members say of that, which is as of their last commit: a compaction shows with the entry after it.
    """

    version: tuple[int, int] = (0, 0)
    alarms: frozenset[Alarm] = frozenset()
    in_use: int = 0
    told: int = 0
    auth_enabled: bool = False

    def after(self, entry: str) -> "Applied":
        """The same once this entry is committed."""
        what, *words = entry.split(" ")
        if what == "compact":
            return replace(self, in_use=0)
        now = self if self.told == self.in_use else replace(self, told=self.in_use)
        match what:
            case "version":
                major, minor = words[0].split(".")
                return replace(now, version=(int(major), int(minor)))
            case "alarm":
                return replace(now, alarms=now.alarms | {_alarm(words)})
            case "disarm":
                return replace(now, alarms=now.alarms - {_alarm(words)})
            case "auth":
                return replace(now, auth_enabled=words == ["enable"])
            case "fill":
                return replace(now, in_use=int(words[0]), told=int(words[0]))
        return now


def _alarm(words: list[str]) -> Alarm:
    return Alarm(kind=AlarmKind(words[0]), member_id=int(words[1]))
