"""`kubectl etcd revert`. It writes only through the API server, with the user's own credentials."""

import json
import shlex
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, TypeVar

from etcd_operator.core.history.types import ANY_TYPE
from etcd_operator.core.keyspace.selection import Selection
from etcd_operator.core.kube.names import PLUGIN_MANAGER, Manifest
from etcd_operator.core.problem import count_of, list_names, sentences
from etcd_operator.core.store.windows import Target
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl, KubectlError
from kubectl_etcd.commands.diff import Comparer
from kubectl_etcd.commands.reading import suggest_command
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import ReadOptions, command_without_point
from kubectl_etcd.model.past import revert
from kubectl_etcd.model.past.differences import Comparison, comparison_view
from kubectl_etcd.model.past.filters import Filters
from kubectl_etcd.model.past.values import SECRETS_NOTE, Value, is_same_state

T = TypeVar("T")

_CONCURRENT_REQUESTS: Final = 4
#: A controller can update the status between the read and the write.
_MAX_ATTEMPTS: Final = 5
_CHANGED: Final = "Someone has changed it since the preview."


@dataclass(frozen=True, slots=True)
class _Step:
    """One write. `comparison` has the earlier and the live object. `result` is from the dry run of a replacement."""

    comparison: Comparison
    result: Value | None

    @property
    def live(self) -> Value:
        return self.comparison.value


class _Skip(NamedTuple):
    comparison: Comparison
    obstacle: str


@dataclass(frozen=True, slots=True)
class _Target:
    """The API server. Each method raises `CommandError`, and a message names its object."""

    kubectl: Kubectl
    rules: revert.Rules

    def request(self, verb: str, path: str, body: Manifest | None = None) -> Manifest:
        """With --raw, kubectl leaves the last-applied annotation alone. A Secret travels only on standard input."""
        flags = ("--filename=-", *(["--validate=false"] if verb == "replace" else [])) if body else ()
        text = self.kubectl.run(verb, f"--raw={path}", *flags, stdin=json.dumps(body) if body else None)
        return dict(json.loads(text))

    def read(self, comparison: Comparison) -> Value | None:
        try:
            served = self.request("get", revert.path_of(comparison.before or comparison.value))
        except KubectlError as error:
            if error.reason == "NotFound":
                return None
            raise
        return revert.as_served(comparison.value, served)

    def write(self, earlier: Value | None, live: Value, *, is_dry_run: bool) -> Value | None:
        """Replace or delete the object, unless more than its status has changed since `live` was read."""
        query = f"?fieldManager={PLUGIN_MANAGER}{'&dryRun=All' if is_dry_run else ''}"
        path = revert.path_of(live) + query
        for _ in range(_MAX_ATTEMPTS):
            try:
                if earlier:
                    return revert.as_served(
                        live, self.request("replace", path, revert.build_replacement(earlier, live))
                    )
                self.request("delete", path, revert.build_deletion(live, is_dry_run=is_dry_run))
                return None
            except KubectlError as error:
                if error.reason != "Conflict":
                    raise
            live = self.read_unchanged(live)
        raise CommandError("Its status changes too often.")

    def read_unchanged(self, live: Value) -> Value:
        current = self.read(Comparison(None, live))
        if current is None or not is_same_state(live, current):
            raise CommandError(_CHANGED)
        return current

    def plan(self, recorded: Comparison, everything: Sequence[Comparison], *, has_end: bool) -> _Step | _Skip:
        """Read the live object, and dry-run its change. The rules apply to both the recorded and the live object.

        Args:
            everything: See `revert.find_dependent`.
            has_end: The user has passed --until.
        """
        if obstacle := revert.find_obstacle(recorded, self.rules):
            return _Skip(recorded, obstacle)
        live = self.read(recorded)
        if live is None:
            return _Skip(recorded, "it no longer exists, or the API server does not serve its version.")
        if live.metadata["uid"] != recorded.value.metadata.get("uid"):
            return _Skip(recorded, "it was recreated after the last recorded write.")
        if has_end and not is_same_state(recorded.value, live):
            return _Skip(recorded, "it has changed since --until.")
        comparison = Comparison(recorded.before, live)
        if obstacle := revert.find_obstacle(comparison, self.rules):
            return _Skip(comparison, obstacle)
        if not comparison.before and (obstacle := revert.find_dependent(live, everything)):
            return _Skip(comparison, obstacle)
        result = self.write(comparison.before, live, is_dry_run=True)
        if result and is_same_state(live, result):
            return _Skip(comparison, "no field that a revert sets would change.")
        return _Step(comparison, result)


