"""Reads an EtcdBackupSchedule's EtcdCluster, its EtcdBackups, its recorder, and the Secrets with private keys."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

import structlog
from pydantic import TypeAdapter

from etcd_operator.api.catalog import CatalogSummary
from etcd_operator.api.schedule import SCHEDULE_LABEL, EtcdBackupSchedule
from etcd_operator.api.store import Store
from etcd_operator.clients.kube.backup_users import any_base_of, find_backup_users
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.clusters import read_cluster
from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.clients.kube.resources import DEPLOYMENTS, ETCDBACKUPS, ETCDBACKUPSCHEDULES, PODS, PVCS
from etcd_operator.clients.kube.restore_source import read_identity
from etcd_operator.clients.kube.warning_events import list_warnings
from etcd_operator.clients.progress import fetch_json
from etcd_operator.controllers.schedule.plan.backups import parse_backup_record, sort_backups
from etcd_operator.controllers.schedule.plan.expiry import expiry_pod_name, expiry_run, is_expiry_due
from etcd_operator.controllers.schedule.plan.private_keys import (
    RECHECK_INTERVAL,
    RECHECK_INTERVAL_AFTER_PROBLEM,
    RequiredKey,
    find_key_problem,
    required_keys,
)
from etcd_operator.controllers.schedule.plan.replay_check import find_due_test
from etcd_operator.controllers.schedule.plan.store_check import is_store_check_needed, store_check_task
from etcd_operator.controllers.schedule.resources import destination_digest, recorder_name, recorder_selector
from etcd_operator.controllers.schedule.state.observation import BackupRecord, Observation, RecorderState
from etcd_operator.core.backup.protected import ProtectedEtcd
from etcd_operator.core.backup.replay_pod import replay_pod_name
from etcd_operator.core.backup.store_access import store_url
from etcd_operator.core.backup.store_pod import StoreRun
from etcd_operator.core.backup.summary_status import parse_summary
from etcd_operator.core.helper.protocol import PROGRESS_PORT
from etcd_operator.core.helper.status import has_started
from etcd_operator.core.kube.names import SETTINGS_DIGEST, Manifest
from etcd_operator.core.kube.views import KubeObject, Pod, Workload
from etcd_operator.core.problem import Problem
from etcd_operator.core.store.continuous import MAX_REPORTED_SPANS, RecorderReport
from etcd_operator.core.store.scheduled_names import parse_schedule_name
from etcd_operator.core.store.segments import Recording
from etcd_operator.runtime.controller import Context

#: A rollout has two pods. Anyone who can create pods can add more.
MAX_RECORDER_PODS = 2
MAX_LISTING_AGE_SECONDS = 10**9
_REPORT = TypeAdapter(RecorderReport)

#: Queries the pod with the given IP address. See `fetch_report`.
ReportFetcher = Callable[[str], Awaitable[RecorderReport | None]]

log = structlog.get_logger(__name__)


async def observe(reader: Reader, raw: Manifest, now: datetime) -> Observation:
    """Parse the schedule, and read its etcd and its backups."""
    schedule = EtcdBackupSchedule.model_validate(raw)
    namespace, cluster_name = schedule.metadata.namespace, schedule.spec.cluster_ref.name
    cluster = await read_cluster(reader, namespace, schedule.spec.cluster_ref)

    def parse_own_backup(manifest: Manifest) -> BackupRecord | None:
        """An earlier schedule with this name may have backed up a different EtcdCluster. Ignore those backups."""
        return parse_backup_record(manifest) if manifest["spec"]["clusterRef"]["name"] == cluster_name else None

    labels = {SCHEDULE_LABEL: schedule.metadata.name}
    backups = await reader.scan(ETCDBACKUPS, namespace, parse_own_backup, labels=labels)
    observed = Observation(
        schedule=schedule,
        raw=raw,
        at=now,
        backups=sort_backups(backups, now),
        cluster=cluster or ProtectedEtcd(),
        expiry_pod=Pod.optional(await reader.get(PODS, namespace, expiry_pod_name(schedule))),
    )
    return replace(observed, store_check=await _find_store_check(reader, observed))


async def _find_store_check(reader: Reader, observed: Observation) -> StoreRun | None:
    """Return the test of the store if it is needed or still has a pod. See `StoreRunReader` for its state."""
    schedule = observed.schedule
    task = store_check_task(schedule, observed.cluster)
    if is_store_check_needed(observed) or await reader.get(PODS, schedule.metadata.namespace, task.name):
        return StoreRun(owner=schedule, task=task)
    return None


async def with_expiry(context: Context, observed: Observation) -> Observation:
    """Add the deletion of expired orphaned backups if it is due, unless a restore may use one of them."""
    schedule, namespace = observed.schedule, observed.schedule.metadata.namespace
    if not is_expiry_due(observed):
        return observed
    users = await find_backup_users(context.kube, namespace)
    sources = (schedule.metadata.name, store_url(schedule.spec.store))
    if any(any_base_of(source) in users for source in sources):
        return observed
    if schedule.metadata.name in map(parse_schedule_name, users):
        return observed

    def name_if_unlabeled(manifest: Manifest) -> str | None:
        """Without its label, an EtcdBackup no longer expires. Nor must its data."""
        backup = KubeObject(manifest)
        is_unlabeled = backup.labels.get(SCHEDULE_LABEL) != schedule.metadata.name
        return backup.name if is_unlabeled and parse_schedule_name(backup.name) == schedule.metadata.name else None

    run = expiry_run(observed, await context.kube.scan(ETCDBACKUPS, namespace, name_if_unlabeled))
    return replace(observed, expiry=await context.store_runs.observe(run))


async def with_recorder(
    context: Context, reader: Reader, observed: Observation, fetch: ReportFetcher, known: RecorderState
) -> Observation:
    """Add the recorder, and the test of its segments. `known` has the recording and catalog of earlier reports."""
    schedule, namespace = observed.schedule, observed.schedule.metadata.namespace
    is_enabled, volume = schedule.spec.continuous.enabled, schedule.spec.store.volume
    # Most schedules have no recorder, and the cache is sufficient to find one that is left over.
    deployment = await (reader if is_enabled else context.cache).get(DEPLOYMENTS, namespace, recorder_name(schedule))
    replay_pod = Pod.optional(await context.cache.get(PODS, namespace, replay_pod_name(schedule)))
    recorder = RecorderState(deployment=Workload.optional(deployment), recording=known.recording)
    if not is_enabled:
        return replace(observed, recorder=recorder, replay_pod=replay_pod)
    listed = map(Pod, await reader.list(PODS, namespace, labels=recorder_selector(schedule)))
    pods = sorted((pod for pod in listed if not pod.is_terminating), key=lambda pod: pod.created_at)
    current = [pod for pod in pods if pod.annotations.get(SETTINGS_DIGEST) == destination_digest(schedule)]
    reports = await asyncio.gather(*(fetch(pod.ip) for pod in current[-MAX_RECORDER_PODS:] if pod.ip))
    # During a rollout, the old pod records until the new one has caught up.
    report = min(filter(None, reports), key=lambda item: (item.idle is None, item.lag_seconds), default=None)
    is_stuck = report is None and pods and not has_started(pods[-1])
    claim = await context.kube.get(PVCS, namespace, volume.claim_name) if volume else None
    recorder = replace(
        recorder,
        image=await context.agent_image.name(),
        site=await context.site.ids_for(namespace),
        operator_namespace=context.settings.pod_namespace,
        claim=KubeObject.optional(claim),
        pod=pods[-1] if pods else None,
        warnings=tuple(await list_warnings(context.kube, namespace, pods[-1], None)) if is_stuck else (),
        report=report,
        recording=report.recording if report and report.recording is not None else known.recording,
        catalog=_reported_catalog(report, observed.at) or known.catalog,
    )
    observed = replace(observed, recorder=recorder, replay_pod=replay_pod)
    test = find_due_test(observed)
    return replace(observed, replay_test=await context.store_runs.observe(test) if test else None)


def _reported_catalog(report: RecorderReport | None, now: datetime) -> CatalogSummary | None:
    listing = report.listing if report else None
    return parse_summary(listing.catalog, now - timedelta(seconds=listing.age_seconds)) if listing else None


async def fetch_report(address: str, port: int = PROGRESS_PORT) -> RecorderReport | None:
    """Ask a recorder's pod for its report. Return None if it is unreachable or its response is invalid."""
    report = await fetch_json(address, _REPORT, port)
    if report is None:
        return None
    recording = report.recording or Recording()
    spans = (*recording.spans, *recording.invalid, *filter(None, [report.idle]))
    is_valid = math.isfinite(report.lag_seconds) and all(span.is_plausible for span in spans)
    if report.listing and not 0 <= report.listing.age_seconds < MAX_LISTING_AGE_SECONDS:
        return None
    return report if is_valid and len(spans) <= 2 * MAX_REPORTED_SPANS + 1 else None


