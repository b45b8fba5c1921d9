"""Backups of the model, and the pods that fill volumes from them: what etcdutl makes of a snapshot, and of old data.

What a pod is to make is read from its own commands, as the real programs do.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from etcd_operator.controllers.cluster.state.records.cluster import timestamp
from etcd_operator.core.kube.names import Manifest
from model.simulator.applied import Applied
from model.simulator.etcd import Data, Etcd, Volume
from model.simulator.membership import History, Roster, cluster_id, member_id


@dataclass
class Backup:
    """What was committed, and the revision then."""

    entries: tuple[str, ...]
    revision: int
    auth_enabled: bool = False


@dataclass
class Backups:
    """The store. It may be away; `broken` names backups that can never be read."""

    kept: dict[str, Backup] = field(default_factory=dict)
    away: bool = False
    broken: set[str] = field(default_factory=set)
    #: Directories of members that etcd cannot read any more.
    spoiled: list[Data] = field(default_factory=list)


def fill(pod: Manifest, volume: Volume, etcd: Etcd, backups: Backups, clock: Callable[[], datetime]) -> None:
    """Run all containers of a pod that fills a volume, one after the other; or tell what a log has."""
    if not pod["spec"].get("initContainers"):
        (look,) = pod["spec"]["containers"]
        found = volume.directories.get(look["command"][-1])
        told: dict[str, Any] = {"term": 0, "index": 0, "unread": "crc mismatch"}
        if found and not found.unreadable:
            told = dict(zip(("term", "index"), found.age, strict=True))
        ended = {"terminated": {"exitCode": 0, "message": json.dumps({"done": told})}}
        pod["status"] |= {"phase": "Succeeded", "containerStatuses": [{"name": look["name"], "state": ended}]}
        return
    commands = {each["name"]: each["command"] for each in pod["spec"]["initContainers"]}
    flags = dict(word[2:].split("=", 1) for word in commands["restore"] if word.startswith("--") and "=" in word)
    told = {}
    if "fetch" in commands:
        env = {each["name"]: each.get("value") for each in pod["spec"]["initContainers"][0]["env"]}
        name = str(env["BACKUP_NAME"])
        if backups.away or name in backups.broken or name not in backups.kept:
            error = {"error": "no answer in time" if backups.away else "it is damaged", "final": not backups.away}
            _end(pod, "Failed", 1, error, clock())
            return
        backup = backups.kept[name]
        told = {"revision": backup.revision, "latest_revision": backup.revision, "keys": len(backup.entries)}
        told |= {"etcd_version": "3.7.3", "snapshot_sha256": name}
    else:
        source = _old_data(commands["before"], volume, etcd)
        if any(source is each for each in backups.spoiled):
            _crash(pod, "before", '{"level":"fatal","msg":"failed to open database","error":"invalid database"}')
            return
        if source is None:
            _end(pod, "Failed", 1, {"error": "there is no data", "final": False}, clock())
            return
        source.commit_all()
        puts = tuple(entry for _, entry in source.log[: source.commit] if entry.startswith("put "))
        backup = Backup(puts, source.revision, source.applied.auth_enabled)
    path = flags["data-dir"].removesuffix("/data").removesuffix(".filling")
    assert all(each.data is not volume.directories.get(path) for each in etcd.processes.values()), "it is in use"
    volume.directories[path] = _restored(flags, backup, etcd)
    _end(pod, "Succeeded", 0, {"done": told}, clock())


def _old_data(command: list[str], volume: Volume, etcd: Etcd) -> Data | None:
    path = next(word.partition("=")[2] for word in command if word.startswith("--data-dir="))
    data = volume.directories.get(path)
    assert all(each.data is not data for each in etcd.processes.values()), "two etcds on one directory"
    return data


def _restored(flags: dict[str, str], backup: Backup, etcd: Etcd) -> Data:
    listed = dict(pair.split("=", 1) for pair in flags["initial-cluster"].split(","))
    token, raised = flags["initial-cluster-token"], int(flags["bump-revision"])
    roster = Roster.founded(listed, token)
    log = [(1, entry) for entry in backup.entries]
    of = cluster_id(roster.members)
    data = Data(
        cluster_id=of,
        member_id=member_id(flags["initial-advertise-peer-urls"], token),
        roster=roster,
        applied=Applied(auth_enabled=backup.auth_enabled),
        term=1,
        log=log,
        commit=len(log),
        raised=backup.revision + raised - len(log),
    )
    etcd.restored[of] = backup.entries
    etcd.history.setdefault(of, History(roster, log=list(log), acknowledged=True))
    return data


def _end(pod: Manifest, phase: str, code: int, message: dict[str, Any], now: datetime) -> None:
    ended = {"terminated": {"exitCode": code, "message": json.dumps(message), "finishedAt": timestamp(now)}}
    pod["status"] |= {"phase": phase, "initContainerStatuses": [{"name": "fetch", "state": ended}]}


def _crash(pod: Manifest, container: str, message: str) -> None:
    """A container that is to run on ended; the kubelet starts it again and again."""
    ended = {"terminated": {"exitCode": 1, "message": message}}
    state = {"waiting": {"reason": "CrashLoopBackOff"}}
    pod["status"]["initContainerStatuses"] = [
        {"name": container, "state": state, "lastState": ended, "restartCount": 1}
    ]
