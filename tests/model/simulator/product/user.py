"""What people and their tools do to the `ProductWorld`. Each action records the consent that it gives in the ledger."""

import base64
import copy
from collections.abc import Iterable, Mapping
from typing import Any, Literal

from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.base import API_VERSION, ApiModel
from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.migration import EtcdMigration
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.unmanaged import UnmanagedEtcd
from etcd_operator.core.etcd.auth import Action, AuthChange
from etcd_operator.core.kube.names import (
    ACKNOWLEDGE_STRAY_WRITES,
    CLUSTER_LABEL,
    GIVE_UP_PREVIOUS_DATA,
    REPLACE_VOLUME,
    Manifest,
    client_labels,
)
from etcd_operator.core.kube.retained_volumes import PersistentVolume, classify_released, find_handover, find_leftovers
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.kube.views import Claim, KubeObject
from etcd_operator.core.pki.issuing import generate_ca
from kubectl_etcd.model.volumes import binding_patch, check_handover, claim_for, record_patch
from model.simulator.advice import recovery_request
from model.simulator.applied import DELETE_ALL
from model.simulator.issuer import Issuer
from model.simulator.migration_pods import SOURCE_URL
from model.simulator.product.api_servers import FOREIGN_ETCD
from model.simulator.product.backup_store import IDENTITY_SUFFIX
from model.simulator.product.foreign_etcd import HOST, MIRROR
from model.simulator.product.ledger import RestoreIntent
from model.simulator.product.selections import candidates_in
from model.simulator.product.world import (
    CLUSTERS,
    MIGRATION_TARGET,
    NEIGHBORS,
    TENANTS,
    UNMANAGED,
    ProductWorld,
    cluster_of,
)
from model.simulator.restores import Backup
from model.simulator.store import Propagation
from model.simulator.users import log_entry
from support.encryption import KEY_FILE, RECIPIENT, with_consent
from support.fakes.issuers import hierarchy
from support.manifests import is_terminating
from support.merge_patch import merged

ClientCA = Literal["Disabled", "Managed", "Provided", "Issuer", "ClusterIssuer"]
STORE = {"s3": {"bucket": "etcd"}}
MIGRATION = f"{MIGRATION_TARGET}-move"
#: The minutes between two runs of a schedule.
SCHEDULE_MINUTES = 30
_UNSUPPORTED_FLAG = f"--etcd-servers-overrides=/events#{FOREIGN_ETCD}"
_MODELS: Mapping[str, type[ApiModel]] = {
    model.__name__: model
    for model in (
        EtcdCluster,
        EtcdBackup,
        EtcdBackupSchedule,
        EtcdRestore,
        EtcdKeyRestore,
        ApiServerBinding,
        EtcdMigration,
        UnmanagedEtcd,
    )
}

_WRONG_ID = "0123456789abcdef"


