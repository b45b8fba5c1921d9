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
    operators_program,
    volume_pod,
)
from etcd_operator.controllers.cluster.resources.restore_records import Restore
from etcd_operator.controllers.cluster.resources.stateful_set import READABLE
from etcd_operator.core.backup.store_access import StoreAccess
from etcd_operator.core.helper.pod import loopback_tls
from etcd_operator.core.kube.names import FILLS, Manifest

#: Downloads the backup and reports the values of its manifest on exit.
FETCH = "fetch"
#: Exits last, when the directory is complete.
FINISH = "finish"
#: Listeners of the standalone etcd. Only the health port is reachable from outside the pod.
_CLIENTS, _PEERS, _HEALTH_PORT = "https://127.0.0.1:2379", "http://127.0.0.1:2380", 2381
_LIMITS = {"cpu": "2", "memory": "256Mi"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Place:
    """Where and how a staging pod runs.

    Attributes:
        node: The node name, or "" to let the scheduler choose.
        image: The agent image.
        marker: The annotation value that identifies the pod's task.
    """

    member: str
    node: str
    image: str
    mark: str


def filling_pod(desired: DesiredCluster, restore: Restore, access: StoreAccess, target: Place) -> Manifest:
    """Build the pod that stages a backup on a member's volume."""
    fetch = _program(
        desired, target, FETCH, "fetch", restore.incarnation, f"--max-revision={restore.max_source_revision}"
    )
    fetch = {**fetch, "env": list(access.env), "volumeMounts": [*fetch["volumeMounts"], *access.mounts]}
    pod = _filling(desired, restore, target, [fetch])
    spec = {**pod["spec"], "volumes": [*pod["spec"]["volumes"], *access.volumes]}
    if access.service_account:
        spec["serviceAccountName"] = access.service_account
    metadata = {**pod["metadata"], "labels": {**pod["metadata"]["labels"], **access.labels}}
    return {**pod, "metadata": metadata, "spec": spec}


def looking_pod(desired: DesiredCluster, source: str, target: Place) -> Manifest:
    """Build the pod that reports the last log entry in the directory `source`."""
    return _pod(desired, target, [], log_reader(desired, target.image, source))


def rollback_pod(desired: DesiredCluster, restore: Restore, version: str, target: Place) -> Manifest:
    """Build the pod that stages the pre-restore data. `version` is the etcd version that served that data."""
    previous = replace(desired, spec=desired.spec.model_copy(update={"version": version}), template_revision="")
    tls = f"{_folder(desired, restore.incarnation)}/tls"
    save = [
        "/usr/local/bin/etcdctl",
        f"--endpoints={_CLIENTS}",
        f"--cacert={tls}/ca.crt",
        f"--cert={tls}/tls.crt",
        f"--key={tls}/tls.key",
        "snapshot",
        "save",
        _snapshot(desired, restore.incarnation),
    ]
    init_containers = [
        _program(desired, target, "prepare", "prepare", restore.incarnation, f"--source={restore.source}"),
        _alone(previous, restore.source, tls),
        _etcd_program(previous, "save", save),
    ]
    return _filling(desired, restore, target, init_containers)


def _filling(desired: DesiredCluster, restore: Restore, target: Place, init_containers: list[Manifest]) -> Manifest:
    """Build a pod that restores the snapshot that `init_containers` produce."""
    restore_container = _etcd_program(desired, "restore", _restoring(desired, restore, target.member))
    main_container = _program(desired, target, FINISH, "finish", restore.incarnation)
    return _pod(desired, target, [*init_containers, restore_container], main_container)


def _pod(desired: DesiredCluster, target: Place, init_containers: list[Manifest], main_container: Manifest) -> Manifest:
    name, annotations = desired.names.filling_pod(target.member), {FILLS: target.mark}
    pod = volume_pod(desired, target.member, name=name, purpose="restore", annotations=annotations, node=target.node)
    spec = {
        **pod["spec"],
        # After a failure, a new pod repeats all steps.
        "restartPolicy": "Never",
        "initContainers": init_containers,
        "containers": [main_container],
    }
    return {**pod, "spec": spec}


def _restoring(desired: DesiredCluster, restore: Restore, member: str) -> list[str]:
    """Build the etcdutl command. `--mark-compacted` forces clients that watch an older revision to list again."""
    restored = replace(desired, bootstrap_id=restore.incarnation)
    initial_cluster = ",".join(f"{name}={restored.peer_url(name)}" for name in sorted(restore.members))
    return [
        "/usr/local/bin/etcdutl",
        "snapshot",
        "restore",
        _snapshot(desired, restore.incarnation),
        f"--data-dir={_folder(desired, restore.incarnation)}/data",
        f"--name={member}",
        f"--initial-cluster={initial_cluster}",
        f"--initial-cluster-token={restored.token}",
        f"--initial-advertise-peer-urls={restored.peer_url(member)}",
        f"--bump-revision={restore.raised}",
        "--mark-compacted",
    ]


def _folder(desired: DesiredCluster, directory_id: str) -> str:
    """Return the temporary directory. It must match the one in `agent.restore.stage`."""
    return f"{desired.names.data_directory(directory_id)}.filling"


def _snapshot(desired: DesiredCluster, directory_id: str) -> str:
    return f"{_folder(desired, directory_id)}/snapshot.db"


def _program(desired: DesiredCluster, target: Place, name: str, *arguments: str) -> Manifest:
    """Build a container that runs a subcommand of `agent.restore.stage`."""
    subcommand, *rest = arguments
    command = ["restore.stage", subcommand, desired.names.data_root, *rest]
    return operators_program(desired, name, target.image, command, _LIMITS)


def _etcd_program(desired: DesiredCluster, name: str, command: list[str]) -> Manifest:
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


def _alone(desired: DesiredCluster, directory: str, tls: str) -> Manifest:
    """Build a sidecar that runs a single-member etcd on `directory`, which remains a valid data directory.

    It has the bootstrap guard, so it exits if the directory is empty.
    """
    command = [
        "/usr/local/bin/etcd",
        "--name=before",
        f"--data-dir={desired.names.data_directory(directory)}",
        "--force-new-cluster",
        "--initial-cluster-state=existing",
        f"--initial-cluster=before={_PEERS}",
        f"--initial-advertise-peer-urls={_PEERS}",
        f"--listen-peer-urls={_PEERS}",
        f"--listen-client-urls={_CLIENTS}",
        f"--advertise-client-urls={_CLIENTS}",
        f"--listen-metrics-urls=http://0.0.0.0:{_HEALTH_PORT}",
        f"--quota-backend-bytes={desired.spec.options.quota_backend_bytes.bytes}",
        *loopback_tls(tls),
    ]
    probe = {
        "httpGet": {"path": READABLE, "port": _HEALTH_PORT},
        "periodSeconds": 1,
        "timeoutSeconds": 2,
        "failureThreshold": 600,
    }
    return {**_etcd_program(desired, "before", command), "restartPolicy": "Always", "startupProbe": probe}
