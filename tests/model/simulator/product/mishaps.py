"""The faults, mistakes and actions of other tools that a random history puts between and into its operations."""

import copy
from collections.abc import Set
from datetime import timedelta
from typing import get_args

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.store.metadata import manifest_name
from model.simulator.kubernetes import NODE_NAMES
from model.simulator.operator import Fault
from model.simulator.product.operations import Action, Scene, choose_backup, choose_place, have_stored_data
from model.simulator.product.promises import READER
from model.simulator.product.timelines import Holdings, Point
from model.simulator.product.user import STORE
from model.simulator.product.work_queue import WATCHED
from model.simulator.product.world import TENANTS, cluster_of

_CLOCK_OFFSETS = (timedelta(minutes=1), timedelta(minutes=-1), timedelta(hours=5), timedelta(days=-3))
#: The kinds that refer to a cluster.
_DEPENDENT_KINDS = (
    "ApiServerBinding",
    "EtcdBackup",
    "EtcdBackupSchedule",
    "EtcdRestore",
    "EtcdKeyRestore",
    "EtcdMigration",
)


def _fail_writes(scene: Scene) -> None:
    scene.world.queue.faults = {scene.random.randint(1, 12): scene.random.choice(get_args(Fault)) for _ in range(3)}


def _break_controllers(scene: Scene) -> None:
    operator = scene.world.operator
    operator.buggy_kinds = set(scene.random.sample(list(operator.controllers), 3))


def _break_watch(scene: Scene) -> None:
    watches = scene.world.operator.watches
    fault = scene.random.choice([watches.lagging.add, watches.lose_events, watches.fail])
    scene.world.step()  # After a crash, the next step starts the watches.
    if watches is scene.world.operator.watches and not scene.world.is_operator_down:
        fault(scene.random.choice(sorted(WATCHED)))


def _hang_issuers(scene: Scene) -> None:
    for issuer in scene.world.issuers.values():
        issuer.is_up = False


def _hang_recorders(scene: Scene) -> None:
    scene.world.recorders.hang = True


def _hang_rollouts(scene: Scene) -> None:
    for api_server in scene.world.api_servers.values():
        api_server.is_rollout_stuck = True


def _cut_off_source(scene: Scene) -> None:
    scene.world.source.is_reachable = False


def _toggle_object_lock(scene: Scene) -> None:
    bucket = scene.world.bucket
    bucket.lock_period = None if bucket.lock_period else timedelta(hours=scene.random.choice([1, 48]))


def _change_store_settings(scene: Scene) -> None:
    """Change how the same bucket is reached. None removes a field."""
    choices: dict[str, list[str | None]] = {
        "proxyURL": [None, "http://proxy:3128"],
        "checksum": [None, "SHA256", "None"],
        "storageClass": [None, "STANDARD_IA"],
        "serverSideEncryption": [None, "AES256", "aws:kms"],
    }
    settings = {field: scene.random.choice(values) for field, values in choices.items()}
    settings["kmsKeyID"] = "alias/etcd" if settings["serverSideEncryption"] == "aws:kms" else None
    scene.world.user.edit("EtcdBackupSchedule", f"{scene.cluster}-auto", store={"s3": settings})


def _toggle_key_read_timeouts(scene: Scene) -> None:
    scene.world.jobs.key_reads_time_out = not scene.world.jobs.key_reads_time_out


def _outage(scene: Scene) -> None:
    scene.world.faults.outage(scene.cluster)
    scene.world.run(5, seconds=15)


def _cut_power(scene: Scene) -> None:
    """Damage some voters, but not all."""
    voters = [process.name for process in scene.world.members(scene.cluster) if process.data.may_campaign]
    scene.world.faults.cut_power(scene.cluster, scene.random.sample(voters, scene.random.randrange(len(voters) or 1)))
    scene.world.run(5, seconds=15)


def _fail_dns(scene: Scene) -> None:
    """Running members keep their connections, so one member also restarts."""
    scene.world.etcd.is_dns_down = True
    scene.world.store.delete("Pod", scene.any_member())


