"""Formats the preview of an EtcdKeyRestore, and decides when a wait for it ends."""

from datetime import datetime

from rich.console import Group, RenderableType
from rich.text import Text

from etcd_operator.api.key_restore import EtcdKeyRestore
from kubectl_etcd.model.formats import moment, table
from kubectl_etcd.model.progress import OperationError, Progress


def preview_progress(restore: EtcdKeyRestore) -> Progress:
    """A failure also ends the wait, because its preview can show the cause."""
    if restore.status.phase in ("AwaitingConfirmation", "Failed"):
        return Progress("The preview has ended.", done=True)
    return Progress(f"{restore.status.phase}: {restore.status.message}")


def key_restore_progress(restore: EtcdKeyRestore) -> Progress:
    if restore.status.phase == "Failed":
        raise OperationError(f"EtcdKeyRestore {restore.metadata.name} failed. {restore.status.message}")
    return Progress(f"{restore.status.phase}: {restore.status.message}", done=restore.status.phase == "Completed")


def preview_view(restore: EtcdKeyRestore, now: datetime) -> Group:
    """Return the source, the counts and the conflicts. The status must have a preview."""
    source, preview = restore.status.source, restore.status.preview
    assert source is not None
    assert preview is not None
    actions = ("create", "overwrite", "delete", "skip") if restore.spec.mode == "Replace" else ("create", "skip")
    rows = ([counts.name, *(getattr(counts, action) for action in actions)] for counts in preview.resources)
    taken = f", as of {moment(source.time, now)}" if source.time else ""
    replayed = f" and the recorded writes up to revision {source.location.revision}" if source.location.revision else ""
    lines: list[RenderableType] = [Text(f"Backup {source.location.stored_name}{replayed}{taken}", "bold"), ""]
    lines.append(table(["RESOURCE", *map(str.upper, actions)], rows))
    if preview.conflicts:
        lines += ["", Text("Conflicts:", "bold yellow"), *(Text(f"  {text}") for text in preview.conflicts)]
    return Group(*lines)


def key_restore_consequences(restore: EtcdKeyRestore) -> list[str]:
    """Return what the user agrees to. The status must have a preview."""
    assert restore.status.preview is not None
    counts = restore.status.preview.resources
    creations = sum(item.create for item in counts)
    if restore.spec.mode == "Missing":
        return [
            f"{creations} keys are created. No key is overwritten or deleted.",
            "Controllers act on the restored objects at once. The contents of deleted volumes do not return.",
        ]
    overwrites, deletions = sum(item.overwrite for item in counts), sum(item.delete for item in counts)
    return [
        f"All writes under {restore.spec.keys.prefix} since the backup are lost, except keys that have a lease.",
        f"{creations} keys are created, {overwrites} are overwritten, and {deletions} are deleted.",
        "The current data is backed up first. Keep the clients of the prefix stopped until the restore has completed.",
    ]
