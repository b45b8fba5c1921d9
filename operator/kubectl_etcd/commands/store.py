"""Reads the catalog of a store, for a restore and for `kubectl etcd backups --schedule` or `--store`.

A temporary pod reads the store. It has the credentials and the network access that a restore would have.
"""

import json
import secrets
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.cluster.status import HelpersStatus
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.store import Store
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.backup.store_pod import StoreTask
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.helper.protocol import PLUGIN_PROTOCOL_FLAG
from etcd_operator.core.kube.conditions import as_json
from etcd_operator.core.percentage import format_percentage
from etcd_operator.core.problem import count_of, list_names
from etcd_operator.core.store.listing import Catalog
from etcd_operator.core.store.listing_log import parse_log
from etcd_operator.core.store.selection import Query, snapshot_command
from kubectl_etcd import terminal
from kubectl_etcd.agent_process import LOCAL_AGENT, NO_RESULT_FILE, read_output
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.agent import find_agent
from kubectl_etcd.cluster.inventory import read_inventory
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands.backups import print_windows
from kubectl_etcd.commands.temporary import run_agent
from kubectl_etcd.errors import CommandError, break_after_commands
from kubectl_etcd.local_store import local_environment
from kubectl_etcd.model.arguments import Output
from kubectl_etcd.model.recovery_windows import describe_interruptions, windows_of
from kubectl_etcd.model.sources import Place, restore_command
from kubectl_etcd.model.stored_backups import (
    check_deletion,
    describe_kept,
    describe_latest,
    review_catalog,
    stored_backup_table,
)
from kubectl_etcd.store_file import read_store

#: Ends a pod that hangs, or whose plugin was killed.
_DEADLINE_SECONDS, _VERIFY_DEADLINE_SECONDS = 1800, 24 * 3600


def read_place(kubectl: Kubectl, schedule: str | None, file: Path | None) -> Place | None:
    """Return the place that --schedule or --store names, or None without them. Raises `CommandError`."""
    if schedule:
        return Place.of_schedule(objects.get(kubectl, EtcdBackupSchedule, schedule))
    return Place(store=read_store(file), flags=("--store", str(file))) if file else None


def list_stored_backups(
    kubectl: Kubectl, name: str | None, place: Place, *, verify: bool, image: str | None, output: Output | None
) -> None:
    """Print the backups in a store. Raises `CommandError` if `verify` is set and a file cannot be restored.

    Args:
        name: The cluster whose settings for helper pods apply. The default is that of the schedule, if it exists.
    """
    cluster = _find_cluster(kubectl, name, place)
    agent = _choose_agent(kubectl, image)
    catalog, is_remembered = read_catalog(kubectl, place.store, cluster, agent, verify=verify)
    query = _latest_query(kubectl, place, cluster)
    _report_catalog(catalog, is_remembered, query, store_url(place.store), verify=verify, output=output)


def list_local_backups(store_path: Path, *, verify: bool, output: Output | None) -> None:
    """Do what `list_stored_backups` does, without Kubernetes."""
    environment, url = local_environment(store_path)
    lines = []
    with terminal.activity_line() as show:
        command = [*LOCAL_AGENT, *_list_arguments(verify=verify), PLUGIN_PROTOCOL_FLAG, NO_RESULT_FILE]
        for line in map(bytes.decode, read_output(command, environment=environment)):
            show(f"Reading the store {_percentage_in(line)}")
            lines.append(line)
    _report_catalog(*parse_log("".join(lines)), Query(), url, verify=verify, output=output)


def _report_catalog(
    catalog: Catalog, is_remembered: bool, query: Query, url: str, *, verify: bool, output: Output | None
) -> None:
    _print_catalog(query.part_of(catalog), query, url, is_verified=verify, output=output)
    backups = query.part_of(catalog).backups
    if count := len(catalog.backups) - len(backups):
        terminal.note(f"The store also has {count_of(count, 'backup')} of other clusters. To list all, pass --store.")
    if files := query.part_of(catalog).unrecognized_files:
        terminal.note("\nThis release cannot read these files:\n" + "\n".join(f"  {file}" for file in files))
    if damaged := query.part_of(catalog).damaged_files:
        terminal.note(f"\nThese files are damaged: {list_names(damaged)}. The recovery windows show what is intact.")
    if not is_remembered:
        terminal.note("Later listings can miss this damage, because the store did not accept a marker.")
    if verify and (count := sum(bool(backup.problem) for backup in backups)):
        raise CommandError(f"{count} of {count_of(len(backups), 'backup')} cannot be restored.")
    if verify and catalog.damaged_files:
        raise CommandError(f"{catalog.describe_damaged_files()} If you have an intact copy, put it back.")
    if verify:
        terminal.note("Checksums need no private key. To prove that you can restore, run kubectl etcd verify.")