def _fill_claim_quota(scene: Scene) -> None:
    scene.world.kubernetes.max_claims = len(scene.world.store.all("PersistentVolumeClaim"))


def _attach_slowly(scene: Scene) -> None:
    """Only new pods are affected, so one member also restarts."""
    scene.world.kubernetes.attach_time = scene.random.choice([timedelta(seconds=90), timedelta.max])
    scene.world.kubernetes.warns_while_attaching = scene.chance()
    scene.world.store.delete("Pod", scene.any_member())


def _exit_slowly(scene: Scene) -> None:
    scene.world.kubernetes.exit_delay = timedelta(seconds=scene.random.choice([2, 5]))


def _any_dependent(scene: Scene) -> Manifest | None:
    by_kind = [objects for kind in _DEPENDENT_KINDS if (objects := scene.objects(kind))]
    return scene.random.choice(scene.random.choice(by_kind)) if by_kind else None


def _delete_and_apply_again(scene: Scene) -> None:
    if raw := _any_dependent(scene):
        scene.world.user.delete(raw["kind"], raw["metadata"]["name"])
        scene.world.run(scene.random.choice([0, 1, 6]))
        scene.world.user.apply_again(raw["kind"], raw["metadata"]["name"])


def _delete_dependent(scene: Scene) -> None:
    if raw := _any_dependent(scene):
        scene.world.user.delete(raw["kind"], raw["metadata"]["name"])


def _export_and_import(scene: Scene) -> None:
    for kind in ("EtcdBackup", "EtcdRestore"):
        for name in scene.names(kind, "Completed"):
            scene.world.user.export_and_import(kind, name)


def _recreate_cluster(scene: Scene) -> None:
    """Delete the cluster without waiting for anything, and apply it again, with or without its claims."""
    user = scene.world.user
    user.delete("EtcdCluster", scene.cluster)
    scene.world.run(scene.random.choice([0, 3]))
    user.remove_finalizers("EtcdCluster", scene.cluster)
    scene.world.run(3)
    if scene.chance():
        user.delete_data(scene.cluster)
        scene.world.run(2)
    user.apply_again("EtcdCluster", scene.cluster)


def _toggle_binding_namespace(scene: Scene) -> None:
    allowed = set(scene.spec.binding_namespaces) ^ {scene.random.choice(TENANTS)}
    scene.edit(bindingNamespaces=sorted(allowed))


def _toggle_unsupported_flag(scene: Scene) -> None:
    scene.world.user.toggle_unsupported_flag(scene.random.choice(scene.tenants or TENANTS))


def allow_shared_prefix(scene: Scene) -> None:
    """Add a second API server, and let each of the two bindings opt in or out."""
    user, tenant = scene.world.user, scene.random.choice(scene.tenants or TENANTS)
    user.bind_second_api_server(tenant)
    for name in (tenant, f"{tenant}-second"):
        user.edit("ApiServerBinding", name, allowSharedPrefix=scene.chance(0.7))


def _add_foreign_user(scene: Scene) -> None:
    # An administrator who adds a user for an existing certificate grants that access deliberately.
    if scene.world.store.get("Secret", f"{scene.cluster}-client-{READER}") is None and not scene.spec.clients:
        scene.world.user.add_root_user(scene.cluster, READER)


def _delete_all_keys(scene: Scene) -> None:
    keys = len(scene.world.ledger.of_cluster[scene.cluster])
    scene.world.user.delete_all_keys(scene.cluster)
    if scene.chance():
        scene.world.user.fill(scene.cluster, keys)
    if scene.names("EtcdBackupSchedule"):
        scene.world.wait_for_scheduled_backups(2)


def _restore_foreign_data(*, is_import: bool) -> Action:
    def act(scene: Scene) -> None:
        keys = len(scene.world.ledger.of_cluster[scene.cluster]) + 1
        scene.world.user.restore_foreign_data(scene.new_name("foreign"), keys=keys, is_import=is_import)
        if scene.names("EtcdBackupSchedule"):
            scene.world.run(30)
            scene.world.wait_for_scheduled_backups(2)

    return act


