"""Connects the simulated Kubernetes, etcd, users and clients to the real operator, and checks the invariants."""

import json
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Any

import yaml

from etcd_operator.api.cluster.proxy import ProxySpec
from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION
from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.controllers.cluster.state.records.volumes import MEMBER_ACTIVE
from etcd_operator.core.etcd.fence import fence_alarm
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import (
    CLUSTER_ID,
    CLUSTER_RECORD,
    DIRECTORY_ID_ANNOTATION,
    MEMBER_STATE,
    REPLACE_VOLUME,
    TEMPLATE_HASH,
    Manifest,
    proxy_selector,
)
from model.simulator.advice import messages_of, names_next_step, recovery_request
from model.simulator.cleaner import delete_finished
from model.simulator.etcd import Data, Etcd, Volume
from model.simulator.kubernetes import Controllers, is_in_memory, tmpfs_of
from model.simulator.membership import Change, History, RaftMembership
from model.simulator.operator import Fault, Operator
from model.simulator.restores import Backup
from model.simulator.store import Propagation, Store
from support.manifests import annotations, claim_requested_size, is_terminating, owner_uids
from support.records import edited_record, record_fields

#: The reconciles allowed for reaching steady state, and the consecutive idle reconciles that confirm it.
#: Rotating both CAs of an in-memory cluster replaces twelve members and takes 155 reconciles without faults.
MAX_SETTLE_RECONCILES, REQUIRED_IDLE_RECONCILES = 400, 3
CLAIM = "PersistentVolumeClaim"


