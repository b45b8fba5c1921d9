"""Builds the pods that stage restored data in a new directory on a member's volume, while the member keeps serving.

The containers run in order: one downloads the snapshot, `etcdutl` restores it for this member, and the last one renames
the complete directory. See `agent.restore.stage`.

A rollback takes its snapshot from a standalone etcd on the pre-restore data, because the last writes may exist only in
the log. Before that, log reader pods determine which member's data to use.
"""

from dataclasses import dataclass, replace

from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.helpers.volume_pod import (
    data_mount,
    etcd_container,
    log_reader,
    volume_agent_container,
    volume_pod,
)
from etcd_operator.controllers.cluster.resources.restore_records import Restore
from etcd_operator.controllers.cluster.resources.stateful_set import STANDALONE_READINESS_PATH
from etcd_operator.core.backup.store_access import StoreAccess
from etcd_operator.core.helper.pod import loopback_tls
from etcd_operator.core.kube.names import STAGING_TARGET, Manifest

#: Downloads the backup and reports the values of its manifest on exit.
FETCH_CONTAINER = "fetch"
#: Exits last, when the directory is complete.
FINISH_CONTAINER = "finish"
#: Listeners of the standalone etcd. Only the health port is reachable from outside the pod.
_CLIENT_URL, _PEER_URL, _HEALTH_PORT = "https://127.0.0.1:2379", "http://127.0.0.1:2380", 2381
_AGENT_LIMITS = {"cpu": "2", "memory": "256Mi"}


@dataclass(frozen=True, kw_only=True, slots=True)
class StagingTarget:
    """Where and how a staging pod runs.

    Attributes:
        node: The node name, or "" to let the scheduler choose.
        image: The agent image.
        marker: The annotation value that identifies the pod's task.
    """

    member: str
    node: str
    image: str
    marker: str


def build_staging_pod(
    desired: DesiredCluster, restore: Restore, access: StoreAccess, target: StagingTarget
) -> Manifest:
    """Build the pod that stages a backup on a member's volume."""
    fetch = _stage_container(
        desired, target, FETCH_CONTAINER, "fetch", restore.incarnation, f"--max-revision={restore.max_source_revision}"
    )
    fetch = {**fetch, "env": list(access.env), "volumeMounts": [*fetch["volumeMounts"], *access.mounts]}
    pod = _snapshot_restore_pod(desired, restore, target, [fetch])
    spec = {**pod["spec"], "volumes": [*pod["spec"]["volumes"], *access.volumes]}
    if access.service_account:
        spec["serviceAccountName"] = access.service_account
    metadata = {**pod["metadata"], "labels": {**pod["metadata"]["labels"], **access.labels}}
    return {**pod, "metadata": metadata, "spec": spec}


def rollback_log_pod(desired: DesiredCluster, source: str, target: StagingTarget) -> Manifest:
    """Build the pod that reports the last log entry in the directory `source`."""
    return _pod(desired, target, [], log_reader(desired, target.image, source))


def rollback_pod(desired: DesiredCluster, restore: Restore, version: str, target: StagingTarget) -> Manifest:
    """Build the pod that stages the pre-restore data. `version` is the etcd version that served that data."""
    previous = replace(desired, spec=desired.spec.model_copy(update={"version": version}), template_revision="")
    tls = f"{_staging_directory(desired, restore.incarnation)}/tls"
    save = [
        "/usr/local/bin/etcdctl",
        f"--endpoints={_CLIENT_URL}",
        f"--cacert={tls}/ca.crt",
        f"--cert={tls}/tls.crt",
        f"--key={tls}/tls.key",
        "snapshot",
        "save",
        _snapshot_path(desired, restore.incarnation),
    ]
    init_containers = [
        _stage_container(desired, target, "prepare", "prepare", restore.incarnation, f"--source={restore.source}"),
        _standalone_etcd(previous, restore.source, tls),
        _etcd_image_container(previous, "save", save),
    ]
    return _snapshot_restore_pod(desired, restore, target, init_containers)


def _snapshot_restore_pod(
    desired: DesiredCluster, restore: Restore, target: StagingTarget, init_containers: list[Manifest]
) -> Manifest:
    """Build a pod that restores the snapshot that `init_containers` produce."""
    restore_container = _etcd_image_container(desired, "restore", _restore_command(desired, restore, target.member))
    main_container = _stage_container(desired, target, FINISH_CONTAINER, "finish", restore.incarnation)
    return _pod(desired, target, [*init_containers, restore_container], main_container)


