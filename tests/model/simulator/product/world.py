"""The whole product in one simulation: all controllers, four EtcdClusters, a store, two tenants, and two other etcds.

The store has one name space for each kind, so every object has a name that is unique across namespaces. The proxy and
kubeadm targets are not simulated.
"""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial

from etcd_operator.api.migration import MIGRATION_LABEL
from etcd_operator.clients.kube.site import ROOT_CA_CONFIG_MAP
from etcd_operator.core.etcd.model import hex_id
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.timestamps import timestamp
from model.simulator.cleaner import delete_finished
from model.simulator.etcd import Data, Etcd, Process, Volume
from model.simulator.issuer import Issuer, answer_requests
from model.simulator.kubernetes import Controllers
from model.simulator.migration_pods import ClientWithSource, MigrationPods, Source
from model.simulator.operator import Operator
from model.simulator.product.api_servers import ApiServer
from model.simulator.product.backup_store import ObjectStore
from model.simulator.product.continuous import Recorders
from model.simulator.product.controller_manager import ControllerManager
from model.simulator.product.downloads import Downloads
from model.simulator.product.foreign_etcd import HOST, MIRROR, ForeignEtcd
from model.simulator.product.jobs import Jobs
from model.simulator.product.key_restores import KeyRestores
from model.simulator.product.ledger import Ledger
from model.simulator.product.monitors import Monitors
from model.simulator.product.timelines import Timeline, Timelines
from model.simulator.product.work_queue import WorkQueue
from model.simulator.store import Store
from support.manifests import is_terminating

#: The namespace of each EtcdCluster. Only `b` is the target of a migration.
CLUSTERS = {"a": "ns", "b": "ns-b", "e": "ns", "f": "ns-b"}
#: The namespace of each UnmanagedEtcd.
UNMANAGED = {HOST: "ns", MIRROR: "ns"}
#: The other EtcdCluster in each one's namespace. A binding's overrides name it.
NEIGHBORS = {"a": "e", "e": "a", "b": "f", "f": "b"}
MIGRATION_TARGET = "b"
TENANTS = ("red", "blue")
#: Clients write once in this many steps, which keeps the logs short.
_STEPS_PER_WRITE = 2
#: Keeps the UIDs, the random IDs and the keys of different Kubernetes clusters apart.
_IDS_PER_SITE = 100_000
#: The length of each step while nothing happens. They add up to more than the operator's short grace periods.
_IDLE_STEP_SECONDS = (1, 5, 11, 31)


class NamespacedStore(Store):
    """A store with the namespace controller."""

    def contents(self, namespace: str) -> list[Manifest]:
        return [manifest for manifest in self.all() if manifest["metadata"].get("namespace") == namespace]

    def delete_namespace(self, name: str) -> None:
        namespace = self.get("Namespace", name)
        assert namespace is not None
        namespace["metadata"]["deletionTimestamp"] = timestamp(self.now)
        namespace["status"] = {"phase": "Terminating"}
        self.touch(namespace)
        for manifest in self.contents(name):
            self.delete(manifest["kind"], manifest["metadata"]["name"])

    def create_namespaces(self) -> None:
        """Create the missing namespaces, including those whose deletion has just finished."""
        for name in (*CLUSTERS.values(), *TENANTS):
            namespace = self.get("Namespace", name)
            if namespace is not None and is_terminating(namespace) and not self.contents(name):
                self.remove(namespace)
            if self.get("Namespace", name) is None:
                self.create({"kind": "Namespace", "metadata": {"name": name}, "status": {"phase": "Active"}})


