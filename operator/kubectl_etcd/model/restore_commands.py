"""Builds the etcdutl commands that restore a snapshot file without the operator."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import PurePath
from typing import Annotated

from pydantic import BaseModel, Field, ValidationError

from etcd_operator.core.etcd.version import version_number

#: These patterns exclude the separators of --initial-cluster, and the control characters of a damaged file.
_Name = Annotated[str, Field(pattern=r"^[^,=\p{C}]*$")]
_URL = Annotated[str, Field(pattern=r"^[^,\p{C}]+$")]
#: etcd before 3.5.20 does not clear the learner flag in its database after a promotion.
_LEARNER_VERSION = (3, 6)
#: Every etcdutl from this minor version has --bump-revision.
_BUMP_VERSION = (3, 6)


class StoredMember(BaseModel):
    """A value in the bucket `members` (server/etcdserver/api/membership/member.go). It gets its name at its start."""

    name: _Name = ""
    is_learner: Annotated[bool, Field(alias="isLearner")] = False
    peer_urls: Annotated[tuple[_URL, ...], Field(alias="peerURLs", min_length=1)]


@dataclass(frozen=True, kw_only=True, slots=True)
class ManualRestore:
    """The values for all commands of one restore.

    Attributes:
        version: The minor version of the etcd that wrote the snapshot, or "" if it is unknown.
        members: The result of `parse_members`.
        members_source: What has recorded the members, such as "the snapshot".
    """

    path: PurePath
    revision_bump: int
    token: str
    version: str
    members: Sequence[StoredMember]
    members_source: str


def parse_members(values: Sequence[bytes], version: str) -> list[StoredMember]:
    """Return the voters that have started, by name. The result is empty if they could not form a cluster."""
    try:
        members = [member for member in map(StoredMember.model_validate_json, values) if member.name]
    except ValidationError:
        return []
    if version_number(version) >= _LEARNER_VERSION:
        members = [member for member in members if not member.is_learner]
    names = {member.name for member in members}
    urls = [url for member in members for url in member.peer_urls]
    if len(names) < len(members) or len(set(urls)) < len(urls):
        return []
    return sorted(members, key=lambda member: member.name)


def describe_restore(restore: ManualRestore) -> str:
    """Return the instructions. Members that get different values for --initial-cluster form separate clusters."""
    path, members = restore.path, restore.members
    if len(members) > 1:
        lines = ["To restore it without the operator, copy it to each member's host, and run that member's command:"]
        for member in members:
            lines += [f"  # {member.name}", _command(restore, PurePath(path.name), member)]
        lines.append(f"These are the members in {restore.members_source}. If they have changed, correct all commands.")
        # Its directory does not fit the steps for a member, in which it would give each host a cluster of its own.
        lines += ["For a separate copy with one member, run:", _command(restore, path, None, ".single.etcd")]
    else:
        lines = ["To restore it without the operator, run:", _command(restore, path, next(iter(members), None))]
    if not members:
        lines.append(
            "The snapshot has no usable member list. For several members, pass the same --initial-cluster to all, "
            "and to each its own --name and --initial-advertise-peer-urls."
        )
    if version_number(restore.version) < _BUMP_VERSION:
        lines.append("The flag --bump-revision needs etcdutl 3.5.10 or later.")
    return "\n".join(lines)


def _command(restore: ManualRestore, path: PurePath, member: StoredMember | None, suffix: str = ".etcd") -> str:
    """`suffix` is that of the data directory."""
    words = ["etcdutl", "snapshot", "restore", str(path), "--data-dir", f"{path.with_suffix('')}{suffix}"]
    words += ["--bump-revision", str(restore.revision_bump), "--mark-compacted"]
    words += ["--initial-cluster-token", restore.token]
    if member:
        cluster = ",".join(f"{peer.name}={url}" for peer in restore.members for url in peer.peer_urls)
        words += ["--initial-cluster", cluster, "--name", member.name]
        words += ["--initial-advertise-peer-urls", ",".join(member.peer_urls)]
    return f"  {shlex.join(words)}"