def _pod(
    desired: DesiredCluster, target: StagingTarget, init_containers: list[Manifest], main_container: Manifest
) -> Manifest:
    name, annotations = desired.names.staging_pod(target.member), {STAGING_TARGET: target.marker}
    pod = volume_pod(desired, target.member, name=name, purpose="restore", annotations=annotations, node=target.node)
    spec = {
        **pod["spec"],
        # After a failure, a new pod repeats all steps.
        "restartPolicy": "Never",
        "initContainers": init_containers,
        "containers": [main_container],
    }
    return {**pod, "spec": spec}


def _restore_command(desired: DesiredCluster, restore: Restore, member: str) -> list[str]:
    """Build the etcdutl command. `--mark-compacted` forces clients that watch an older revision to list again."""
    restored = replace(desired, bootstrap_id=restore.incarnation)
    initial_cluster = ",".join(f"{name}={restored.peer_url(name)}" for name in sorted(restore.members))
    return [
        "/usr/local/bin/etcdutl",
        "snapshot",
        "restore",
        _snapshot_path(desired, restore.incarnation),
        f"--data-dir={_staging_directory(desired, restore.incarnation)}/data",
        f"--name={member}",
        f"--initial-cluster={initial_cluster}",
        f"--initial-cluster-token={restored.token}",
        f"--initial-advertise-peer-urls={restored.peer_url(member)}",
        f"--bump-revision={restore.raised}",
        "--mark-compacted",
    ]


def _staging_directory(desired: DesiredCluster, directory_id: str) -> str:
    """Return the temporary directory. It must match the one in `agent.restore.stage`."""
    return f"{desired.names.data_directory(directory_id)}.filling"


def _snapshot_path(desired: DesiredCluster, directory_id: str) -> str:
    return f"{_staging_directory(desired, directory_id)}/snapshot.db"


def _stage_container(desired: DesiredCluster, target: StagingTarget, name: str, *arguments: str) -> Manifest:
    """Build a container that runs a subcommand of `agent.restore.stage`."""
    subcommand, *rest = arguments
    command = ["restore.stage", subcommand, desired.names.data_root, *rest]
    return volume_agent_container(desired, name, target.image, command, _AGENT_LIMITS)


def _etcd_image_container(desired: DesiredCluster, name: str, command: list[str]) -> Manifest:
    """Build a container from the etcd image, with the member's limits. Small requests let it fit on the same node."""
    etcd = etcd_container(desired)
    limits = {"limits": etcd["resources"]["limits"]} if etcd["resources"].get("limits") else {}
    return {
        "name": name,
        "image": etcd["image"],
        "imagePullPolicy": etcd["imagePullPolicy"],
        "command": command,
        "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}, **limits},
        "securityContext": etcd["securityContext"],
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [data_mount(desired)],
    }


def _standalone_etcd(desired: DesiredCluster, directory: str, tls: str) -> Manifest:
    """Build a sidecar that runs a single-member etcd on `directory`, which remains a valid data directory.

    It has the bootstrap guard, so it exits if the directory is empty.
    """
    command = [
        "/usr/local/bin/etcd",
        "--name=before",
        f"--data-dir={desired.names.data_directory(directory)}",
        "--force-new-cluster",
        "--initial-cluster-state=existing",
        f"--initial-cluster=before={_PEER_URL}",
        f"--initial-advertise-peer-urls={_PEER_URL}",
        f"--listen-peer-urls={_PEER_URL}",
        f"--listen-client-urls={_CLIENT_URL}",
        f"--advertise-client-urls={_CLIENT_URL}",
        f"--listen-metrics-urls=http://0.0.0.0:{_HEALTH_PORT}",
        f"--quota-backend-bytes={desired.spec.options.quota_backend_bytes.bytes}",
        *loopback_tls(tls),
    ]
    probe = {
        "httpGet": {"path": STANDALONE_READINESS_PATH, "port": _HEALTH_PORT},
        "periodSeconds": 1,
        "timeoutSeconds": 2,
        "failureThreshold": 600,
    }
    return {**_etcd_image_container(desired, "before", command), "restartPolicy": "Always", "startupProbe": probe}