def _damage_segment(scene: Scene) -> None:
    if names := scene.world.bucket.segment_names():
        scene.world.bucket.damage(scene.random.choice(names))


def _lose_stored_objects(scene: Scene) -> None:
    """Lose a base, one of its two files, or some consecutive segments. Recent objects matter most."""
    have_stored_data(scene)
    bucket = scene.world.bucket
    choices = [bucket.segment_names()[-scene.random.randint(1, 6) :][:2]]
    for backup in list(bucket.intact_backups())[-2:]:
        manifest, data = manifest_name(backup.manifest.name), backup.manifest.data_name
        choices += [[manifest], [data], [manifest, data]]
    bucket.lose(*scene.random.choice(choices))


def _roll_back_volumes(scene: Scene) -> None:
    """Lose some writes, which the store may have. Clients then write past the lost revisions."""
    world, cluster = scene.world, scene.cluster
    have_stored_data(scene)
    if not world.leader(cluster):
        return
    directories = _data_directories(scene)
    roll_back = world.faults.snapshot_volumes(cluster)
    world.user.fill(cluster, 30)
    world.run(5, seconds=3)
    world.wait_for_scheduled_backups(scene.random.choice([0, 1, 1]))
    if _data_directories(scene) != directories:
        return  # The claims' annotations and the cluster's record would have to be rolled back too.
    recorded = _recorded_keys_by_base(scene)
    lost = roll_back()
    if scene.chance(0.5):
        world.faults.recreate_claims(cluster, with_annotations=scene.chance(0.5))
    world.faults.repair_operator()
    if scene.chance(0.4):
        world.faults.stop_operator()
    world.recorders.hang = scene.chance(0.3)
    world.run(10)
    new_keys = scene.random.choice([0, 60])
    if not (world.is_operator_down and new_keys):  # Writes that pass the lost revisions unseen hide the rollback.
        _note_backups_ahead_of_etcd(scene, lost)
    world.user.fill(cluster, new_keys)
    world.faults.repair_operator()
    if scene.chance(0.3):
        world.faults.kill_recorders()
    world.recorders.hang = False
    world.run(10)
    if world.leader(cluster) and world.status("EtcdBackupSchedule", f"{cluster}-auto").get("recoveryWindows"):
        for serial, keys in recorded.items():
            world.ledger.rolled_back_in[serial] |= lost & keys
    world.wait_for_scheduled_backups(scene.random.choice([0, 3]))


def _recorded_keys_by_base(scene: Scene) -> dict[int, frozenset[str]]:
    """Return the keys of the last recorded point, by the serial of each backup from which a replay reaches it."""
    world, holdings = scene.world, Holdings(scene.world.bucket)
    timeline = world.timelines.by_id.get(scene.status.get("clusterID", ""))
    if timeline is None or world.recorders.compacted:
        return {}
    point = Point(timeline, holdings.last_seen_revision(timeline))
    own = (base for base in holdings.bases_for(point) if base.manifest.cluster_id == timeline.cluster_id)
    return {base.serial: timeline.keys_at(point.revision) for base in own}


def _note_backups_ahead_of_etcd(scene: Scene, lost: Set[str]) -> None:
    world = scene.world
    leader = world.leader(scene.cluster)
    for raw in scene.objects("EtcdBackup"):
        stored = world.bucket.backups.get(raw["metadata"]["name"])
        if leader and stored and raw.get("status", {}).get("revision", 0) > leader.data.revision:
            world.ledger.rolled_back_in[stored.serial] |= lost & stored.keys


def _data_directories(scene: Scene) -> list[tuple[int, int, object, bool]]:
    """Return what identifies each data directory of the cluster, its member list, and its authentication."""
    directories = (data for claim in scene.world.claims(scene.cluster) for data in scene.world.data_of(claim))
    return [
        (data.cluster_id, data.member_id, copy.deepcopy(data.membership), data.applied.auth_enabled)
        for data in directories
    ]