class World:
    """A simulated environment with at most one EtcdCluster, named `a`."""

    def __init__(self, namespace: str = "ns") -> None:
        self.namespace = namespace
        self.now = datetime(2026, 1, 1, tzinfo=UTC)
        self.store = Store(self._clock)
        self.etcd = Etcd()
        self.kubernetes = Controllers(self.store, self.etcd, self._clock)
        self.operator = Operator(self.store, self.etcd, self._clock, self.kubernetes.run, namespace)
        self.store.on_delete = self._on_delete
        self.store.on_gone = self._on_gone
        self.etcd.join_steps = 2
        self.etcd.on_change = self._on_change
        self.etcd.on_force = self._on_force
        #: Whether finished helper pods are deleted at once.
        self.has_cleaner = False
        self.problems: list[str] = []
        #: Acknowledged client writes that must survive. A requested deletion of the data clears them.
        self.acknowledged: set[str] = set()
        self._written = 0
        #: The cluster ID that the Kubernetes objects record, or "" if none does.
        self.cluster_id: str = ""
        #: IDs of the members that started with force-new-cluster, in order.
        self.forced_members: list[int] = []
        #: Names of the pods that are gone, once for each time.
        self.deleted_pods: list[str] = []
        #: Whether the cluster lost too much data to heal. If so, only safety is checked, not health.
        self.damaged = False
        #: The member IDs of the fences that the cluster must have in steady state.
        self.expected_fences: set[int] = set()
        #: ID of the recorded cluster whose ConfigMap has had the bootstrap guard, and must keep it.
        self._guarded_cluster_id: str = ""
        self._bound_before_reconcile: set[str] = set()
        self._members_before_reconcile: set[int] = set()
        #: UIDs of externally deleted claims.
        self._deleted_claim_uids: set[str] = set()
        self._is_reconciling = False
        #: Acknowledged writes of the clusters that a restore replaced, by cluster ID.
        self._replaced_clusters: dict[str, set[str]] = {}
        #: UIDs of externally edited claims.
        self._edited_claim_uids: set[str] = set()
        #: UIDs of the Services and Secrets that have given clients access.
        self._client_access_uids: set[str] = set()

    def close(self) -> None:
        self.operator.close()

    def _clock(self) -> datetime:
        return self.now

    # --- Actions and faults

    def tick(self, seconds: float = 1.0) -> None:
        """Advance the clock, run Kubernetes and etcd once, and attempt a client write."""
        self.advance(seconds)
        self.write()
        self.check()

    def advance(self, seconds: float) -> None:
        """Advance the clock, and run Kubernetes and etcd once."""
        self.now += timedelta(seconds=seconds)
        self.kubernetes.run()
        if self.has_cleaner:
            delete_finished(self.store, self.operator.watches)

    def reconcile(self, faults: Mapping[int, Fault] | None = None, *, watch_lags: bool = False) -> list[str]:
        """Run one reconcile, check the invariants, and return the attempted writes. See `Operator.run`."""
        self._bound_before_reconcile = {
            claim["metadata"]["uid"] for claim in self.store.all(CLAIM) if claim["status"]["phase"] == "Bound"
        }
        self._members_before_reconcile = {
            process.data.member_id for process in self.etcd.processes.values() if self.etcd.leader_of(process)
        }
        self._is_reconciling = True
        writes = self.operator.run(faults, watch_lags=watch_lags)
        self._is_reconciling = False
        self.check()
        return writes

    def write(self) -> bool:
        """Write as a client that uses the Service and Secret, and return whether etcd acknowledged the write."""
        if self.store.get("Secret", "a-client") is None:
            return False
        for process in self.kubernetes.service_backends("a"):
            self._written += 1
            if self.etcd.put(process, str(self._written)):
                self.acknowledged.add(str(self._written))
                return True
        return False

    def apply(self, spec: EtcdClusterSpec) -> None:
        """Create or update the EtcdCluster. etcd does not depend on the proxy, so only `replicas: 1` enables it."""
        proxy = spec.proxy if spec.proxy.replicas == 1 else ProxySpec(enabled=False)
        full = spec.model_copy(update={"proxy": proxy}).model_dump(by_alias=True, exclude_none=True, mode="json")
        if (live := self.cluster) is not None:
            metadata = live["metadata"]
            if full != live["spec"]:
                live["spec"] = full
                metadata["generation"] += 1
                self.store.touch(live)
            return
        manifest = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdCluster", "spec": full}
        self.store.create({**manifest, "metadata": {"name": "a", "namespace": self.namespace}})

    def _pods_without_proxies(self) -> list[Manifest]:
        proxies = self.store.all("Pod", proxy_selector("a"))
        return [pod for pod in self.store.all("Pod") if pod not in proxies]

    @property
    def cluster(self) -> Manifest | None:
        return self.store.get("EtcdCluster", "a")

    @property
    def spec(self) -> EtcdClusterSpec:
        assert self.cluster is not None
        return EtcdCluster.model_validate(self.cluster).spec

    def back_up(self, name: str) -> None:
        """Save the leader's committed writes as a backup."""
        leader = next(iter(self.etcd.leaders.values()))
        entries = [entry for _, entry in leader.data.log[: leader.data.commit] if entry.startswith("put ")]
        applied = leader.data.applied
        self.kubernetes.backups.by_name[name] = Backup(
            tuple(entries),
            leader.data.revision,
            applied.auth_enabled,
            applied.users,
            alarms=applied.alarms,
            cluster_id=hex_id(leader.data.cluster_id),
        )

    def fence(self, member_id: int) -> None:
        """Raise a fence as a migration does. `settle` then expects it to stay."""
        self._commit(f"alarm CORRUPT {member_id}")
        self.expected_fences.add(member_id)

    def lift_fence(self, member_id: int) -> None:
        self._commit(f"disarm CORRUPT {member_id}")
        self.expected_fences.discard(member_id)

    def _commit(self, entry: str) -> None:
        assert self.etcd.append(self.etcd.leaders[int(self.cluster_id, 16)], entry)

    def set_backup_status(self, name: str, **status: object) -> None:
        """Patch the status of an EtcdBackup, creating the object if necessary."""
        if self.store.get("EtcdBackup", name) is None:
            spec = {"clusterRef": {"name": "a"}, "store": {"s3": {"bucket": "b"}}}
            manifest = {"apiVersion": "externaletcd.io/v1alpha1", "kind": "EtcdBackup", "spec": spec}
            self.store.create({**manifest, "metadata": {"name": name, "namespace": "ns"}})
        self.edit("EtcdBackup", name, {"status": status})

    def request_restore(
        self, name: str, backup: str = "", *, rollback: bool = False, for_migration: bool = False
    ) -> None:
        """Request a restore or its rollback, replacing any earlier request."""
        request: Manifest = {"id": name, "location": {"store": {"s3": {"bucket": "b"}}, "name": backup}}
        if rollback:
            request = {"id": f"undo-{name}", "beforeRestore": name}
        text = json.dumps({**request, "forMigration": for_migration})
        self.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTORE_ANNOTATION: text}}})

    def withdraw_restore(self) -> None:
        self.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTORE_ANNOTATION: None}}})

    @property
    def restore(self) -> dict[str, Any]:
        """The EtcdCluster's `status.restore`, or an empty dict."""
        return dict(((self.cluster or {}).get("status") or {}).get("restore") or {})

    def delete(self, kind: str, name: str, propagation: Propagation = "Background") -> None:
        """Delete an object as a user. Foreign objects are exempt, because `check` requires them to stay unchanged."""
        if (kind, name) not in self.store.foreign:
            self.store.delete(kind, name, propagation=propagation)
        self.check()

    def edit(self, kind: str, name: str, patch: Manifest) -> None:
        """Apply an external merge patch to an object, if it exists."""
        if (live := self.store.get(kind, name)) is not None and (kind, name) not in self.store.foreign:
            if kind == CLAIM:
                self._edited_claim_uids.add(live["metadata"]["uid"])
            self.store.patch(kind, name, patch)
            self._assess_lost_records()
        self.check()

    def request_new_volume(self, pod: str) -> None:
        """Do what `kubectl etcd replace` does."""
        if claim := self.store.get(CLAIM, f"data-{pod}"):
            request = f"{claim['metadata']['uid']}/{self.now.isoformat()}"
            self.edit("EtcdCluster", "a", {"metadata": {"annotations": {REPLACE_VOLUME: request}}})

    def wipe(self, pod: str) -> None:
        """Kill a member and erase its volume."""
        self._damage_volume(pod, lambda volume: volume.directories.clear())

    def corrupt(self, pod: str) -> None:
        """Kill a member and damage its data so that etcd cannot open it."""

        def make_unreadable(volume: Volume) -> None:
            for data in volume.directories.values():
                data.unreadable = True

        self._damage_volume(pod, make_unreadable)

    def deny_access(self, pod: str) -> None:
        """Kill a member and give its intact files to another user. It cannot start until `restore_access`."""

        def change_owner(volume: Volume) -> None:
            for data in volume.directories.values():
                data.access_denied = True

        self._damage_volume(pod, change_owner)

    def restore_access(self) -> None:
        """Undo `deny_access` on all volumes."""
        for volume in self.kubernetes.nodes.volumes.values():
            for data in volume.directories.values():
                data.access_denied = False

    def _damage_volume(self, pod: str, damage: Callable[[Volume], None]) -> None:
        volume = self.kubernetes.volume_of(pod)
        if volume is not None and volume.directories:
            self.kubernetes.crash(pod)
            self.etcd.stop(pod)
            damage(volume)
            self.damaged = self.damaged or not self._can_heal()

    def lose_node(self, pod: str) -> None:
        """Fail a member's node and delete the Node object."""
        claim = self.store.get(CLAIM, f"data-{pod}")
        if claim is not None and (node := self.kubernetes.node_of_volume(claim["spec"].get("volumeName", ""))):
            self.kubernetes.fail_node(node)
            self.kubernetes.delete_node(node)
            self.damaged = self.damaged or not self._can_heal()
        self.check()

    def lose_claim(self, pod: str, *, with_pod: bool = True) -> None:
        """Delete a member's claim and, by default, its pod. The volume remains until the pod is gone."""
        if (CLAIM, f"data-{pod}") in self.store.foreign:
            return
        if (claim := self.store.get(CLAIM, f"data-{pod}")) is not None:
            volume = self.kubernetes.volume_of(pod) or Volume()
            self._deleted_claim_uids.add(claim["metadata"]["uid"])
            self.store.delete(CLAIM, f"data-{pod}")
            if with_pod:
                self.store.delete("Pod", pod)
            if self._voter_ids(volume.directories.values()):
                self.damaged = self.damaged or not self._can_heal()
        self.check()

    # --- Invariants

    def data(self) -> list[Data]:
        """Return the data directories of all volumes."""
        return [data for volume in self.kubernetes.nodes.volumes.values() for data in volume.directories.values()]

    @property
    def history(self) -> History:
        """The commit history of the recorded cluster."""
        return self.etcd.history.get(int(self.cluster_id or "0", 16)) or History(RaftMembership())

    @property
    def membership(self) -> RaftMembership:
        """The latest committed member list of the recorded cluster, even if no member still has it."""
        return self.history.membership

    @property
    def size(self) -> int:
        """The expected number of members in steady state."""
        return self.spec.members if self.cluster is not None else len(self.membership.members)

    def _voter_ids(self, directories: Iterable[Data]) -> set[int]:
        """Return the IDs of the recorded cluster's voters that have readable data in these directories."""
        readable = (data for data in directories if not data.unreadable)
        matches = {data.member_id for data in readable if hex_id(data.cluster_id) == self.cluster_id}
        return matches & self.membership.voters

    def _voters_with_data(self) -> set[int]:
        """Return the IDs of voters with data on a volume that is neither being deleted nor on a deleted node."""
        lost_volumes = {claim["spec"].get("volumeName") for claim in self.store.all(CLAIM) if is_terminating(claim)}
        lost_volumes |= {tmpfs_of(pod) for pod in self.store.all("Pod") if is_terminating(pod)}
        lost_volumes |= {
            item["metadata"]["name"] for item in self.store.all("PersistentVolume") if self._is_on_deleted_node(item)
        }
        remaining = (volume for name, volume in self.kubernetes.nodes.volumes.items() if name not in lost_volumes)
        return self._voter_ids(data for volume in remaining for data in volume.directories.values())

    def _volume(self, claim: Manifest) -> Volume:
        """Return the claim's volume, or an empty volume if it is unbound."""
        return self.kubernetes.nodes.volumes.get(claim["spec"].get("volumeName", ""), Volume())

    def _is_on_deleted_node(self, volume: Manifest) -> bool:
        return self.store.get("Node", self.kubernetes.node_of_volume(volume["metadata"]["name"])) is None

    def _can_heal(self) -> bool:
        """Return whether the voters with usable data form a quorum, which replacing a member requires."""
        return self.membership.has_quorum(self._voters_with_data() - self._voter_ids(self._unrecorded_directories()))

    def _assess_lost_records(self) -> None:
        self.damaged = self.damaged or (bool(self._unrecorded_directories()) and not self._can_heal())

    def _unrecorded_directories(self) -> list[Data]:
        """Return the directories whose claim lost its annotations while the claims were the only record.

        The data still exists, but only a person can identify the right directory.
        """
        if self.store.get("ConfigMap", "a-config") or self.store.get("StatefulSet", "a"):
            return []
        recorded_ids = {annotations(claim).get(DIRECTORY_ID_ANNOTATION) for claim in self.store.all(CLAIM)}
        return [
            data
            for claim in self.store.all(CLAIM)
            if claim["metadata"]["uid"] in self._edited_claim_uids and DIRECTORY_ID_ANNOTATION not in annotations(claim)
            for path, data in self._volume(claim).directories.items()
            if path.rpartition("/")[2] not in recorded_ids
        ]

    def records(self) -> set[str]:
        """Return the cluster IDs that objects record, ignoring the claims of removed members."""
        bootstrap = ((self.cluster or {}).get("status") or {}).get("bootstrap") or {}
        claims = [
            claim
            for claim in self.store.all(CLAIM)
            if annotations(claim).get(MEMBER_STATE, MEMBER_ACTIVE) == MEMBER_ACTIVE
        ]
        recording = (*self.store.all("StatefulSet"), *self.store.all("ConfigMap"), *claims)
        return {bootstrap.get("clusterID", ""), *(annotations(item).get(CLUSTER_ID, "") for item in recording)} - {""}

    def check(self) -> None:
        """Assert all invariants."""
        recorded = self._track_cutover(self.records())
        assert len(recorded) <= 1, f"objects record different etcd clusters: {recorded}"
        self._check_record(next(iter(recorded), ""))
        self._check_client_access(bool(recorded))
        self._check_bootstrap_guard()
        self._check_data()
        self._check_membership()
        self._check_foreign_objects()
        self._check_replaced_clusters_are_not_foreign()
        assert not self.problems, self.problems

    def _track_cutover(self, records: set[str]) -> set[str]:
        """Follow a restore's cutover, and return `records` without the stale IDs of replaced clusters.

        Once a restored cluster is recorded, no old member may run, and only the backup's writes are expected.
        If that record is lost before a restored member ran, the previous cluster is current again.
        """
        restored = {f"{entry:x}" for entry in self.etcd.restored}
        for new in (records & restored) - {self.cluster_id, *self._replaced_clusters}:
            running = [
                entry.name for entry in self.etcd.processes.values() if hex_id(entry.data.cluster_id) == self.cluster_id
            ]
            assert not running, f"{running} run while the members are switched to {new}"
            self._replaced_clusters[self.cluster_id] = self.acknowledged
            self.cluster_id = new
            self.acknowledged = {entry.removeprefix("put ") for entry in self.etcd.restored[int(new, 16)]}
            self.damaged = not self._can_heal()
        if (
            self.cluster_id not in records
            and self.cluster_id in restored
            and (previous_ids := records & self._replaced_clusters.keys())
        ):
            assert int(self.cluster_id, 16) not in self.etcd.started_clusters, (
                f"cluster {self.cluster_id} has run, but no object records it"
            )
            (self.cluster_id,) = previous_ids
            self.acknowledged = self._replaced_clusters.pop(self.cluster_id)
        return records - self._replaced_clusters.keys()

    def _check_record(self, recorded: str) -> None:
        if not recorded:
            assert not self.acknowledged, "the bootstrap record and the data are lost"
        if recorded != self.cluster_id:
            assert not (recorded and self.acknowledged), f"etcd {self.cluster_id} became {recorded}"
            self.cluster_id = recorded
            matches = [data for data in self.data() if hex_id(data.cluster_id) == recorded]
            assert matches or not recorded, f"cluster {recorded} is recorded, but no volume has its data"

    def _check_client_access(self, recorded: bool) -> None:
        """Assert that clients get access only after the cluster ID is recorded and the bootstrap guard is set."""
        uid = self.cluster["metadata"]["uid"] if self.cluster else ""
        for kind, name in (("Service", "a"), ("Secret", "a-client")):
            manifest = self.store.get(kind, name)
            if manifest is None or uid not in owner_uids(manifest):
                continue
            assert recorded, f"{kind} {name} allows client access before the bootstrap was recorded"
            if manifest["metadata"]["uid"] not in self._client_access_uids:
                self._client_access_uids.add(manifest["metadata"]["uid"])
                assert not self._would_bootstrap(), (
                    f"{kind} {name} allows client access before the bootstrap guard is set"
                )

    def _check_bootstrap_guard(self) -> None:
        """Assert that a recorded cluster's configuration never returns to `initial-cluster-state: new`."""
        if self.cluster_id and self.store.get("ConfigMap", "a-config") is not None:
            assert not (self._guarded_cluster_id == self.cluster_id and self._would_bootstrap()), (
                "a configuration file would bootstrap the cluster again"
            )
            self._guarded_cluster_id = self._guarded_cluster_id if self._would_bootstrap() else self.cluster_id

    def _would_bootstrap(self) -> bool:
        """Return whether a member with an empty directory would bootstrap a cluster."""
        files = (self.store.get("ConfigMap", "a-config") or {"data": {}})["data"]
        return any('"new"' in text for text in files.values())

    def _check_foreign_objects(self) -> None:
        """No object of another application is changed, deleted or mounted."""
        for (kind, name), original in self.store.foreign.items():
            assert self.store.get(kind, name) == original, f"unowned {kind} {name} was changed or deleted"
            if kind == CLAIM:
                pods = [pod["metadata"]["name"] for pod in self.store.all("Pod") if not is_in_memory(pod)]
                assert not any(f"data-{pod}".startswith(name) for pod in pods), f"unowned claim {name} is mounted"

    def _check_replaced_clusters_are_not_foreign(self) -> None:
        """Assert that the status never asks to replace a volume because it has the ID from before a cutover."""
        for cluster_id in self._replaced_clusters:
            status = (self.cluster or {}).get("status")
            assert f"holds the data of another etcd cluster ({cluster_id})" not in str(status), status

    def _check_membership(self) -> None:
        """Assert that voters change one at a time, and that none rejoins after losing data."""
        assert not self.etcd.problems, self.etcd.problems
        for one, next_one in pairwise(self.history.voters):
            assert len(one ^ next_one) <= 1, f"more than one voter changed at once: {one} became {next_one}"

    def _on_change(self, change: Change) -> None:
        """Require a quorum of the new voters to be running now, or at the start of the reconcile."""
        if not change.membership.has_quorum(change.connected | self._members_before_reconcile):
            self.problems.append(f"{change.entry!r} leaves no quorum of voters that run")

    def _on_force(self, data: Data, log_entries: set[str]) -> None:
        """After force-new-cluster, expect only the acknowledged writes that were in the member's log."""
        self.acknowledged = {value for value in self.acknowledged if f"put {value}" in log_entries}
        self.forced_members.append(data.member_id)
        self.damaged = not self._can_heal()

    def _check_data(self) -> None:
        """Assert that clients reach only the recorded cluster, and that it has every acknowledged write."""
        served = {process.data.cluster_id: process for process in self.kubernetes.service_backends("a")}
        assert len(served) <= 1, "two etcd clusters are served"
        if self.cluster is None and not self.cluster_id:
            return  # The garbage collector has not yet deleted the pods of a deleted in-memory cluster.
        for cluster_id, process in served.items():
            assert hex_id(cluster_id) == self.cluster_id, "the served cluster differs from the recorded cluster"
            if self.etcd.is_ready(process):
                lost = {f"put {value}" for value in self.acknowledged} - process.data.entries
                assert not lost, f"acknowledged writes are lost: {sorted(lost)}"

    def _on_delete(self, manifest: Manifest) -> None:
        """Record a problem if a deletion destroys protected data.

        With deletionPolicy Delete, a claim may be deleted with the EtcdCluster. Otherwise, Delete protects the data
        of current voters, and Retain also protects that of former voters.
        """
        uid = manifest["metadata"]["uid"]
        if manifest["kind"] == "Pod" and self._is_reconciling and self._has_voter_data_in_memory(manifest):
            self.problems.append(f"Pod {manifest['metadata']['name']} was deleted with a voter's data in its memory")
        if manifest["kind"] != CLAIM or uid in self._deleted_claim_uids or uid not in self._bound_before_reconcile:
            return
        if self._is_replaced(manifest) or self._is_deleted_with_claims():
            return
        name = manifest["spec"].get("volumeName", "")
        if self._is_retained(name):
            return
        volume = self.kubernetes.nodes.volumes.get(name, Volume())
        deletion_allowed = self.cluster is not None and self.spec.storage.deletion_policy == "Delete"
        protected_ids = self.membership.voters if deletion_allowed else self.history.ever_voted
        for data in volume.directories.values():
            ours = hex_id(data.cluster_id) == self.cluster_id
            if data.member_id in protected_ids if ours else not deletion_allowed:
                self.problems.append(f"{manifest['metadata']['name']} was deleted although nobody asked for it")

    def _is_deleted_with_claims(self) -> bool:
        """Return whether the EtcdCluster is terminating with deletionPolicy Delete, and without --cascade=orphan."""
        if self.cluster is None or not is_terminating(self.cluster):
            return False
        is_orphaned = self.cluster["metadata"]["uid"] in self.store.orphaned_uids
        return self.cluster["spec"]["storage"]["deletionPolicy"] == "Delete" and not is_orphaned

    def _is_replaced(self, claim: Manifest) -> bool:
        """Return whether the claim may be deleted because the user wants another volume.

        etcd must have removed its member, and every voter must have its data on a volume that remains. With Retain,
        the PersistentVolume must stay.
        """
        if self.cluster is None or is_terminating(self.cluster) or self.spec.storage.deletion_policy == "Retain":
            return False
        is_requested = claim["metadata"]["uid"] in annotations(self.cluster).get(REPLACE_VOLUME, "")
        return (
            (is_requested or self._differs_from_spec(claim))
            and annotations(claim).get(MEMBER_STATE) == MEMBER_ACTIVE
            and not self._voter_ids(self._volume(claim).directories.values())
            and self._voters_with_data() == set(self.membership.voters)
        )

    def _differs_from_spec(self, claim: Manifest) -> bool:
        storage = self.spec.storage
        has_other_class = storage.storage_class_name not in (None, claim["spec"].get("storageClassName"))
        return has_other_class or storage.size not in (None, claim_requested_size(claim))

    def _has_voter_data_in_memory(self, pod: Manifest) -> bool:
        volume = self.kubernetes.nodes.volumes.get(tmpfs_of(pod), Volume())
        return bool(self._voter_ids(volume.directories.values()))

    def _is_retained(self, volume: str) -> bool:
        persistent_volume = self.store.get("PersistentVolume", volume)
        return persistent_volume is not None and persistent_volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain"

    def _on_gone(self, manifest: Manifest) -> None:
        """Release a deleted object's storage, and stop expecting the writes that were deleted with it."""
        if manifest["kind"] == "Pod":
            self.deleted_pods.append(manifest["metadata"]["name"])
        if manifest["kind"] == "Pod" and self._has_voter_data_in_memory(manifest):
            self.kubernetes.nodes.volumes.pop(tmpfs_of(manifest), None)
            self.damaged = self.damaged or not self._can_heal()
        if manifest["kind"] == "EtcdCluster" and manifest["spec"]["storage"]["medium"] == "Memory":
            self.acknowledged.clear()  # In-memory data is deleted with the cluster.
            self.damaged = self.damaged and manifest["metadata"]["uid"] in self.store.orphaned_uids
        self._assess_lost_records()
        if manifest["kind"] != CLAIM:
            return
        name = manifest["spec"].get("volumeName", "")
        volume = self.kubernetes.nodes.volumes.pop(name, None) or Volume()
        if self._is_retained(name):
            self.kubernetes.nodes.retained_volumes[name] = volume
        elif (persistent_volume := self.store.get("PersistentVolume", name)) is not None:
            self.store.remove(persistent_volume)
        if not self._voter_ids(volume.directories.values()):
            return
        left = self._voters_with_data()
        if manifest["metadata"]["uid"] not in self._deleted_claim_uids:
            self.damaged = bool(left) and (self.damaged or not self._can_heal())
        if not self.membership.has_quorum(left):
            self.acknowledged.clear()

    # --- Steady state

    def settle(self) -> None:
        """End the transient faults, and run until the operator is idle.

        The cluster must then be healthy, or be blocked and tell the user what to do (promise 5).
        """
        self.etcd.end_faults()
        self.operator.watches.recover()
        self.etcd.kill_at_first_write = False
        self.etcd.changes_to_reject = 0
        self.kubernetes.backups.unreachable = False
        self.kubernetes.end_faults()
        idle_count = 0
        for _ in range(MAX_SETTLE_RECONCILES):
            before = self.store.version
            self.tick(1.0 if idle_count == 0 else 5.0)
            wrote = self.reconcile()
            blocked = self.damaged or self.has_condition_reason("NameConflict")
            blocked |= (
                bool(self._edited_claim_uids) and not self.cluster_id and self.has_condition_reason("RecordUnreadable")
            )
            # Members may keep crashing if the operator cannot, or may not, repair them.
            idle = not wrote and (blocked or self.cluster is None or self.store.version == before)
            idle_count = idle_count + 1 if idle else 0
            is_explained = blocked and (self.cluster is None or names_next_step(self.cluster))
            if idle_count >= REQUIRED_IDLE_RECONCILES and (is_explained or self.steady_state_problem() is None):
                return
        problem = self.steady_state_problem() or self.operator.kube.writes
        raise AssertionError(f"no steady state: {problem}\n{messages_of(self.cluster or {})}")

    def edit_record(self, kind: str, name: str, /, **changes: object) -> None:
        """Set JSON fields in the cluster record of the ConfigMap or StatefulSet. None removes a field."""
        value = edited_record(self.store.get(kind, name), **changes)
        self.store.patch(kind, name, {"metadata": {"annotations": {CLUSTER_RECORD: value}}})

    def recovery_request(self, member: str, *, accept_data_loss: bool = False) -> Manifest:
        """Return the `spec.recovery` that confirms the quorum loss in the status."""
        request = recovery_request(self.cluster, member, accept_data_loss=accept_data_loss)
        assert request["confirm"], "the status reports no quorum loss"
        return request

    def recovery(self) -> str:
        """Return the phase of the quorum recovery in the ConfigMap's record, or "" if it is absent."""
        return str(record_fields(self.store.get("ConfigMap", "a-config")).get("recovery", {}).get("phase", ""))

    def has_condition_reason(self, reason: str) -> bool:
        conditions = ((self.cluster or {}).get("status") or {}).get("conditions") or []
        return any(condition["reason"] == reason for condition in conditions)

    def steady_state_problem(self) -> str | None:
        """Describe how the cluster differs from steady state. None means healthy or completely deleted."""
        if self.cluster is None:
            left = [f"{item['kind']} {item['metadata']['name']}" for item in self.store.all() if owner_uids(item)]
            return f"left over: {left}" if left else None
        status: dict[str, Any] = self.cluster.get("status") or {}
        conditions = {item["type"]: (item["status"], item["message"]) for item in status.get("conditions", [])}
        if self.expected_fences:
            if status.get("phase") != "Fenced":
                return f"not fenced: {conditions}"
        elif conditions.get("Available", ("",))[0] != "True" and not self.has_condition_reason("CASecretLost"):
            return f"not available: {conditions}"
        if status.get("clusterID") != self.cluster_id:
            return f"status.clusterID is {status.get('clusterID')}, not {self.cluster_id}"
        ready = [pod for pod in self._pods_without_proxies() if not is_terminating(pod)]
        if not len(ready) == status.get("readyMembers") == self.size:
            return f"{len(ready)} pods, {status.get('readyMembers')} ready, of {self.size}"
        if self.restore.get("phase") not in (None, "Completed", "Failed", "Skipped"):
            return f"a restore does not end: {self.restore}"
        if problem := self._member_problem():
            return problem
        fences = {fence_alarm(member_id) for member_id in self.expected_fences}
        if any(process.data.applied.alarms != fences for process in self.etcd.processes.values()):
            return f"the alarms differ from {fences}"
        if any(process.data.applied.downgrade for process in self.etcd.processes.values()):
            return "a downgrade is enabled"
        if problem := self._volume_problem():
            return problem
        if not fences and not self.kubernetes.service_backends("a"):
            return "clients have no way in"
        if self.store.get("Secret", "a-client") is None and not self.has_condition_reason("CASecretLost"):
            return "clients have no certificate"
        return None

    def _volume_problem(self) -> str | None:
        """Describe the volumes that differ from the spec, unless the status says what the user must do about them."""
        if self.spec.storage.medium == "Memory":
            return None
        claims = [self.store.get(CLAIM, f"data-a-{ordinal}") for ordinal in range(self.spec.members)]
        differing = [claim["metadata"]["name"] for claim in claims if claim and self._differs_from_spec(claim)]
        if differing and not (self.spec.members == 1 and self.has_condition_reason("VolumeChangeBlocked")):
            return f"volumes differ from the spec: {differing}"
        return None

    def _member_problem(self) -> str | None:
        """Describe how the members and their configuration differ from the spec."""
        desired = {f"a-{ordinal}" for ordinal in range(self.spec.members)}
        membership, pods = self.membership, {pod["metadata"]["name"] for pod in self._pods_without_proxies()}
        names = {member.name for member in membership.members.values()}
        if names != desired or membership.learners:
            return f"etcd has the members {sorted(names)}, {len(membership.learners)} of them learners"
        replicas = (self.store.get("StatefulSet", "a") or {"spec": {"replicas": 0}})["spec"]["replicas"]
        if replicas != len(desired) or pods != desired:
            return f"pods are {sorted(pods)}, and {replicas} are asked for"
        texts = (self.store.get("ConfigMap", "a-config") or {"data": {}})["data"]
        guarded = {name: _has_bootstrap_guard(text) for name, text in texts.items() if name.endswith(".yaml")}
        if guarded != {f"{member}.yaml": True for member in desired}:
            return f"bootstrap guard by configuration file: {guarded}"
        runs = {(process.version, process.snapshot_count) for process in self.etcd.processes.values()}
        if runs != {(self.spec.version, self.spec.options.snapshot_count)}:
            return f"members run versions, and save snapshots after so many entries: {runs}"
        revisions = {annotations(pod).get(TEMPLATE_HASH) for pod in self._pods_without_proxies()}
        if revisions != {record_fields(self.store.get("ConfigMap", "a-config")).get("revision")}:
            return f"pods are of the revisions {revisions}"
        return None


def _has_bootstrap_guard(text: str) -> bool:
    try:
        file = yaml.load(text, Loader=yaml.CSafeLoader)
        return bool(file["initial-cluster-state"] == "existing" and file["initial-cluster"].count("=") == 1)
    except (yaml.YAMLError, KeyError, TypeError):
        return False