class User:
    """Acts through the API server and etcdctl. An action on an object that does not exist does nothing."""

    def __init__(self, world: ProductWorld) -> None:
        self._world = world
        self._store = world.store
        self._ledger = world.ledger
        #: The spec that the user last applied or edited, by kind and name. It outlives the object, as in Git.
        self.specs: dict[tuple[str, str], Manifest] = {}
        #: The clusters that were deleted with `--cascade=orphan`.
        self._orphaned: set[str] = set()
        self._confirmed_ids: list[str] = []

    # --- Any kind

    def create(self, kind: str, name: str, spec: Manifest, annotations: Mapping[str, str] | None = None) -> bool:
        """Create an object with the defaults of its CRD. Return False if it exists or its namespace is terminating."""
        namespace = cluster_of(name) if cluster_of(name) in TENANTS else (CLUSTERS | UNMANAGED)[cluster_of(name)]
        if self._store.get(kind, name) or is_terminating(self._store.get("Namespace", namespace)):
            return False
        metadata = {"name": name, "namespace": namespace, "annotations": dict(annotations or {})}
        created = self._store.create(
            _with_defaults({"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
        )
        previous = self.specs.get((kind, name), {})
        self.specs[kind, name] = copy.deepcopy(created["spec"])
        if kind == "EtcdCluster":
            source = created["spec"]["bootstrap"].get("from")
            # A source without a point asks for the latest data at each rebuild, even if it has stayed in the manifest.
            is_latest = source is not None and source.keys() <= {"scheduleRef", "store"}
            if is_latest or source not in (None, previous.get("bootstrap", {}).get("from")):
                self._ledger.chosen_backups.add(name)
            self._create_secrets(name)
            self._orphaned.discard(name)
        self._record_intent(created, is_new=True)
        return True

    def edit(self, kind: str, name: str, **patch: Any) -> None:
        """Merge fields into an object's spec. None removes a field."""
        if live := self._store.get(kind, name):
            spec = _with_defaults({**live, "spec": merged(copy.deepcopy(live["spec"]), patch)})["spec"]
            if spec != live["spec"]:
                live["spec"] = spec
                live["metadata"]["generation"] += 1
                self._record_field_manager(live, patch)
                self.specs[kind, name] = copy.deepcopy(spec)
                self._record_intent(self._store.touch(live), is_new=False)

    def _record_field_manager(self, live: Manifest, patch: Manifest) -> None:
        """Date the change as the API server does if each top-level field has its own manager."""
        manager, fields = ",".join(patch), {"f:spec": _field_set(patch)}
        others = [entry for entry in live["metadata"].get("managedFields", ()) if entry["manager"] != manager]
        entry = {"manager": manager, "time": timestamp(self._world.now), "fieldsV1": fields}
        live["metadata"]["managedFields"] = [*others, entry]

    def annotate(self, kind: str, name: str, annotation: str, value: str | None = "") -> None:
        """Set an annotation, by default to a new value."""
        if self._store.get(kind, name):
            value = str(self._store.version) if value == "" else value
            self._store.patch(kind, name, {"metadata": {"annotations": {annotation: value}}})

    def request_new_volume(self, member: str) -> None:
        """Do what `kubectl etcd replace` does."""
        if claim := self._store.get("PersistentVolumeClaim", f"data-{member}"):
            request = f"{claim['metadata']['uid']}/{self._store.version}"
            self.annotate("EtcdCluster", cluster_of(member), REPLACE_VOLUME, request)

    def delete(self, kind: str, name: str, propagation: Propagation = "Background") -> None:
        if (live := self._store.get(kind, name)) and not is_terminating(live):
            if kind == "EtcdCluster":
                self._orphaned |= {name} if propagation == "Orphan" else set()
                self._record_deletion_policy(live, is_deleted=True)
            if kind == "EtcdBackup" and live["spec"].get("deletionPolicy") == "Delete":
                self._ledger.deletable_backups.add(name)
            self._store.delete(kind, name, propagation=propagation)

    def remove_finalizers(self, kind: str, name: str) -> None:
        """Force the end of a deletion that waits."""
        if (live := self._store.get(kind, name)) and is_terminating(live):
            self._store.patch(kind, name, {"metadata": {"finalizers": []}})

    def apply_again(self, kind: str, name: str) -> None:
        """Create a deleted object from its last spec, as a GitOps tool does."""
        if (kind, name) in self.specs:
            self.create(kind, name, self.specs[kind, name])

    def delete_namespace(self, namespace: str) -> None:
        for raw in self._store.contents(namespace):
            if raw["kind"] == "EtcdBackup":
                self.delete("EtcdBackup", raw["metadata"]["name"])
        self._ledger.deletable_volumes |= {name for name in CLUSTERS if CLUSTERS[name] == namespace}
        self._ledger.of_tenant.pop(namespace, None)
        self._ledger.bound_tenants.discard(namespace)
        self._ledger.switched_tenants.discard(namespace)
        self._store.delete_namespace(namespace)

    def _record_intent(self, raw: Manifest, *, is_new: bool) -> None:
        name, cluster = raw["metadata"]["name"], cluster_of(raw["metadata"]["name"])
        keys = frozenset(self._ledger.of_cluster[cluster])
        match raw["kind"]:
            case "EtcdCluster":
                self._record_deletion_policy(raw, is_deleted=is_terminating(raw))
            case "EtcdBackup" if is_new and not raw["metadata"]["annotations"]:
                self._ledger.backup_requests[raw["metadata"]["uid"]] = keys
            case "EtcdBackup" if raw["spec"]["deletionPolicy"] == "Retain":
                self._ledger.deletable_backups.discard(name)
            case "EtcdBackupSchedule":
                keep_last = raw["spec"].get("retention", {}).get("keepLast", 1)
                self._ledger.fewest_backups[cluster] = min(
                    keep_last, self._ledger.fewest_backups.get(cluster, keep_last)
                )
            case "UnmanagedEtcd" if raw["spec"]["allowUndelete"]:
                self._ledger.undelete_allowed.add(name)
            case "EtcdRestore":
                restore = EtcdRestore.model_validate(raw)
                uid = (self._store.get("EtcdCluster", cluster) or {"metadata": {"uid": ""}})["metadata"]["uid"]
                intent = RestoreIntent(requested_at=self._world.now, cluster_uid=uid, keys=keys)
                previous = self._ledger.restores.get(restore.request_id)
                intent.has_run = not is_new and previous is not None and previous.has_run
                self._ledger.restores[restore.request_id] = intent

    def _record_deletion_policy(self, cluster: Manifest, *, is_deleted: bool) -> None:
        name = cluster["metadata"]["name"]
        self._ledger.deletable_volumes.discard(name)
        if is_deleted and cluster["spec"]["storage"]["deletionPolicy"] == "Delete" and name not in self._orphaned:
            self._ledger.deletable_volumes.add(name)

    # --- EtcdClusters

    def create_cluster(self, name: str, client_ca: ClientCA = "Disabled", **fields: Any) -> None:
        """Create a cluster that both tenants may bind to. `fields` are merged into its spec."""
        peer = {"mode": "Disabled" if client_ca == "Disabled" else "Managed"}
        tls = {"peer": peer, "client": {**self.client_tls(name, client_ca), "rotationGracePeriod": "5s"}}
        spec = {"members": 1, "tls": tls, "proxy": {"enabled": False}, "bindingNamespaces": list(TENANTS)}
        spec["accessControl"] = {"allowRootForBindings": True}
        self.create("EtcdCluster", name, merged(spec, fields))

    def create_neighbor(self, cluster: str, **fields: Any) -> None:
        """Create the other cluster of the namespace, with the same CA, access control and tenants as this one."""
        spec = self.specs["EtcdCluster", cluster]
        shared = {field: copy.deepcopy(spec[field]) for field in ("tls", "accessControl", "bindingNamespaces", "proxy")}
        self.create_cluster(NEIGHBORS[cluster], **shared, **fields)

    def replace_provided_ca(self, cluster: str) -> None:
        ca = generate_ca(cluster, self._world.now)
        self._create_secret(f"{cluster}-own-ca", {"tls.crt": ca.cert_pem, "tls.key": ca.key_pem})

    def replace_password(self, cluster: str) -> Manifest:
        """Store a new password, and return the reference to its Secret."""
        self._create_secret(f"{cluster}-password", {"password": str(self._world.now).encode()})
        return {"name": f"{cluster}-password"}

    def client_tls(self, cluster: str, client_ca: ClientCA) -> Manifest:
        """Return the fields of `spec.tls.client` that select a CA. Both clusters name the same ClusterIssuer."""
        fields: Manifest = {"mode": client_ca, "secretRef": None, "issuerRef": None}
        if client_ca == "Provided":
            fields["secretRef"] = {"name": f"{cluster}-own-ca"}
        elif client_ca in ("Issuer", "ClusterIssuer"):
            issuer = cluster if client_ca == "Issuer" else "shared"
            if issuer not in self._world.issuers:
                self._world.issuers[issuer] = Issuer(hierarchy(self._world.now))
            fields |= {"mode": "Issuer", "issuerRef": {"name": issuer, "kind": client_ca}, "allowClusterIssuer": True}
        return fields

    def _create_secrets(self, cluster: str) -> None:
        """Create the user's own Secrets, unless they exist."""
        if self._store.get("Secret", f"{cluster}-own-ca") is None:
            self.replace_provided_ca(cluster)
            self.replace_password(cluster)
            self._create_secret(cluster + IDENTITY_SUFFIX, {"key.txt": KEY_FILE.encode()})

    def _create_secret(self, name: str, data: Mapping[str, bytes]) -> None:
        metadata = {"name": name, "namespace": CLUSTERS[cluster_of(name)]}
        encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
        if not is_terminating(self._store.get("Namespace", metadata["namespace"])):
            self._store.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": encoded})

    def delete_claims(self, cluster: str) -> None:
        """Delete the claims of a deleted or stopped cluster. With `deletionPolicy: Retain`, their volumes stay."""
        self._ledger.deletable_volumes.add(cluster)
        for raw in self._world.claims(cluster):
            self._store.delete(raw["kind"], raw["metadata"]["name"])

    def delete_data(self, cluster: str) -> None:
        """Delete the claims and volumes of a deleted cluster, and whatever else it has left behind."""
        if self._store.get("EtcdCluster", cluster) is None:
            self._ledger.deletable_volumes.add(cluster)
            self.delete_volumes(volume.name for volume in self._volumes(cluster))
            for raw in self._store.all(labels={CLUSTER_LABEL: cluster}):
                self._store.delete(raw["kind"], raw["metadata"]["name"])

    def delete_volumes(self, names: Iterable[str]) -> None:
        for name in names:
            self._store.patch("PersistentVolume", name, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})

    def leftovers(self, cluster: str) -> dict[str, str]:
        """Return the states that `kubectl etcd volumes` shows, by volume name."""
        return {volume.name: state.value for volume, state in classify_released(self._volumes(cluster))}

    def adopt_volumes(self, cluster: str, count: int | None = None) -> None:
        """Do what `kubectl etcd adopt-volumes` does, for the first `count` volumes."""
        claims = Claim.by_name(self._world.claims(cluster))
        volumes = find_handover(find_leftovers(self._volumes(cluster), claims.values()), claims.values())
        check_handover(cluster, volumes, claims, KubeObject.optional(self._store.get("ConfigMap", f"{cluster}-config")))
        for name, volume in sorted(volumes.items())[:count]:
            if claim := claims.get(name):
                self._store.patch("PersistentVolumeClaim", name, record_patch(volume, claim))
            else:
                claim = Claim(self._store.create(claim_for(volume, cluster)))
            self._store.patch("PersistentVolume", volume.name, binding_patch(volume, claim))

    def _volumes(self, cluster: str) -> list[PersistentVolume]:
        labels = client_labels(CLUSTERS[cluster], cluster)
        return [PersistentVolume(raw) for raw in self._store.all("PersistentVolume", labels)]

    def recover(self, cluster: str, member: str, *, accept_data_loss: bool = False) -> None:
        """Request a quorum recovery. That is consent only during an outage."""
        if not self._world.kubernetes.service_backends(cluster):
            self._ledger.recoveries.add(cluster)
        request = recovery_request(self._store.get("EtcdCluster", cluster), member, accept_data_loss=accept_data_loss)
        self._confirmed_ids.append(request["confirm"] or _WRONG_ID)
        self.edit("EtcdCluster", cluster, recovery=request)

    def withdraw_recovery(self, cluster: str) -> None:
        self.edit("EtcdCluster", cluster, recovery={"forceFrom": None, "confirm": None, "acceptDataLoss": None})

    def confirm_cutover(self) -> None:
        """Request the cutover of the migration with the ID in its status, if there is one."""
        if cutover_id := self._world.status("EtcdMigration", MIGRATION).get("cutoverID"):
            self._confirmed_ids.append(cutover_id)
            self.edit("EtcdMigration", MIGRATION, confirm=cutover_id)

    def invalid_ids(self, shown_id: str | None) -> list[str]:
        """Return a typo, and the IDs that were confirmed for any object before the status showed this one."""
        return [_WRONG_ID, *(used for used in self._confirmed_ids if used != shown_id)]

    # --- UnmanagedEtcds

    def describe_foreign_etcd(self, name: str = HOST, **fields: Any) -> None:
        self.create("UnmanagedEtcd", name, {"endpoints": self._world.foreign.urls, **fields})

    def describe_as_unmanaged(self, cluster: str, **fields: Any) -> None:
        """Create the UnmanagedEtcd `MIRROR` with the addresses and the root certificate of an EtcdCluster."""
        urls = self._world.status("EtcdCluster", cluster)["endpoints"]["members"]
        tls = {"tlsRef": {"name": f"{cluster}-client"}} if urls[0].startswith("https:") else {}
        self.create("UnmanagedEtcd", MIRROR, {"endpoints": urls, **tls, **fields})

    # --- etcdctl

    def fill(self, cluster: str, keys: int) -> None:
        for _ in range(keys):
            self._world.write(cluster)

    def delete_all_keys(self, cluster: str) -> None:
        if (leader := self._world.leader(cluster)) and self._world.etcd.passes_readiness(leader):
            self._ledger.give_up(leader.data.keys)
            self._ledger.wiped_keys |= leader.data.keys
            self._world.etcd.append(leader, DELETE_ALL)

    def add_root_user(self, cluster: str, name: str) -> None:
        """Add an etcd user with the role root."""
        leader = self._world.leader(cluster)
        if leader and self._world.etcd.passes_readiness(leader) and name not in leader.data.applied.users.users:
            for change in (AuthChange(Action.ADD_USER, name), AuthChange(Action.GRANT_ROLE, name, "root")):
                self._world.etcd.append(leader, log_entry(change))

    def add_role(self, cluster: str, role: str) -> None:
        self.change_auth(cluster, AuthChange(Action.ADD_ROLE, role=role))

    def change_auth(self, cluster: str, change: AuthChange) -> None:
        leader = self._world.leader(cluster)
        assert leader is not None
        self._world.etcd.append(leader, log_entry(change))

    # --- Backups and restores

    def back_up(self, name: str, *, encrypted: bool = False, **fields: Any) -> None:
        self.create("EtcdBackup", name, with_consent({**_backup_spec(name, encrypted=encrypted), **fields}))

    def export_and_import(self, kind: str, name: str) -> None:
        """Replace an object with a copy that has its annotations and no status, as Velero does."""
        live = self._store.get(kind, name)
        if live and not live["metadata"].get("finalizers") and live["metadata"].get("annotations"):
            self._store.delete(kind, name)
            exported = {
                key: live["metadata"][key]
                for key in ("name", "namespace", "labels", "annotations")
                if key in live["metadata"]
            }
            self._store.create({"apiVersion": API_VERSION, "kind": kind, "metadata": exported, "spec": live["spec"]})

    def schedule(self, cluster: str, keep_last: int, *, encrypted: bool = False, **fields: Any) -> None:
        name = f"{cluster}-auto"
        spec = {"schedule": f"*/{SCHEDULE_MINUTES} * * * *", "retention": {"keepLast": keep_last}}
        backup = _backup_spec(name, encrypted=encrypted)
        if encrypted and fields.get("verify") == "Restore":  # The CRD requires the private key for a test restore.
            backup["encryption"]["identityRef"] = {"name": cluster + IDENTITY_SUFFIX}
        self.create("EtcdBackupSchedule", name, with_consent({**backup, **spec, **fields}))

    def restore(self, name: str, source: Manifest, kind: str = "EtcdRestore", **fields: Any) -> None:
        """Restore into the cluster that the name starts with. `source` is the value of `spec.from`."""
        cluster = cluster_of(name)
        if kind == "EtcdRestore":
            self.record_choice(cluster, source)
        self.create(
            kind, name, {"clusterRef": _reference_to(cluster), **self._source_fields(cluster, source), **fields}
        )

    def roll_back(self, restore: str, name: str = "", **fields: Any) -> str:
        """Create the EtcdRestore that undoes another one, and return its name."""
        name = name or f"{restore}-undo"
        spec = {"clusterRef": {"name": cluster_of(restore)}, "from": {"beforeRestore": restore}, **fields}
        self.create("EtcdRestore", name, spec)
        return name

    def record_choice(self, cluster: str, source: Manifest) -> None:
        if "revision" in source and (stored := self._world.bucket.backups.get(source.get("name", ""))):
            timelines, cluster_id = self._world.timelines, stored.manifest.cluster_id
            if point := timelines.point_of(cluster_id, source["revision"]):
                cluster_id = point.timeline.cluster_id
            timelines.choices.setdefault((cluster, cluster_id, source["revision"]), self._world.now)

    def _source_fields(self, cluster: str, source: Manifest) -> Manifest:
        stored = self._world.bucket.backups.values()
        if any(backup.manifest.recipients and backup.manifest.cluster == cluster for backup in stored):
            return {"from": source, "decryption": {"identityRef": {"name": cluster + IDENTITY_SUFFIX}}}
        return {"from": source}

    def restore_keys(self, name: str, source: Manifest, prefix: str = "/app", **fields: Any) -> None:
        self.restore(name, source, "EtcdKeyRestore", keys={"prefix": prefix}, **fields)

    def confirm_key_restore(self, name: str) -> None:
        raw = self._store.get("EtcdKeyRestore", name)
        if raw and raw.get("status", {}).get("phase") == "AwaitingConfirmation":
            keys = frozenset(self._ledger.written_to[cluster_of(name)])
            self._ledger.key_restores[raw["metadata"]["uid"]] = (self._world.now, keys)
            self.edit("EtcdKeyRestore", name, confirm=raw["status"]["preview"]["id"])

    def restore_foreign_data(self, name: str, *, keys: int, is_import: bool, **fields: Any) -> None:
        self.restore(name, self.provide_foreign_data(name, keys=keys, is_import=is_import), **fields)

    def provide_foreign_data(self, name: str, *, keys: int, is_import: bool) -> Manifest:
        """Return the source for a snapshot file, or for a backup of an etcd cluster in another Kubernetes cluster."""
        entries = tuple(f"put /{name}/{number}" for number in range(keys))
        content = Backup(entries, revision=keys + 1, version="3.5", cluster_id="" if is_import else "f0f0")
        stored = self._world.kubernetes.backups
        (stored.files if is_import else stored.by_name)[name] = content
        reference = {"snapshot": {"path": name}} if is_import else {"name": name}
        return {"store": STORE, **reference}

    def rebuild(self, cluster: str, source: Manifest | None) -> None:
        """Create a deleted cluster again, with its last spec and with `source` as `spec.bootstrap.from`."""
        spec = {
            **self.specs["EtcdCluster", cluster],
            "paused": False,
            "hibernation": {"enabled": False, "allowDisruption": False},
        }
        spec["bootstrap"] = self._source_fields(cluster, source) if source else {}
        if self.create("EtcdCluster", cluster, spec) and source:
            self._ledger.chosen_backups.add(cluster)
            self.record_choice(cluster, source)

    def candidates(self, kind: str, name: str) -> list[Manifest]:
        """Return a source for each candidate that the status of a refused restore or bootstrap prints."""
        raw = self._store.get(kind, name)
        source = (raw["spec"]["bootstrap"] if kind == "EtcdCluster" else raw["spec"]).get("from", {}) if raw else {}
        place = {field: source[field] for field in ("scheduleRef", "store") if field in source}
        printed = candidates_in(self._world.status(kind, name).get("message", "")) if place else []
        return [{**place, "name": backup, "revision": revision} for backup, revision in printed]

    def correct_bootstrap(self, cluster: str, source: Manifest) -> None:
        """Replace the source of a cluster that has not started."""
        self._ledger.chosen_backups.add(cluster)
        self.record_choice(cluster, source)
        fields = self._source_fields(cluster, source)
        cleared = dict.fromkeys(self.specs["EtcdCluster", cluster]["bootstrap"].get("from", ()))
        self.edit("EtcdCluster", cluster, bootstrap={**fields, "from": {**cleared, **source}})

    # --- Tenants

    def bind(self, tenant: str, cluster: str, **fields: Any) -> None:
        reference = {"name": cluster, "namespace": CLUSTERS[cluster]}
        spec = {"clusterRef": reference, "prefix": f"/{tenant}", "target": {"deployment": {"name": tenant}}, **fields}
        if self.create("ApiServerBinding", tenant, spec) and spec.get("allowDifferentData"):
            self._ledger.leaving_old_etcd.add(tenant)

    def separate_events(self, binding: str, *, enabled: bool = True) -> None:
        """Store Events in the neighbor of the binding's cluster, or stop that."""
        if live := self._store.get("ApiServerBinding", binding):
            overrides = overrides_for(live["spec"]["clusterRef"]["name"]) if enabled else []
            self.edit("ApiServerBinding", binding, overrides=overrides)

    def bind_second_api_server(self, tenant: str, **fields: Any) -> None:
        """Create the manual binding `TENANT-second` with the cluster, prefix and overrides of the tenant's binding."""
        if live := self._store.get("ApiServerBinding", tenant):
            same = {field: copy.deepcopy(live["spec"][field]) for field in ("clusterRef", "prefix", "overrides")}
            self.create("ApiServerBinding", f"{tenant}-second", {**same, "target": {"manual": {}}, **fields})

    def sync_api_server(self, tenant: str) -> None:
        """Apply the tenant's Deployment from Git."""
        api_server = self._world.api_servers[tenant]
        if not is_terminating(self._store.get("Namespace", tenant)):
            if tenant in self._ledger.switched_tenants:
                self._ledger.leaving_old_etcd.discard(tenant)
            api_server.sync_from_git()

    def toggle_unsupported_flag(self, tenant: str) -> None:
        """Add --etcd-servers-overrides to the tenant's Deployment, or remove it."""
        if deployment := self._world.api_servers[tenant].deployment:
            (container,) = deployment["spec"]["template"]["spec"]["containers"]
            arguments = [argument for argument in container["args"] if argument != _UNSUPPORTED_FLAG]
            if arguments == container["args"]:
                arguments.append(_UNSUPPORTED_FLAG)
            template = {"spec": {"containers": [{**container, "args": arguments}]}}
            self._store.patch("Deployment", tenant, {"spec": {"template": template}})

    def scale_api_server(self, tenant: str, replicas: int) -> None:
        if self._world.api_servers[tenant].deployment:
            self._store.patch("Deployment", tenant, {"spec": {"replicas": replicas}})

    # --- Consent that a status asks for

    def acknowledge_stray_writes(self, tenant: str) -> None:
        if incident := self._world.status("ApiServerBinding", tenant).get("strayWrites"):
            self._ledger.leaving_old_etcd.add(tenant)
            self.annotate("ApiServerBinding", tenant, ACKNOWLEDGE_STRAY_WRITES, incident["id"])

    def accept_other_data(self, cluster: str) -> None:
        """Give up what the tenants wrote to earlier EtcdClusters of this name."""
        if live := self._store.get("EtcdCluster", cluster):
            self._ledger.give_up(self._ledger.written_to[cluster] - self._ledger.of_cluster[cluster])
            self.annotate("EtcdCluster", cluster, GIVE_UP_PREVIOUS_DATA, live["metadata"]["uid"])

    def accept(self, cluster: str, **fields: Any) -> str:
        """Do what `kubectl etcd accept` does, and return the name of the EtcdBackup."""
        name, status = f"{cluster}-accept{self._store.version}", self._world.status("EtcdCluster", cluster)
        is_encrypted = "encryption" in self.specs.get(("EtcdBackupSchedule", f"{cluster}-auto"), {})
        is_available = EtcdClusterStatus.model_validate(status).is_available
        if cluster in UNMANAGED:
            status = self._world.status("UnmanagedEtcd", cluster)
            is_available = status.get("phase") in ("Ready", "Degraded")
        if is_available:
            self.back_up(name, encrypted=is_encrypted, acceptClusterID=status["clusterID"], **fields)
        return name

    # --- Migrations

    def create_migration(self) -> None:
        self._create_secret(f"{MIGRATION}-tls", dict.fromkeys(("ca.crt", "tls.crt", "tls.key"), b"a"))
        source = {"endpoints": [SOURCE_URL], "tlsRef": {"name": f"{MIGRATION}-tls"}}
        self.create("EtcdMigration", MIGRATION, {"source": source, "clusterRef": {"name": MIGRATION_TARGET}})


def overrides_for(cluster: str) -> list[Manifest]:
    """Return the `spec.overrides` that stores Events in the neighbor of a cluster."""
    return [{"resource": "events", "clusterRef": {"name": NEIGHBORS[cluster]}}]


def _field_set(patch: object) -> Manifest:
    """Return the fields that a merge patch sets, in the format of `managedFields`."""
    fields = patch if isinstance(patch, dict) else {}
    return {f"f:{name}": _field_set(value) for name, value in fields.items() if value is not None}


def _backup_spec(name: str, *, encrypted: bool) -> Manifest:
    encryption = {"encryption": {"recipients": [RECIPIENT]}} if encrypted else {}
    return {"clusterRef": _reference_to(cluster_of(name)), "store": STORE, **encryption}


def _reference_to(name: str) -> Manifest:
    return {"kind": "UnmanagedEtcd", "name": name} if name in UNMANAGED else {"name": name}


def _with_defaults(raw: Manifest) -> Manifest:
    parsed = _MODELS[raw["kind"]].model_validate({**raw, "status": {}})
    return {**raw, "spec": parsed.model_dump(by_alias=True, exclude_none=True, mode="json")["spec"]}