class ProductWorld:
    """Runs the operator, Kubernetes, etcd and the clients in steps. `promises.Promises` checks each step."""

    def __init__(self, production: "ProductWorld | None" = None, site: int = 0) -> None:
        """With `production`, this is a further Kubernetes cluster with the number `site`, and shares that bucket."""
        self.site = site
        self.now: datetime = production.now if production else datetime(2026, 1, 1, tzinfo=UTC)
        self.store = NamespacedStore(self._clock, first_uid=site * _IDS_PER_SITE)
        self.store.create_namespaces()
        self.store.on_gone = self._release_volume
        self.etcd = Etcd()
        self.etcd.join_steps = 2
        self.kubernetes = Controllers(self.store, self.etcd, self._clock)
        self.bucket = ObjectStore(self.kubernetes.backups, self._clock)
        if production:
            self.bucket.share_objects_of(production.bucket)
            # The checks in each site judge selections by what all sites have staged.
            self.kubernetes.backups.sources = production.kubernetes.backups.sources
        self.recorders = Recorders(self.kubernetes, self.bucket)
        self.monitors = Monitors(self.store, self.etcd)
        self.foreign = ForeignEtcd(self.etcd, self.recorders.compacted)
        self.downloads = Downloads(self.store, self.bucket)
        self.kubernetes.backups.download = self.downloads.stage
        self.key_restores = KeyRestores(self.kubernetes, self.bucket, self.downloads)
        self.jobs = Jobs(self.store, self.etcd, self.bucket, self.downloads, self.key_restores)
        self.source = Source(version="3.6.18", values=["/source/0"])
        self.migration_pods = MigrationPods(self.kubernetes, self.source, self._clock, target=MIGRATION_TARGET)
        self.kubernetes.sync_migration_pod = self.migration_pods.sync
        self.issuers: dict[str, Issuer] = {}
        self.api_servers = {
            tenant: ApiServer(tenant, self.kubernetes, f"10.{number}.0.1") for number, tenant in enumerate(TENANTS, 1)
        }
        self.controller_managers = {
            tenant: ControllerManager(api_server, self.store) for tenant, api_server in self.api_servers.items()
        }
        self.operator = Operator(self.store, self.etcd, self._clock, self._run_kubernetes)
        self.operator.new_etcd_client = partial(ClientWithSource, self.source)
        self.operator.backup_progress = self.jobs.progress
        self.operator.recorder_report = self.recorders.report
        self.operator.monitor_report = self.monitors.report
        self.operator.last_id = site * _IDS_PER_SITE
        self.operator.restart()
        root_ca = {"name": ROOT_CA_CONFIG_MAP, "namespace": self.operator.context.settings.lease_namespace}
        self.store.create({"kind": "ConfigMap", "metadata": root_ca})
        self.queue = WorkQueue(self.operator, self.store)
        self.is_operator_down = False
        #: Whether finished helper pods and Jobs are deleted at once.
        self.has_cleaner = False
        self.ledger = Ledger()
        self.timelines: Timelines = production.timelines if production else Timelines()
        #: The clusters to which an application writes with the root certificate.
        self.applications: set[str] = set()
        #: Called whenever Kubernetes and etcd have run, and before the clients write.
        self.observers: list[Callable[[], None]] = []
        self.steps = 0
        #: The other Kubernetes clusters, which run along with this one.
        self.other_sites: list[ProductWorld] = []
        #: Whether they run first in each step, and so get the name if two schedules start the same backup.
        self.are_other_sites_faster = False

    def close(self) -> None:
        self.close_other_sites()
        self.operator.close()

    def close_other_sites(self) -> None:
        while self.other_sites:
            self.other_sites.pop().close()

    def _clock(self) -> datetime:
        return self.now

    # --- Running

    def step(self, seconds: float = 1.0) -> list[str]:
        """Advance the clock, and run everything once. Return the operator's writes."""
        sites = [*self.other_sites, self] if self.are_other_sites_faster else [self, *self.other_sites]
        return {site: site.step_alone(seconds) for site in sites}[self]

    def step_alone(self, seconds: float) -> list[str]:
        if seconds > 1:
            # A recorder receives a write at once. Without this, it would date the user's last writes after the jump.
            self.recorders.run()
        self.now += timedelta(seconds=seconds)
        self.steps += 1
        self._run_kubernetes()
        if self.steps % _STEPS_PER_WRITE == 0:
            self._write()
            self._follow_timelines()
            self.recorders.run()
        return [] if self.is_operator_down else self.queue.run()

    def run(self, steps: int, seconds: float = 1.0) -> None:
        for _ in range(steps):
            self.step(seconds)

    def run_until(self, predicate: Callable[[], object], steps: int = 200) -> None:
        for _ in range(steps):
            if predicate():
                return
            self.step()
        raise AssertionError(f"the expected state was not reached:\n{self.describe()}")

    def run_until_idle(self, max_steps: int = 300) -> bool:
        """Run until the operator has nothing to write for almost a minute. Return False if that takes too long."""
        idle_steps = 0
        for _ in range(max_steps):
            idle_steps = 0 if self.step(_IDLE_STEP_SECONDS[idle_steps]) else idle_steps + 1
            if idle_steps == len(_IDLE_STEP_SECONDS):
                return True
        return False

    def _run_kubernetes(self) -> None:
        self.store.create_namespaces()
        self._reclaim_volumes()
        self.kubernetes.run()
        self._follow_timelines()
        answer_requests(self.store, self.issuers)
        for api_server in self.api_servers.values():
            api_server.run()
        for controller_manager in self.controller_managers.values():
            controller_manager.run()
        for observer in self.observers:
            observer()
        self.monitors.run()
        self.recorders.run()
        self.jobs.run()
        if self.has_cleaner:
            delete_finished(self.store, self.operator.watches)

    def _follow_timelines(self) -> None:
        for name, process in self.etcd.processes.items():
            cluster, data = cluster_of(name), process.data
            if cluster in CLUSTERS and data.may_campaign:
                timeline = self.timelines.by_id.get(hex_id(data.cluster_id)) or self._start_timeline(cluster, data)
                timeline.log += data.log[len(timeline.log) : data.commit]

    def _start_timeline(self, cluster: str, data: Data) -> Timeline:
        timelines, source = self.timelines, self.kubernetes.backups.sources.get(data.cluster_id)
        on_volumes = {hex_id(item.cluster_id) for claim in self.claims(cluster) for item in self.data_of(claim)}
        uid = (self.store.get("EtcdCluster", cluster) or {}).get("metadata", {}).get("uid", "")
        earlier = (
            item for item in timelines.by_id.values() if item.cluster_id in on_volumes or item.cluster_uid == uid
        )
        timelines.by_id[hex_id(data.cluster_id)] = timeline = Timeline(
            cluster_id=hex_id(data.cluster_id),
            cluster=cluster,
            site=self.site,
            cluster_uid=uid,
            started_at=self.now,
            is_restored=source is not None,
            parent=timelines.by_id.get(source.cluster_id) if source else None,
            fork_revision=source.revision if source and source.sha256 else None,
            replaced=max(earlier, key=lambda item: item.started_at, default=None),
            chosen_at=timelines.choices.get((cluster, source.cluster_id, source.revision)) if source else None,
            revision_offset=data.revision_offset,
            parent_revision=source.revision if source else 0,
            start_revision=data.revision_offset + len(source.entries) if source else 0,
        )
        return timeline

    def _release_volume(self, manifest: Manifest) -> None:
        if manifest["kind"] == "PersistentVolumeClaim" and manifest["spec"].get("volumeName"):
            self._reclaim_volumes()

    def _reclaim_volumes(self) -> None:
        """Release the volumes that have lost their claim, and erase them unless their reclaim policy is Retain."""
        for volume in self.store.all("PersistentVolume"):
            reference = volume["spec"]["claimRef"]
            claim = self.store.get("PersistentVolumeClaim", reference["name"])
            is_released = "uid" in reference and (claim is None or claim["metadata"]["uid"] != reference["uid"])
            phase = "Released" if is_released else "Bound"
            if is_released and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                self.kubernetes.nodes.volumes.pop(volume["metadata"]["name"], None)
                self.store.remove(volume)
            elif volume.get("status", {}).get("phase", "Bound") != phase:
                volume["status"] = {"phase": phase, "lastPhaseTransitionTime": timestamp(self.now)}
                self.store.touch(volume)

    # --- Clients

    def _write(self) -> None:
        for cluster in sorted(self.applications):
            self.write(cluster)
        for tenant, api_server in self.api_servers.items():
            api_server.renew_leases()
            for instance in api_server.instances.values():
                if instance.etcd and (key := self._put(instance.etcd, f"{instance.prefix}/pods/{tenant}-")):
                    self.ledger.of_tenant[tenant].add(key)
        if not self.source.fences and self.store.all("EtcdMigration"):
            self.source.values.append(f"/source/{len(self.source.values)}")

    def write(self, cluster: str) -> bool:
        """Write one key as the cluster's application, and return whether etcd acknowledged it."""
        if cluster == HOST:
            self.foreign.fill(1)
            return self.foreign.leader is not None
        if self.store.get("Secret", f"{cluster}-client") is None:
            return False
        return any(self._put(process, "/app/") for process in self.kubernetes.service_backends(cluster))

    def _put(self, process: Process, key_start: str) -> str:
        """Write a new key. Return it if it was acknowledged, and otherwise ""."""
        key = f"{key_start}{self.steps}.{self.site * _IDS_PER_SITE + len(self.ledger.acknowledged_at)}"
        if not self.etcd.put(process, key):
            return ""
        self.ledger.acknowledged_at[key] = self.now
        self.ledger.written_in[hex_id(process.data.cluster_id)].add(key)
        if (cluster := cluster_of(process.name)) in CLUSTERS:
            self.ledger.of_cluster[cluster].add(key)
            self.ledger.written_to[cluster].add(key)
        return key

    # --- The true state

    def members(self, cluster: str) -> list[Process]:
        return [process for name, process in self.etcd.processes.items() if cluster_of(name) == cluster]

    def leader(self, cluster: str) -> Process | None:
        return next((process for process in self.members(cluster) if self.etcd.leader_of(process) is process), None)

    def keys(self, cluster: str) -> frozenset[str]:
        leader = self.leader(cluster)
        assert leader is not None, f"{cluster} has no leader:\n{self.describe()}"
        return leader.data.keys

    def claims(self, cluster: str) -> list[Manifest]:
        claims = self.store.all("PersistentVolumeClaim")
        return [claim for claim in claims if claim["metadata"]["name"].startswith(f"data-{cluster}-")]

    def volume_of(self, claim: Manifest) -> Volume | None:
        return self.kubernetes.nodes.volumes.get(claim["spec"].get("volumeName", ""))

    def data_of(self, claim: Manifest) -> list[Data]:
        return list((self.volume_of(claim) or Volume()).directories.values())

    def migration_helpers(self) -> list[Manifest]:
        return [pod for pod in self.store.all("Pod") if MIGRATION_LABEL in pod["metadata"].get("labels", {})]

    # --- What the operator reports

    def status(self, kind: str, name: str) -> Manifest:
        """Return an object's status, or an empty dict."""
        return dict((self.store.get(kind, name) or {}).get("status") or {})

    def own_objects(self) -> list[Manifest]:
        """Return the objects of the operator's own kinds."""
        return [raw for raw in self.store.all() if raw.get("apiVersion", "").startswith("externaletcd.io/")]

    def describe(self) -> str:
        """Return one line for each of the operator's objects, as `kubectl get` would."""
        lines = []
        for raw in self.own_objects():
            status, suffix = raw.get("status") or {}, " (terminating)" * is_terminating(raw)
            lines.append(
                f"{raw['kind']} {raw['metadata']['name']}{suffix}: {status.get('phase')}: {status.get('message')}"
            )
        return "\n".join(lines)


def cluster_of(name: str) -> str:
    """Return the cluster that the name of a pod or of another object starts with."""
    return name.partition("-")[0]
