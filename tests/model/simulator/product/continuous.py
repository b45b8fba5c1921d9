"""The recorders of continuous backup. They run the agent's real code for segments.

A revision is one entry of the simulated log, and the events of a change are that entry's text.
"""

import asyncio
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from typing import Any

from pydantic import TypeAdapter

from etcd_operator.agent.continuous.cutter import Cutter
from etcd_operator.agent.continuous.recorder import LIST_SECONDS, Recorder
from etcd_operator.agent.replay.codec import Record
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.clients.etcd.history import WatchedRevision
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.fingerprint import fingerprint_of
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import TASK_VARIABLE
from etcd_operator.core.kube.names import CLIENT_OF, Manifest
from etcd_operator.core.store.continuous import RecorderReport, RecorderTask
from etcd_operator.core.store.owners import OwnerRoles
from model.simulator.applied import live_puts
from model.simulator.etcd import Data
from model.simulator.kubernetes import Controllers
from model.simulator.product.auth_versions import read_auth_version
from model.simulator.product.backup_store import ObjectStore
from model.simulator.product.deployments import HelperDeployments


def run_async(work: Coroutine[Any, Any, Any]) -> Any:
    """A pod can run between two writes of a reconcile, while this thread's event loop is running."""
    with ThreadPoolExecutor(1) as thread, redirect_stdout(None):
        return thread.submit(asyncio.run, work).result()


class SteppedRecorder(Recorder):
    """A recorder that the simulation advances in steps, instead of its own tasks."""

    was_connected = False
    listed_at = 0.0

    @property
    def task(self) -> RecorderTask:
        return self._task

    async def step(self, data: Data | None, oldest_revision: int) -> None:
        """Receive the committed entries of the member that the Service leads to, if any, and store the segments."""
        if self._recording is None or self._monotonic() - self.listed_at >= LIST_SECONDS:
            self.listed_at = self._monotonic()
            await self._list_store()
        if self._recording is None:
            return
        self._etcd_problem = "" if data else "Cannot watch etcd. Run `kubectl etcd status`."
        self._auth_version = await read_auth_version(data, is_managed=self._task.is_managed) if data else None
        if data is not None:
            try:
                self._receive(data, oldest_revision)
            except EtcdError as error:
                self._etcd_problem = f"Cannot watch etcd: {error}."
        elif self._cutter:
            self._cutter.flush(self._now_ms())
        self.was_connected = data is not None
        try:
            while self._has_unstored_files:
                await self._upload_next()
        except StoreError as error:
            await self._pause_after(error)

    def _receive(self, data: Data, oldest_revision: int) -> None:
        cutter = self._cutter_for(data.cluster_id, oldest_revision, data.revision)
        if self.was_connected and data.revision_offset <= cutter.last_revision < data.revision:
            self._confirm(cutter)  # The real recorder has confirmed every second since the last step.
        elif cutter.last_revision < oldest_revision:
            cutter = self._skip_to(data.revision, "they are compacted")
        owners = OwnerRoles(data.revision, data.applied.users.owner_roles)
        for revision in range(cutter.last_revision + 1, data.revision + 1):
            _, entry = data.log[revision - data.revision_offset - 1]
            change = WatchedRevision(
                revision=revision,
                events=entry.encode(),
                lease_ids=(),
                fingerprint=_fingerprint_at(data, revision),
                previous_fingerprint=_fingerprint_at(data, revision - 1),
            )
            self._check_continuity(cutter, change)
            cutter.add(Record(change=change, arrived_ms=self._now_ms(), lease_ttls={}, owners=owners))
        self._confirm(cutter)

    def _confirm(self, cutter: Cutter) -> None:
        cutter.cover_idle_pause(self._now_ms())
        cutter.confirm(self._now_ms())

    async def _pause_after(self, error: Exception) -> None:
        self._store_problem = str(error)


def _fingerprint_at(data: Data, revision: int) -> int:
    position = revision - data.revision_offset
    entries = [entry.encode() for _, entry in data.log[max(position - 1, 0) : position]]
    return fingerprint_of(entries, [], len(live_puts(data.log[: max(position, 0)])))


class Recorders(HelperDeployments[SteppedRecorder]):
    """The pods of all schedules with continuous backup."""

    def __init__(self, kubernetes: Controllers, bucket: ObjectStore) -> None:
        super().__init__(kubernetes.store, Purpose.RECORDER, "10.8.0", self._start_recorder)
        self._kubernetes = kubernetes
        self._bucket = bucket
        #: By etcd cluster ID, the revision before which a watch cannot start.
        self.compacted: dict[int, int] = {}

    def report(self, address: str) -> RecorderReport | None:
        recorder = self.running.get(address)
        return recorder.report() if recorder and not self.hang else None

    def run(self) -> None:
        for pod, recorder in self._sync_all():
            if self.hang:
                recorder.was_connected = False
            else:
                data = self._served_data(pod, recorder.task)
                run_async(recorder.step(data, self._oldest_revision(data) if data else 0))

    def _start_recorder(self, container: Manifest) -> SteppedRecorder:
        task = TypeAdapter(RecorderTask).validate_json(variable(container, TASK_VARIABLE))
        return SteppedRecorder(task, lambda: self._bucket, self._read_clock, monotonic=self._read_clock)

    def _read_clock(self) -> float:
        return self._store.now.timestamp()

    def _oldest_revision(self, data: Data) -> int:
        restored_entries = len(self._kubernetes.etcd.restored.get(data.cluster_id, ())) if data.compacted else 0
        return max(data.revision_offset + restored_entries, self.compacted.get(data.cluster_id, 1))

    def _served_data(self, pod: Manifest, task: RecorderTask) -> Data | None:
        etcd = self._kubernetes.etcd
        if cluster := pod["metadata"]["labels"].get(CLIENT_OF):
            members = self._kubernetes.service_backends(cluster)
        else:
            reached = filter(None, map(etcd.at_host, (task.address, *task.other_addresses)))
            members = [member for member in reached if hex_id(member.data.cluster_id) == task.cluster_id]
        leaders = (etcd.leader_of(member) for member in members if etcd.is_ready(member))
        return next((leader.data for leader in leaders if leader), None)


def variable(container: Manifest, name: str) -> str:
    return next((item["value"] for item in container["env"] if item["name"] == name), "")