def delete_stored_backups(
    kubectl: Kubectl, name: str | None, place: Place, backups: Sequence[str], *, image: str | None, yes: bool
) -> None:
    """Delete backups from a store, with their segments and EtcdBackups. Raises `CommandError`."""
    cluster = _find_cluster(kubectl, name, place)
    agent = _choose_agent(kubectl, image)
    query, now = _latest_query(kubectl, place, cluster), datetime.now(UTC)
    catalog = query.part_of(read_catalog(kubectl, place.store, cluster, agent)[0])
    check_deletion(catalog, backups, now)
    etcd_backups = list(filter(None, map(read_inventory(kubectl).find_backup, backups)))
    review = review_catalog(catalog, query, now)
    deleted = [backup for backup in catalog.backups if backup.name in backups]
    terminal.note(terminal.render(stored_backup_table(deleted, review, now, is_verified=False)))
    terminal.note(f"{count_of(len(deleted), 'backup')} will be deleted permanently, with any segments left unused.")
    if not yes:
        terminal.confirm(backups[0], subject="first backup")
    task = _store_task(place.store, cluster, "delete", *backups)
    pod = with_pull_secrets(
        task.build_pod(agent.image, {}, activeDeadlineSeconds=_DEADLINE_SECONDS), agent.pull_secrets
    )
    run_agent(kubectl, pod, task.build_policy({}), lambda _: None, field="count", outcome="Nothing was deleted")
    for backup in filter(place.has, etcd_backups):
        kubectl.run("delete", objects.resource_name(EtcdBackup), backup.metadata.name, "--wait=false")
    print("\n".join(f"{backup.name} deleted" for backup in deleted))


def _choose_agent(kubectl: Kubectl, image: str | None) -> HelpersStatus:
    return HelpersStatus(image=image) if image else find_agent(kubectl, "Pass it with --operator-image.")


def _find_cluster(kubectl: Kubectl, name: str | None, place: Place) -> ProtectedEtcd:
    if name:
        return objects.get_cluster(kubectl, name)
    etcd = objects.find_etcd(kubectl, place.schedule.spec.cluster_ref.name) if place.schedule else None
    return ProtectedEtcd.of(etcd) if etcd else ProtectedEtcd()


def _latest_query(kubectl: Kubectl, place: Place, cluster: ProtectedEtcd) -> Query:
    if not cluster.exists:
        return read_inventory(kubectl).query(place, None, command="") if place.schedule else Query()
    name, scope = cluster.metadata.name, kubectl.scope(cluster.metadata.namespace)
    command = restore_command(scope, name) if cluster.managed else snapshot_command(scope, name)
    return read_inventory(kubectl).query(place, name, command)


def _store_task(store: Store, cluster: ProtectedEtcd, *arguments: str) -> StoreTask:
    name = f"etcd-backups-{secrets.token_hex(3)}"
    return StoreTask(name=name, store=store, arguments=arguments, settings=cluster.helpers, network=cluster.network)


def _print_catalog(catalog: Catalog, query: Query, url: str, *, is_verified: bool, output: Output | None) -> None:
    now, windows = datetime.now(UTC), windows_of(catalog)
    if output:
        items = [json.loads(backup.to_json()) for backup in catalog.backups]
        periods = {schedule: list(map(as_json, own_windows)) for schedule, own_windows in windows.items()}
        listing = {"items": items, "recoveryWindows": periods, "unrecognizedFiles": catalog.unrecognized_files}
        print(terminal.serialize(listing, output))
    elif catalog.backups:
        review = review_catalog(catalog, query, now)
        print(terminal.render(stored_backup_table(catalog.backups, review, now, is_verified=is_verified)))
        print_windows(windows)
        if interruptions := describe_interruptions(catalog):
            print(f"\n{interruptions}")
        if kept := describe_kept(catalog, review):
            terminal.note(f"\n{kept}")
        terminal.note(f"\n{break_after_commands(describe_latest(review, now))}")
    else:
        subject = f"No backups of {query.cluster.key}" if query.schedule else "No backups"
        hint = "" if url.endswith("/") else " (if the prefix is a folder, end it with a slash)"
        terminal.note(f"{subject} were found in {url}{hint}")


def read_catalog(
    kubectl: Kubectl, store: Store, cluster: ProtectedEtcd, agent: HelpersStatus, *, verify: bool = False
) -> tuple[Catalog, bool]:
    """List the store with a temporary pod, and return the result of `parse_log`. Raises `CommandError`."""
    task = _store_task(store, cluster, *_list_arguments(verify=verify))
    deadline = _VERIFY_DEADLINE_SECONDS if verify else _DEADLINE_SECONDS
    pod = with_pull_secrets(task.build_pod(agent.image, {}, activeDeadlineSeconds=deadline), agent.pull_secrets)
    activity = f"Reading {store_url(store)} with the temporary Pod {task.name} ({agent.image})"
    with terminal.status_lines() as show:

        def show_position(line: str) -> None:
            if percentage := _percentage_in(line):
                show(f"{activity} {percentage}.")

        show(f"{activity}.")
        policy = task.build_policy({})
        _, log = run_agent(kubectl, pod, policy, show_position, field="count", outcome="The store was not read")
    try:
        return parse_log(log)
    except ValueError as error:
        raise CommandError(str(error)) from None


def _list_arguments(*, verify: bool) -> list[str]:
    return ["list", "--verify"] if verify else ["list"]


def _percentage_in(line: str) -> str:
    """Return the progress that a line of the agent's output shows, or ""."""
    done, _, total = line.partition(" {")[0].partition("/")
    return format_percentage(int(done), int(total)) if done.isdecimal() and total.isdecimal() else ""
