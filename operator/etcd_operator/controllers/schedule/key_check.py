"""Reads the Secrets with the private keys for a schedule's backups. Only their public keys are kept."""

from dataclasses import dataclass
from datetime import datetime

import structlog

from etcd_operator.api.store import Store
from etcd_operator.clients.kube.cache import Reader
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import KubeError
from etcd_operator.clients.kube.resources import ETCDBACKUPSCHEDULES
from etcd_operator.clients.kube.restore_source import read_identity
from etcd_operator.controllers.schedule.plan.private_keys import (
    RECHECK_INTERVAL,
    RECHECK_INTERVAL_AFTER_PROBLEM,
    RequiredKey,
    find_key_problem,
    required_keys,
)
from etcd_operator.controllers.schedule.state.observation import Observation
from etcd_operator.core.problem import Problem

log = structlog.get_logger(__name__)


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
