"""Runs the real migration, restore and cluster controllers together, and checks the invariants of a migration."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any

from etcd_operator.api.base import API_VERSION
from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS
from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.migration import MIGRATION_LABEL, EtcdMigration, EtcdMigrationStatus
from etcd_operator.clients.kube.resources import ETCDMIGRATIONS
from etcd_operator.core.kube.conditions import find_condition
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.runtime.controller import Key
from model.simulator.etcd import Process
from model.simulator.migration_pods import SOURCE_URL, ClientWithSource, MigrationPods, Source, values_of
from model.simulator.operator import Fault
from model.simulator.world import World
from support.manifests import secret_data

MIGRATION = Key("EtcdMigration", "ns", "m")
KUBEADM = {"kubeconfigRef": {"name": "guest"}}
#: The reconciles that can follow each other before Kubernetes and etcd run again.
_MAX_IMMEDIATE_RECONCILES = 6


class MigrationWorld(World):
    """An empty EtcdCluster `a`, a source, and a client that writes to whichever of them has the data and is open."""

    def __init__(self, target: EtcdClusterSpec) -> None:
        self.source = Source()
        #: The writes that the source or the copy has acknowledged.
        self.client_writes: set[str] = set()
        #: Whether the user has opened the target against the instructions in the status.
        self.is_opened_by_hand = False
        super().__init__()
        self.operator.new_etcd_client = partial(ClientWithSource, self.source)
        self.operator.restart()
        self.pods = MigrationPods(self.kubernetes, self.source, self._clock)
        self.kubernetes.sync_migration_pod = self.pods.sync
        #: The writes of the migration controller, and the fault that each of them gets.
        self.migration_writes: list[str] = []
        self.fault: Fault | None = None
        #: Whether a control plane node is down.
        self.is_guest_node_down = False
        self.apply(target)
        self.settle()
        data = {"ca.crt": "YQ==", "tls.crt": "YQ==", "tls.key": "YQ=="}
        self.store.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "old"}, "data": data})

    # --- The user

    def create_migration(self, name: str = "m", **fields: Any) -> None:
        source = {"endpoints": [SOURCE_URL], "tlsRef": {"name": "old"}}
        spec = {"source": source, "clusterRef": {"name": "a"}, **fields}
        metadata = {"name": name, "namespace": "ns"}
        self.store.create({"apiVersion": API_VERSION, "kind": "EtcdMigration", "metadata": metadata, "spec": spec})

    def set_spec(self, **fields: Any) -> None:
        self.edit("EtcdMigration", "m", {"spec": fields})

    def confirm(self) -> None:
        """Request the cutover with the ID in the status."""
        assert self.status.cutover_id is not None
        self.set_spec(confirm=self.status.cutover_id)

    @property
    def migration(self) -> Manifest | None:
        return self.store.get("EtcdMigration", "m")

    @property
    def status(self) -> EtcdMigrationStatus:
        return EtcdMigration.model_validate(self.migration).status if self.migration else EtcdMigrationStatus()

    @property
    def fence_record(self) -> dict[str, bytes]:
        """The data of the Secret in the operator's namespace that tells how to lift the fence. Empty without one."""
        records = [raw for raw in self.store.all("Secret") if raw["metadata"]["name"].startswith("etcd-fence-")]
        return secret_data(records[0]) if records else {}

    def condition(self, type_: str) -> tuple[str, str]:
        """Return the status and the reason of one of the migration's conditions."""
        condition = find_condition(self.status.conditions, type_)
        return (condition.status, condition.reason) if condition else ("", "")

    def pods_named(self, prefix: str) -> list[Manifest]:
        return [pod for pod in self.store.all("Pod") if pod["metadata"]["name"].startswith(prefix)]

    def stop_operator(self, seconds: int) -> None:
        """Let time pass without an operator."""
        self.operator.restart()
        for _ in range(4):
            self.tick(seconds / 4)

    # --- The operator

    def step(self, seconds: float = 1.0) -> None:
        """Run each controller, then Kubernetes and etcd."""
        for _ in range(_MAX_IMMEDIATE_RECONCILES):
            if not self.reconcile_migration() or self.operator.result.requeue_after != 0:
                break
        self.step_target(seconds)

    def step_target(self, seconds: float = 1.0) -> None:
        """Run everything except the migration controller."""
        for restore in self.store.all("EtcdRestore"):
            self.operator.run(key=Key("EtcdRestore", "ns", restore["metadata"]["name"]))
        self.reconcile()
        self._run_binding()
        self.tick(seconds)

    def reconcile_migration(self) -> list[str]:
        faults = dict.fromkeys(range(1, 12), self.fault) if self.fault else {}
        writes = self.operator.run(faults, key=MIGRATION)
        self.migration_writes += writes
        self.check()
        return writes

    def run_until(self, predicate: Callable[[], object], *, seconds: float = 1.0, steps: int = 150) -> None:
        for _ in range(steps):
            if predicate():
                return
            self.step(seconds)
        raise AssertionError(f"the expected state was not reached: {self.status.phase}: {self.status.message}")

    def run_to(self, phase: str, *, seconds: float = 1.0) -> None:
        """Run until the phase is recorded, and stop before its work starts."""
        for _ in range(200):
            if self.status.phase == phase:
                return
            if not self.reconcile_migration() and self.status.phase != phase:
                self.step_target(seconds)
        raise AssertionError(f"{phase} was not reached: {self.status.phase}: {self.status.message}")

    def _run_binding(self) -> None:
        """Answer as the binding controller does. The agents switch when the copy is open and the source is fenced."""
        binding = self.store.get("ApiServerBinding", "m")
        if binding is None:
            return
        generation = binding["metadata"]["generation"]
        instructions = binding["metadata"].get("annotations", {}).get(MIGRATION_INSTRUCTIONS)
        status: Manifest = {"observedGeneration": generation, "phase": "Bound", "targetUID": "guest"}
        if instructions:
            verdict = {
                "type": "ReadyForCutover",
                "status": str(not self.is_guest_node_down),
                "reason": "NodeDown" if self.is_guest_node_down else "AsExpected",
                "message": "Node cp-1 is down." if self.is_guest_node_down else "Ready.",
                "lastTransitionTime": timestamp(self.now.replace(minute=0, second=0)),
                "observedGeneration": generation,
            }
            is_instructed = int(json.loads(instructions).get("fenceID", "0"), 16) in self.source.fences
            switched = is_instructed and bool(self.open_copies()) and not self.is_guest_node_down
            migration = {"observedInstructions": instructions, "switched": switched}
            status |= {"phase": "Pending", "conditions": [verdict], "migration": migration}
        self.store.apply({**binding, "status": status}, status=True)

    # --- The client and the invariants

    def open_copies(self) -> list[Process]:
        """Return the members of the target that have the source's data and no alarm."""
        processes = self.etcd.processes.values()
        copies = (process for process in processes if self.etcd.restored.get(process.data.cluster_id))
        return [process for process in copies if not process.data.applied.alarms]

    def write(self) -> bool:
        value = f"w{len(self.client_writes)}"
        if not self.source.fences:
            self.source.values.append(value)
        elif not any(self.etcd.put(process, value) for process in self.open_copies()):
            return False
        self.client_writes.add(value)
        return True

    def check(self) -> None:
        super().check()
        copies, status = self.open_copies(), self.status
        assert self.source.fences or not copies, "both the source and the target accept writes"
        if not self.source.fences:
            assert self.client_writes <= set(self.source.values), "the source lacks acknowledged writes"
        for process in filter(self.etcd.is_ready, copies):
            assert self.client_writes <= values_of(process.data), "the target lacks acknowledged writes"
        if copies and not self.is_opened_by_hand and status.attempt:
            assert status.phase in ("Switching", "Completed"), f"the target is open in the phase {status.phase}"
            assert status.verification is not None
            assert status.lift_fence_command is None
            assert "command" not in self.fence_record, "the record offers to lift the fence of an open copy's source"
        if status.attempt and int(status.attempt.fence_id, 16) in self.source.fences:
            assert self.condition("SourceFenced")[0] != "False", "the status denies the fence"
            assert status.lift_fence_command or status.phase in ("Switching", "Completed") or status.opened_at

    def assert_completed(self) -> None:
        """Run to the end, and assert that clients write to the target and that nothing is left running."""
        self.run_until(lambda: self.status.phase == "Completed" and not self.pods_named("m-"))
        assert self.source.fences
        assert not self.fence_record
        assert self.write()
        assert self.condition("Ready")[0] == "True"
        self.assert_steady()

    def assert_steady(self) -> None:
        """Assert that a migration that has ended loses its finalizer, and then causes no API request."""
        self.run_until(lambda: not (self.migration or {"metadata": {}})["metadata"].get("finalizers"))
        self.step()
        self.operator.watches.start(ETCDMIGRATIONS)
        assert not self.reconcile_migration()
        assert self.operator.kube.reads == 0

    def assert_canceled(self, reason: str | None = None) -> None:
        """Run to the end, and assert that the source is writable, and that the target is empty and open."""
        self.run_until(lambda: self.migration is None or self.status.phase == "Canceled", seconds=2)
        if reason:
            assert self.status.attempt is not None
            assert self.status.attempt.cancellation is not None
            assert self.status.attempt.cancellation.reason == reason, self.status.message
        assert not self.source.fences
        self.tick()
        assert not self.pods_named("m-")
        assert not self.store.all("Secret", {MIGRATION_LABEL: "m"})
        assert not self.store.all("EtcdRestore")
        assert not self.store.all("ApiServerBinding")
        assert not [claim for claim in self.store.all("PersistentVolumeClaim") if claim["metadata"]["name"][0] == "m"]
        if self.cluster is not None:
            self.run_until(lambda: self.kubernetes.service_backends("a"))
            for process in self.kubernetes.service_backends("a"):
                assert not values_of(process.data)
                assert not process.data.applied.alarms