def revert_objects(
    kubectl: Kubectl,
    target_kubectl: Kubectl,
    options: ReadOptions,
    selection: Selection,
    filters: Filters,
    rules: revert.Rules,
    *,
    until: Target,
    show_secrets: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Preview the changes, and make them if the user agrees."""
    # kubectl rereads the kubeconfig for each request, so the current context could change during the prompt.
    context = target_kubectl.current_context()
    target_kubectl = replace(target_kubectl, context=context or None, namespace=None)
    subject = f"context {context}" if context else "the API server"
    live_uid = _read_cluster_uid(target_kubectl, subject)

    has_end = until != Target()
    comparer = Comparer(kubectl, options, selection, filters, until=until)
    comparisons = list(comparer.compare())
    assert comparer.start is not None
    assert comparer.end is not None
    prefix = revert.find_prefix(comparer.system_namespaces, live_uid, subject)
    if lag := comparer.describe_lag():
        raise CommandError(f"Nothing was changed, because some changes would be missed. {lag}")
    if not comparisons and (others := comparer.left_out.describe()):
        raise CommandError(f"No remaining change is by {filters.field_manager}. {others}")
    own = [item for item in comparisons if revert.location_of(item.value).prefix == prefix]
    target = _Target(target_kubectl, replace(rules, named=comparer.selection.objects))
    revert.check_selection(own, target.rules)
    everything: list[Comparison] = []
    if any(not item.before and not revert.find_obstacle(item, target.rules) for item in own):
        all_objects = Selection(prefix=selection.prefix, resources=(ANY_TYPE,))
        everything += Comparer(kubectl, options, all_objects).compare()
    steps, skipped = _plan(own, lambda item: target.plan(item, everything, has_end=has_end))

    terminal.note(comparer.describe())
    _show_preview(steps, skipped, show_secrets=show_secrets)
    if len(own) < len(comparisons):
        terminal.note(f"Left out {count_of(len(comparisons) - len(own), 'object')} of other API servers.")
    point = f"--at {comparer.start.revision}"
    _advise_on_deleted(kubectl, options, [item for item in own if not item.after], prefix, point)
    terminal.note(_describe_steps(steps, subject))
    if steps and not dry_run:
        if not yes:
            terminal.confirm(options.cluster or context or "yes", subject="cluster" if options.cluster else "context")
            _for_each([step.comparison for step in steps], lambda item: target.read_unchanged(item.value))
        _write_all(target, steps, f"{command_without_point(sys.argv[1:])} {point}")


def _describe_steps(steps: Sequence[_Step], subject: str) -> str:
    if not steps:
        return "Nothing will be changed."
    deletions = sum(step.result is None for step in steps)
    counts = f"{count_of(len(steps) - deletions, 'object')} will be reverted, and {deletions} deleted"
    managers = Counter(name for step in steps for name in step.comparison.managers)
    names = list_names([f"{name} ({count})" for name, count in managers.most_common()], limit=10)
    return sentences(
        f"In {subject}, {counts}.",
        f"This undoes changes by {names}." if managers else "",
        "The API server has accepted a dry run of each change.",
    )


def _read_cluster_uid(kubectl: Kubectl, subject: str) -> str:
    try:
        return str(json.loads(kubectl.run("get", "--raw=/api/v1/namespaces/kube-system"))["metadata"]["uid"])
    except KubectlError as error:
        raise CommandError(f"Cannot check that {subject} belongs to this etcd: {error}") from None


def _plan(
    comparisons: Sequence[Comparison], plan: Callable[[Comparison], _Step | _Skip]
) -> tuple[list[_Step], list[_Skip]]:
    existing = sorted((item for item in comparisons if item.after), key=revert.write_order)
    results = _for_each(existing, plan, "Remove the cause, or leave an object as it is with --exclude TYPE/NAME.")
    return [item for item in results if isinstance(item, _Step)], [item for item in results if isinstance(item, _Skip)]


def _for_each(
    comparisons: Sequence[Comparison], action: Callable[[Comparison], T], advice: str = "Run the command again."
) -> list[T]:
    """Run an action that changes nothing. If any fails, print all errors and raise `CommandError`."""
    results, errors = [], []
    executor = ThreadPoolExecutor(_CONCURRENT_REQUESTS)
    try:
        for comparison, future in [(item, executor.submit(action, item)) for item in comparisons]:
            try:
                results.append(future.result())
            except CommandError as error:
                errors.append(comparison)
                terminal.note(revert.describe_error(comparison.value, error))
    finally:
        executor.shutdown(cancel_futures=True)
    if errors:
        raise CommandError(
            f"Nothing was changed, because {count_of(len(errors), 'object')} cannot be reverted. {advice}"
        )
    return results


def _show_preview(steps: Sequence[_Step], skipped: Sequence[_Skip], *, show_secrets: bool) -> None:
    for step in steps:
        change = Comparison(step.live, step.result)
        lines = change.diff(show_secrets=show_secrets) if step.result else ()
        title = "Revert" if step.result else "Delete"
        managers = f"Field managers since then: {list_names(step.comparison.managers)}"
        view = comparison_view(change, title, (managers, *lines) if step.comparison.managers else lines)
        print(terminal.render(view), end="\n\n", flush=True)
    owned = [comparison for comparison, _ in skipped if comparison.controller]
    for comparison, obstacle in sorted(skipped, key=lambda item: item[0].value.name):
        if not comparison.controller:
            print(f"Skipped {comparison.value.name}: {obstacle}", flush=True)
    if owned:
        names = list_names([comparison.value.short_name for comparison in owned], limit=3)
        print(f"Skipped {count_of(len(owned), 'object')} with a controller as the owner: {names}", flush=True)
    if not show_secrets and any(step.live.is_secret and step.result for step in steps):
        terminal.note(SECRETS_NOTE)


def _advise_on_deleted(
    kubectl: Kubectl, options: ReadOptions, deleted: Sequence[Comparison], prefix: bytes, point: str
) -> None:
    """Print one undelete command for each namespace."""
    names: dict[str, list[str]] = {}
    for value in (item.value for item in deleted if not item.controller):
        names.setdefault(value.namespace, []).append(value.short_name)
    for namespace, objects in names.items():
        flags = [f"--kube-namespace={namespace}"] if namespace else []
        command = suggest_command(kubectl, options, "undelete") or "kubectl etcd undelete CLUSTER"
        words = shlex.join([*objects, *flags, f"--prefix={prefix.decode(errors='replace')[:-1] or '/'}"])
        print(f"{count_of(len(objects), 'object')} will stay deleted. To undelete, run:\n  {command} {words} {point}")


def _write_all(target: _Target, steps: Sequence[_Step], command: str) -> None:
    done = 0
    try:
        for step in steps:
            try:
                target.write(step.comparison.before, step.live, is_dry_run=False)
            except CommandError as error:
                raise CommandError(f"Cannot revert {revert.describe_error(step.live, error)}") from None
            print(f"{step.live.name} {'reverted' if step.result else 'deleted'}", flush=True)
            done += 1
    finally:
        if done < len(steps):
            remaining = list_names([step.live.short_name for step in steps[done:]])
            terminal.note(
                f"{done} of {len(steps)} changes are done. Remaining: {remaining}. To finish, run:\n  {command}"
            )
