"""`kubectl etcd backups --store` and `restore --store`, which need no EtcdBackup objects.

A temporary pod reads the store. It has the credentials and the network access that a restore would have.
"""

import json
import secrets
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.cluster.status import AgentStatus
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.store import Store
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.backup.store_pod import StoreTask
from etcd_operator.core.catalog.listing import StoredBackup
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.helper.settings import helper_settings
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.problem import list_names
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.agent import find_agent
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands import changes
from kubectl_etcd.commands.backups import (
    check_no_unfinished_restore,
    get_restorable_cluster,
    print_windows,
    request_manifest,
)
from kubectl_etcd.commands.temporary import run_agent
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import read_store
from kubectl_etcd.model import consequences, progress
from kubectl_etcd.model.arguments import ChangeOptions, Output
from kubectl_etcd.model.backups import restore_timeout
from kubectl_etcd.model.recovery_windows import Windows, parse_damaged_segments, parse_windows
from kubectl_etcd.model.stored_backups import choose_stored_backup, parse_listing, stored_backup_table

#: Ends a pod that hangs, or whose plugin was killed.
_LIST_DEADLINE_SECONDS, _VERIFY_DEADLINE_SECONDS = 1800, 24 * 3600


@dataclass(frozen=True, slots=True)
class Catalog:
    """What a store has. The backups are sorted oldest first. Only a verification finds damaged segments."""

    backups: list[StoredBackup]
    windows: Windows
    damaged_segments: list[str]


def list_stored_backups(
    kubectl: Kubectl, name: str | None, file: Path, *, verify: bool, image: str | None, output: Output | None
) -> None:
    """Print the backups in a store. Raises `CommandError` if `verify` is set and a file cannot be restored.

    Args:
        name: The EtcdCluster whose settings for helper pods apply, or None for the defaults.
    """
    store = read_store(file)
    cluster = objects.get(kubectl, EtcdCluster, name) if name else None
    agent = AgentStatus(image=image) if image else find_agent(kubectl)
    catalog = read_catalog(kubectl, store, cluster, agent, verify=verify)
    backups, windows = catalog.backups, catalog.windows
    if output:
        items = [json.loads(backup.to_json()) for backup in backups]
        periods = {schedule: list(map(as_json, own_windows)) for schedule, own_windows in windows.items()}
        print(terminal.serialize({"items": items, "recoveryWindows": periods}, output))
    elif backups:
        print(terminal.render(stored_backup_table(backups, datetime.now(UTC), is_verified=verify)))
        print_windows(windows)
    else:
        hint = "" if store_url(store).endswith("/") else " (if the prefix is a folder, end it with a slash)"
        terminal.note(f"No backups were found in {store_url(store)}{hint}")
    if verify and (count := sum(bool(backup.problem) for backup in backups)):
        raise CommandError(f"{count} of {len(backups)} backups cannot be restored.")
    if damaged := catalog.damaged_segments:
        raise CommandError(f"The recovery windows omit these damaged segments: {list_names(damaged)}.")


def restore_stored_backup(
    kubectl: Kubectl,
    name: str,
    options: ChangeOptions,
    *,
    file: Path,
    source: str | None,
    restore_name: str | None,
    safety_snapshot: bool,
    identity_secret: str | None,
) -> None:
    """Restore the stored backup named `source`, or the latest one if `source` is None."""
    store = read_store(file)
    cluster = get_restorable_cluster(kubectl, name)
    check_no_unfinished_restore(kubectl, name)
    agent = cluster.status.agent or find_agent(kubectl)
    backup = choose_stored_backup(read_catalog(kubectl, store, cluster, agent, verify=False).backups, source)
    if backup.recipients and not identity_secret:
        raise CommandError(f"Backup {backup.name} is encrypted. Pass --identity-secret with the name of its Secret.")
    effects = consequences.of_stored_restore(cluster, backup, datetime.now(UTC), safety_snapshot=safety_snapshot)
    changes.confirm(kubectl, cluster, effects, options)
    spec: Manifest = {"from": {"store": as_json(store), "name": backup.name}, "safetySnapshot": safety_snapshot}
    spec |= restore_timeout(options.timeout_seconds)
    if identity_secret:
        spec["decryption"] = {"identityRef": {"name": identity_secret}}
    result = changes.create(kubectl, request_manifest("EtcdRestore", restore_name, name, spec), dry_run=options.dry_run)
    changes.finish(kubectl, EtcdRestore, result, options, verb="created", check=progress.restore_progress)


def read_catalog(
    kubectl: Kubectl, store: Store, cluster: EtcdCluster | None, agent: AgentStatus, *, verify: bool
) -> Catalog:
    """List the store with a temporary pod. Raises `CommandError`."""
    spec = cluster.spec if cluster else EtcdClusterSpec()
    task = StoreTask(
        name=f"etcd-backups-{secrets.token_hex(3)}",
        store=store,
        arguments=("list", "--verify") if verify else ("list",),
        settings=helper_settings(spec),
        access=spec.access,
    )
    deadline = _VERIFY_DEADLINE_SECONDS if verify else _LIST_DEADLINE_SECONDS
    pod = with_pull_secrets(task.build_pod(agent.image, {}, activeDeadlineSeconds=deadline), agent.pull_secrets)
    terminal.note(f"Reading {store_url(store)} with the temporary Pod {task.name} ({agent.image}).")
    reported = set()

    def show_position(line: str) -> None:
        position = line.partition(" {")[0]
        if position not in reported and position.replace("/", "").isdecimal():
            terminal.note(f"Read {position} backups.")
            reported.add(position)

    policy = task.build_policy({})
    count, log = run_agent(kubectl, pod, policy, show_position, field="count", outcome="The store was not read")
    backups = parse_listing(log)
    if len(backups) != count:
        raise CommandError(f"The pod's log has only {len(backups)} of {count} backups. The kubelet has rotated it.")
    return Catalog(backups, parse_windows(log), parse_damaged_segments(log))
