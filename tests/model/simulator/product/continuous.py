"""The recorders of continuous backup. They run the agent's real code for segments.

A revision is one entry of the simulated log, and the events of a change are that entry's text.
"""

import asyncio
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from typing import Any

from pydantic import TypeAdapter

from etcd_operator.agent.continuous.codec import Record
from etcd_operator.agent.continuous.recorder import LIST_SECONDS, Recorder
from etcd_operator.agent.store.errors import StoreError
from etcd_operator.clients.etcd.history import Change
from etcd_operator.core.continuous.owners import OwnerRoles
from etcd_operator.core.continuous.protocol import RecorderReport, RecorderTask
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.etcd.fingerprint import fingerprint_of
from etcd_operator.core.helper.pod import Purpose
from etcd_operator.core.helper.protocol import TASK_VARIABLE
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import CLIENT_OF, PURPOSE_LABEL, Manifest
from model.simulator.applied import live_puts
from model.simulator.etcd import Data
from model.simulator.kubernetes import RUN_BY, Controllers, owner_reference
from model.simulator.product.backup_store import ObjectStore
from support.manifests import is_terminating


def run_async(work: Coroutine[Any, Any, Any]) -> Any:
    """A pod can run between two writes of a reconcile, while this thread's event loop is running."""
    with ThreadPoolExecutor(1) as thread, redirect_stdout(None):
        return thread.submit(asyncio.run, work).result()


class SteppedRecorder(Recorder):
    """A recorder that the simulation advances in steps, instead of its own tasks."""

    was_connected = False
    listed_at = 0.0

    async def step(self, data: Data | None, oldest_revision: int) -> None:
        """Receive the committed entries of the member that the Service leads to, if any, and store the segments."""
        if self._recording is None or self._clock() - self.listed_at >= LIST_SECONDS:
            self.listed_at = self._clock()
            await self._list_store()
        if self._recording is None:
            return
        self._etcd_problem = "" if data else "Cannot watch etcd. Run `kubectl etcd status`."
        if data is not None:
            try:
                self._receive(data, oldest_revision)
            except EtcdError as error:
                self._etcd_problem = f"Cannot watch etcd: {error}."
        elif self._cutter:
            self._cutter.flush(self._now_ms())
        self.was_connected = data is not None
        try:
            await self._upload_pending()
        except StoreError as error:
            await self._pause_after(error)

    def _receive(self, data: Data, oldest_revision: int) -> None:
        cutter = self._cutter_for(data.cluster_id, oldest_revision, data.revision)
        if self.was_connected and cutter.last_revision < data.revision:
            cutter.confirm(self._now_ms())  # The real recorder has confirmed every second since the last step.
        elif cutter.last_revision < oldest_revision:
            cutter = self._skip_to(data.revision, "they are compacted")
        owners = OwnerRoles(data.revision, data.applied.users.owner_roles)
        for revision in range(cutter.last_revision + 1, data.revision + 1):
            _, entry = data.log[revision - data.revision_offset - 1]
            change = Change(
                revision=revision,
                events=entry.encode(),
                lease_ids=(),
                fingerprint=_fingerprint_at(data, revision),
                previous_fingerprint=_fingerprint_at(data, revision - 1),
            )
            self._check_continuity(cutter, change)
            cutter.add(Record(change=change, arrived_ms=self._now_ms(), lease_ttls={}, owners=owners))
        cutter.confirm(self._now_ms())

    async def _pause_after(self, error: Exception) -> None:
        self._store_problem = str(error)


def _fingerprint_at(data: Data, revision: int) -> int:
    position = revision - data.revision_offset
    entries = [entry.encode() for _, entry in data.log[max(position - 1, 0) : position]]
    return fingerprint_of(entries, [], len(live_puts(data.log[: max(position, 0)])))


class Recorders:
    """The Deployment controller and the kubelet for recorders."""

    def __init__(self, kubernetes: Controllers, bucket: ObjectStore) -> None:
        self._kubernetes = kubernetes
        self._store = kubernetes.store
        self._bucket = bucket
        self._running: dict[str, SteppedRecorder] = {}
        self._pods_created = 0
        #: Whether the recorders are frozen.
        self.hang = False
        #: Whether a quota or a policy blocks rollouts, so that the old pods stay.
        self.are_new_pods_rejected = False
        #: By etcd cluster ID, the revision before which a watch cannot start.
        self.compacted: dict[int, int] = {}

    def report(self, address: str) -> RecorderReport | None:
        recorder = self._running.get(address)
        return recorder.report() if recorder and not self.hang else None

    def pods(self) -> list[Manifest]:
        return self._store.all("Pod", {PURPOSE_LABEL: Purpose.RECORDER})

    def run(self) -> None:
        for pod in filter(is_terminating, self.pods()):
            self._running.pop(pod["status"]["podIP"], None)
            self._store.remove(pod)
        for deployment in self._store.all("Deployment", {PURPOSE_LABEL: Purpose.RECORDER}):
            if not is_terminating(deployment):
                self._sync(deployment)
        for pod in self.pods():
            recorder = self._running[pod["status"]["podIP"]]
            if self.hang:
                recorder.was_connected = False
            else:
                data = self._served_data(pod["metadata"]["labels"][CLIENT_OF])
                run_async(recorder.step(data, self._oldest_revision(data) if data else 0))

    def _oldest_revision(self, data: Data) -> int:
        restored_entries = len(self._kubernetes.etcd.restored.get(data.cluster_id, ())) if data.compacted else 0
        return max(data.revision_offset + restored_entries, self.compacted.get(data.cluster_id, 1))

    def _served_data(self, cluster: str) -> Data | None:
        etcd = self._kubernetes.etcd
        leaders = (etcd.leader_of(item) for item in self._kubernetes.service_backends(cluster) if etcd.is_ready(item))
        return next((leader.data for leader in leaders if leader), None)

    def _sync(self, deployment: Manifest) -> None:
        template, name = deployment["spec"]["template"], deployment["metadata"]["name"]
        labels = {**template["metadata"]["labels"], RUN_BY: "recorders", "pod-template-hash": digest(template)}
        if self._store.all("Pod", labels):
            for pod in self._store.all("Pod", deployment["spec"]["selector"]["matchLabels"]):
                if pod["metadata"]["labels"] != labels:
                    self._store.delete("Pod", pod["metadata"]["name"])
            return
        if self.are_new_pods_rejected:
            return
        self._pods_created += 1
        address, (container,) = f"10.8.0.{self._pods_created}", template["spec"]["containers"]
        metadata = {**template["metadata"], "name": f"{name}-pod{self._pods_created}", "labels": labels}
        metadata |= {"namespace": deployment["metadata"]["namespace"], "ownerReferences": [owner_reference(deployment)]}
        states = [{"name": container["name"], "state": {"running": {}}}]
        status = {"phase": "Running", "podIP": address, "containerStatuses": states}
        self._store.create({"kind": "Pod", "metadata": metadata, "spec": template["spec"], "status": status})
        task = TypeAdapter(RecorderTask).validate_json(variable(container, TASK_VARIABLE))
        self._running[address] = SteppedRecorder(task, lambda: self._bucket, lambda: self._store.now.timestamp())


def variable(container: Manifest, name: str) -> str:
    return next((item["value"] for item in container["env"] if item["name"] == name), "")
