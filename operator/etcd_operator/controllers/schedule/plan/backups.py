"""The EtcdBackups of a schedule: how they are made, and what they tell.

Pure. Their names are the schedule's with the moment that each is for, in UTC: a run that is begun twice finds its name
taken, and nothing else has to be remembered of it.
"""

import re
from collections.abc import Iterable
from datetime import UTC, datetime

from etcd_operator.api import RESTORE_OVER, SCHEDULE_LABEL, EtcdBackup, EtcdBackupSchedule, EtcdRestore
from etcd_operator.controllers.schedule.plan.runs import Run
from etcd_operator.controllers.schedule.state.observation import CLOCKS_DIFFER, Made
from etcd_operator.core.backup.identity import is_recreated
from etcd_operator.core.kube.names import CORRUPT, GROUP, UNTRIED, WITHOUT_QUORUM, Manifest

#: On an EtcdBackup that took the place of others that had not ended: their names.
REPLACES = f"{GROUP}/replaces"
_MOMENT = "%Y%m%d-%H%M"
_NAME = re.compile(r"(.+)-(\d{8}-\d{4})")


def backup(schedule: EtcdBackupSchedule, run: Run) -> Manifest:
    """The EtcdBackup of a run. It has no owner: whoever deletes the schedule still has the backups."""
    spec, metadata = schedule.spec, schedule.metadata
    replaces = {REPLACES: ",".join(each.name for each in run.replaces)} if run.replaces else {}
    return {
        "apiVersion": f"{GROUP}/v1alpha1",
        "kind": "EtcdBackup",
        "metadata": {
            "name": f"{metadata.name}-{run.moment:{_MOMENT}}",
            "namespace": metadata.namespace,
            "labels": {SCHEDULE_LABEL: metadata.name},
            "annotations": replaces,
        },
        "spec": {
            "clusterRef": {"name": spec.cluster_ref.name},
            "store": spec.store.model_dump(by_alias=True, exclude_none=True, mode="json"),
            "verify": spec.verify,
        },
    }


def schedule_of(name: str) -> str:
    """The schedule that an EtcdBackup of that name would be of; empty for other names."""
    found = _NAME.fullmatch(name)
    return found[1] if found else ""


def made_of(raw: Manifest) -> Made:
    """An EtcdBackup as the rules see it."""
    found = EtcdBackup.model_validate(raw)
    metadata, status = found.metadata, found.status
    created = metadata.creation_timestamp or datetime.now(UTC)
    if is_recreated(found):
        created = status.started_at or _moment(metadata.name) or created
    reasons = {each.reason for each in status.conditions}
    failed = next((each.message for each in status.conditions if each.type == "Failed" and each.status == "True"), "")
    return Made(
        name=metadata.name,
        uid=metadata.uid,
        version=metadata.resource_version,
        scheduled=_moment(metadata.name) or created,
        created=created,
        recreated=is_recreated(found),
        running=status.state not in ("Complete", "Failed"),
        waiting=(status.summary or "").removeprefix("Waiting: ") if status.state == "Waiting" else "",
        good=status.state == "Complete" and status.verified not in (None, "None") and CORRUPT not in reasons,
        confirmed=not reasons & {WITHOUT_QUORUM, UNTRIED},
        untried=next((each.message for each in status.conditions if each.reason == UNTRIED), ""),
        going=metadata.deletion_timestamp is not None,
        etcd=status.cluster_id or "",
        revision=status.revision or 0,
        bytes=status.snapshot_bytes or 0,
        replaces=frozenset(filter(None, metadata.annotations.get(REPLACES, "").split(","))),
        policy=found.spec.deletion_policy,
        finalizers=metadata.finalizers,
        why=failed or ("etcd says that its data is corrupt" if CORRUPT in reasons else "it was not verified"),
    )


def in_order(backups: Iterable[Made], at: datetime) -> tuple[Made, ...]:
    """The backups, the oldest first; at: the time of now.

    One whose time is yet to come is of a wrong clock. It counts as older than all others: it would pass for the newest
    until then.
    """
    return tuple(sorted(backups, key=lambda each: (each.created <= at + CLOCKS_DIFFER, each.created, each.name)))


def _moment(name: str) -> datetime | None:
    found = _NAME.fullmatch(name)
    try:
        return datetime.strptime(found[2], _MOMENT).replace(tzinfo=UTC) if found else None
    except ValueError:
        return None


def in_use(restores: Iterable[Manifest], clusters: Iterable[Manifest]) -> frozenset[str]:
    """The names of backups from which something is being restored, or an EtcdCluster is being founded."""
    names = set()
    for cluster in clusters:
        source = ((cluster.get("spec") or {}).get("bootstrap") or {}).get("from") or {}
        if not (cluster.get("status") or {}).get("bootstrap"):
            names |= {(source.get(by) or {}).get("name", "") for by in ("backupRef", "location")}
    for restore in map(EtcdRestore.model_validate, restores):
        if restore.status.state not in RESTORE_OVER:
            names |= {
                restore.status.backup or "",
                restore.spec.from_.backup_ref.name if restore.spec.from_.backup_ref else "",
            }
    return frozenset(names)