@dataclass(kw_only=True, slots=True)
class KeyCheck:
    """Compares the keys after each change of the schedule or of the required keys, and periodically."""

    _inputs: object = None
    _problem: Problem | None = None
    _due_at: datetime | None = None

    async def check(self, kube: Kube, reader: Reader, observed: Observation) -> Problem | None:
        """Return the last known problem. A failed read keeps it, so that the check cannot stop backups."""
        metadata = observed.schedule.metadata
        try:
            keys = required_keys(observed, await _read_rebuild_store(reader, observed))
            inputs = (keys, metadata.resource_version)
            if inputs != self._inputs or self._due_at is None or self._due_at <= observed.at:
                self._problem = await _find_first_problem(kube, metadata.namespace, keys)
                self._inputs = inputs
                self._due_at = observed.at + (RECHECK_INTERVAL_AFTER_PROBLEM if self._problem else RECHECK_INTERVAL)
        except KubeError as error:
            log.warning("key_check.failed", error=str(error))
        return self._problem


async def _read_rebuild_store(reader: Reader, observed: Observation) -> Store | None:
    """Return the store whose latest data the cluster restores when it is created again, if any."""
    cluster = observed.cluster.managed
    source = cluster.spec.bootstrap.from_ if cluster else None
    if source is None or not source.is_latest:
        return None
    if source.schedule_ref is None:
        return source.store
    raw = await reader.get(ETCDBACKUPSCHEDULES, observed.schedule.metadata.namespace, source.schedule_ref.name)
    return Store.model_validate(raw["spec"]["store"]) if raw else None


async def _find_first_problem(kube: Kube, namespace: str, keys: list[RequiredKey]) -> Problem | None:
    secrets = {item: await read_identity(kube, namespace, item) for item in {key.decryption for key in keys}}
    return next(filter(None, (find_key_problem(key, secrets[key.decryption]) for key in keys)), None)