def _move_volumes(scene: Scene) -> None:
    have_stored_data(scene)
    scene.world.faults.move_volumes()
    scene.world.wait_for_scheduled_backups(scene.random.choice([0, 2]))


def _run_other_site(scene: Scene, source: Manifest | None) -> None:
    """Let the same manifests write to the store from another Kubernetes cluster, at most until the faults end."""
    world = scene.world
    world.close_other_sites()
    world.are_other_sites_faster = scene.chance()
    world.open_site(scene.cluster, source)
    world.run(20, seconds=3)
    world.wait_for_scheduled_backups(1)
    if scene.chance():
        world.close_other_sites()
        world.wait_for_scheduled_backups(scene.random.choice([0, 1]))


def _drill(scene: Scene) -> None:
    have_stored_data(scene)
    source = choose_backup(scene) if scene.chance(0.4) else choose_place(scene)
    _run_other_site(scene, source)


def _add_second_writer(scene: Scene) -> None:
    have_stored_data(scene)
    _run_other_site(scene, None)


def _lose_all_objects(scene: Scene, source: Manifest | None = None) -> None:
    """Apply the manifests again afterward, sometimes after a failover. The cluster may get a source in Git first."""
    world, user = scene.world, scene.world.user
    if world.source.fences and not world.ledger.has_migrated:
        return  # Only the source's administrator could lift that fence.
    have_stored_data(scene)
    kinds = ["EtcdCluster", "EtcdBackupSchedule", "ApiServerBinding", *["EtcdRestore"] * scene.chance(0.3)]
    applied = [(kind, raw["metadata"]["name"]) for kind in kinds for raw in world.store.all(kind)]
    tenants = [tenant for tenant, api_server in world.api_servers.items() if api_server.deployment]
    world.faults.lose_all_objects()
    world.run(2)
    if scene.chance(0.25):
        _run_other_site(scene, choose_place(scene))
    if source or scene.chance():
        user.rebuild(scene.cluster, source or choose_place(scene))
    for tenant in tenants:
        user.sync_api_server(tenant)
    for kind, name in applied:
        user.apply_again(kind, name)
        # Nothing remains that could tell this binding from a first one, whose consent is for the present.
        if kind == "ApiServerBinding" and user.specs.get((kind, name), {}).get("allowDifferentData"):
            world.ledger.leaving_old_etcd.add(name)


def _lose_all_objects_twice(scene: Scene) -> None:
    """The second loss comes before the first backup of the rebuilt cluster, which may start from an older one."""
    have_stored_data(scene)
    scene.world.jobs.are_backups_slow = True
    names = [name for name in scene.world.bucket.backups if cluster_of(name) == scene.cluster]
    _lose_all_objects(scene, {"store": STORE, "name": names[0]} if names and scene.chance(0.4) else None)
    scene.world.run(25, seconds=3)
    _lose_all_objects(scene)
    scene.world.jobs.are_backups_slow = False


def _lose_all_objects_after_a_restore(scene: Scene) -> None:
    """Neither a safety snapshot nor a later backup shows the restore."""
    have_stored_data(scene)
    source = choose_backup(scene)
    scene.world.jobs.are_backups_slow = True
    scene.world.user.restore(scene.new_name("unsaved"), source, safetySnapshot=False)
    scene.world.run(scene.random.randint(3, 25), seconds=3)
    _lose_all_objects(scene)
    scene.world.jobs.are_backups_slow = False


