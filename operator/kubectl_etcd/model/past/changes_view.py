"""Formats the changes of some keys."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from rich.console import Group, RenderableType
from rich.text import Text

from etcd_operator.core.history.keys import NO_MATCH_ADVICE, describe_unmatched
from etcd_operator.core.history.protocol import Gap, as_document
from etcd_operator.core.history.write import Write
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.problem import count_of, sentences
from etcd_operator.core.store.windows import describe_revisions
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.formats import relative, table
from kubectl_etcd.model.past.changes import Change, ChangeTracker
from kubectl_etcd.model.past.values import SECRETS_NOTE, exact_field

ACTION_STYLES = {"Created": "bold green", "Updated": "bold yellow", "Deleted": "bold red", "Existing": "bold"}
_DIFF_STYLES = {"+": "green", "-": "red"}


def describe_gap(gap: Gap) -> str:
    period = f"from {timestamp(gap.start)} to {timestamp(gap.end)}"
    cause = f" Timeline {gap.new_timeline} follows, as after a restore." if gap.new_timeline else ""
    if gap.first_revision and gap.last_revision:
        period += f" ({describe_revisions(gap.first_revision, gap.last_revision)})"
    change = "" if gap.key_change is None else f" The number of keys changed by {gap.key_change:+}."
    if gap.is_outside_window:
        return f"Outside the recovery window: The writes {period} have expired, or were never recorded.{cause}{change}"
    return f"Gap: The writes {period} {'are not in the store' if cause else 'were not recorded'}.{cause}{change}"


def entry_view(entry: Change | Gap) -> Group:
    if isinstance(entry, Gap):
        return Group(Text(describe_gap(entry), "magenta"))
    write = entry.write
    title = Text.assemble((entry.action, ACTION_STYLES[entry.action]), " ", (entry.value.name, "bold"))
    if entry.has_new_uid:
        title.append(" with a new UID", "bold")
    facts = [f"revision {write.revision}"]
    if time := _describe_time(write):
        facts.insert(0, time)
    if entry.manager:
        facts.append(f"field manager {entry.manager}")
    problem = [Text(entry.value.problem, "yellow")] if entry.value.problem and write.value is not None else []
    return Group(title, Text(", ".join(facts), "dim"), *problem, diff_view(entry.diff))


def diff_view(lines: Iterable[str]) -> Group:
    return Group(*(Text(line, _DIFF_STYLES.get(line[:1], "")) for line in lines))


def _describe_time(write: Write) -> str | None:
    if write.time is None:
        return None
    return timestamp(write.time) if write.is_time_exact else f"before {timestamp(write.time)}"


def change_row(change: Change) -> Sequence[object]:
    action, value = Text(change.action, ACTION_STYLES[change.action]), change.value
    manager = change.manager or (None if value.is_readable else "(unreadable)")
    return _describe_time(change.write), change.write.revision, action, value.scope or None, value.short_name, manager


def changes_table(rows: Iterable[Sequence[object]]) -> RenderableType:
    return table(("TIME", "REVISION", "CHANGE", "NAMESPACE", "NAME", "FIELD MANAGER"), rows)


def entry_document(entry: Change | Gap) -> Manifest:
    """Return the document for scripts. Fields can be added, but must not change."""
    if isinstance(entry, Gap):
        return {"type": "Gap", **as_document(entry)}
    value = entry.value
    content = None if value.is_incomplete else value.content
    return {
        **line_document(entry),
        "diff": list(entry.diff),
        **({"object": content} if value.is_object else exact_field("value", value.write.value)),
    }


def line_document(entry: Change) -> Manifest:
    write = entry.write
    return {
        "type": entry.action,
        **exact_field("key", write.key),
        "revision": write.revision,
        "time": timestamp(write.time),
        "isTimeExact": write.is_time_exact,
        "hasNewUID": entry.has_new_uid,
        "fieldManager": entry.manager,
        "problem": entry.value.problem,
    }


def describe_result(tracker: ChangeTracker, now: datetime) -> str:
    """Say what was searched and what was hidden. Raises `CommandError` if no key matched."""
    if tracker.start and tracker.end:
        start, end = max(tracker.start.time, tracker.start.period_start or tracker.start.time), tracker.end.time
        period = f"cluster {tracker.end.cluster} from {timestamp(start)} to {timestamp(end)} ({relative(end, now)})"
        advice = "To look further back, pass --since." if start > tracker.start.time else ""
    else:
        period, advice = "the revisions that the file has not compacted", ""
    note = tracker.end.note if tracker.end else ""
    if not tracker.seen:
        unmatched = describe_unmatched(tracker.selection, {})
        raise CommandError(sentences(f"No key matches in {period}", unmatched, NO_MATCH_ADVICE, advice, note))
    last, hidden = tracker.last_change, count_of(tracker.hidden_count, "update")
    lines = [
        sentences(f"{'These are the' if last else 'There are no'} changes in {period}", advice),
        note,
        f"Hidden: {hidden} of only the status or managedFields. Pass --show-all." if tracker.hidden_count else "",
        SECRETS_NOTE if tracker.has_hidden_secret and last and tracker.has_diffs else "",
        tracker.left_out.describe(),
        "This is not an audit log: clients name their own field managers." if last and last.value.is_object else "",
    ]
    if tracker.first_change and not tracker.has_diffs:
        lines.append("To see what differs since a change, run kubectl etcd diff with --at and the revision before it.")
    elif last and last.action != "Created" and last.write.is_time_exact:
        lines.append(f"For the value before the last change, use kubectl etcd get with --at {last.write.revision - 1}.")
    return "\n".join(filter(None, lines))