#: What tests the selection of the latest point. A history adds these more often than other mishaps.
DISASTERS: dict[str, Action] = {
    "objects vanish from the store": _lose_stored_objects,
    "the volumes are rolled back": _roll_back_volumes,
    "the volumes move to another Kubernetes cluster": _move_volumes,
    "a drill writes to the store": _drill,
    "a second cluster writes to the store": _add_second_writer,
    "all Kubernetes objects are lost": _lose_all_objects,
    "all Kubernetes objects are lost twice": _lose_all_objects_twice,
    "all Kubernetes objects are lost after a restore": _lose_all_objects_after_a_restore,
}
MISHAPS: dict[str, Action] = {
    "the operator is down": lambda scene: scene.world.faults.stop_operator(),
    "the operator's clock is wrong": lambda scene: scene.world.faults.set_operator_clock(
        scene.random.choice(_CLOCK_OFFSETS)
    ),
    "writes fail or crash the operator": _fail_writes,
    "controllers raise exceptions": _break_controllers,
    "a watch lags or fails": _break_watch,
    "a member hangs": lambda scene: scene.world.faults.hang_members([scene.any_member()]),
    "a member loads its data slowly": lambda scene: scene.world.etcd.load_slowly(
        scene.any_member(), "database" if scene.chance() else "snapshot"
    ),
    "volumes attach slowly or never": _attach_slowly,
    "failing members run before they exit": _exit_slowly,
    "a disk stalls": lambda scene: scene.world.faults.stall_disk(scene.any_member()),
    "a disk is slow": lambda scene: scene.world.etcd.fsync_seconds.update({scene.any_member(): 0.2}),
    "a link is cut": lambda scene: scene.world.etcd.cut_links.add(
        frozenset({f"{scene.cluster}-{number}" for number in scene.random.sample(range(3), 2)})
    ),
    "DNS fails": _fail_dns,
    "a recorder is killed": lambda scene: scene.world.faults.kill_recorders(),
    "recorders hang": _hang_recorders,
    "a recorder misses a compaction": lambda scene: scene.world.faults.compact_behind_recorder(scene.cluster),
    "etcd raises a NOSPACE alarm": lambda scene: scene.world.faults.raise_nospace_alarm(scene.cluster),
    "a segment is damaged": _damage_segment,
    "a quota allows no more claims": _fill_claim_quota,
    "a member's volume is replaced": lambda scene: scene.world.user.request_new_volume(scene.any_member()),
    "a member cannot read its files": lambda scene: scene.world.faults.deny_access(scene.any_member()),
    "a node fails": lambda scene: scene.world.kubernetes.fail_node(scene.random.choice(NODE_NAMES[:3])),
    "all members are down": _outage,
    "the power is cut": _cut_power,
    "helper pods hang": lambda scene: scene.world.faults.hang_helper_pods(),
    "key reads start or stop timing out": _toggle_key_read_timeouts,
    "issuers hang": _hang_issuers,
    "API server rollouts hang": _hang_rollouts,
    "the store is read-only": lambda scene: scene.world.bucket.set_state("read-only"),
    "the store is unreachable": lambda scene: scene.world.bucket.set_state("unreachable"),
    "the store starts or stops locking objects": _toggle_object_lock,
    "a schedule's store settings change": _change_store_settings,
    "the source is unreachable": _cut_off_source,
    "days pass": lambda scene: scene.world.run(4, seconds=86400),
    "the cluster is paused": lambda scene: scene.edit(paused=True),
    "an object is deleted": _delete_dependent,
    "an object is deleted and applied again": _delete_and_apply_again,
    "objects are exported and imported": _export_and_import,
    "the cluster is recreated by force": _recreate_cluster,
    "Git syncs an API server": lambda scene: scene.world.user.sync_api_server(scene.random.choice(TENANTS)),
    "an API server gets or loses an unsupported flag": _toggle_unsupported_flag,
    "a second API server asks for a prefix": allow_shared_prefix,
    "an API server is scaled": lambda scene: scene.world.user.scale_api_server(
        scene.random.choice(TENANTS), scene.chance()
    ),
    "a tenant's namespace is deleted": lambda scene: scene.world.user.delete_namespace(scene.random.choice(TENANTS)),
    "a tenant is removed or admitted": _toggle_binding_namespace,
    "a foreign etcd user is added": _add_foreign_user,
    "all keys are deleted": _delete_all_keys,
    "a foreign backup is restored": _restore_foreign_data(is_import=False),
    "a snapshot is imported": _restore_foreign_data(is_import=True),
    **DISASTERS,
}
