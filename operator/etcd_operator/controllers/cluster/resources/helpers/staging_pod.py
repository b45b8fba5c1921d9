"""The pod that makes a directory with a backup's data on a member's volume, while the member serves from another one.

Pure. Its containers run one after the other: one brings the snapshot to the volume, etcd's own `etcdutl` makes a data
directory of it for this very member of the restored etcd, and one gives that its name when it is whole. A rollback
takes the snapshot from an etcd that runs alone on the data of before, as what was written last may be in its log only;
whose data that is, pods find out that look at the log on each volume.
What the operator's own programs do is told by `etcd_operator.agent.restore.stage`.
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

#: The container that fetches the backup, and tells the facts of its manifest when it ends.
FETCH = "fetch"
#: The container that ends last, once the directory is whole.
FINISH = "finish"
#: Where the etcd of a rollback listens, within its pod alone, but for its health.
_CLIENTS, _PEERS, _HEALTH_PORT = "https://127.0.0.1:2379", "http://127.0.0.1:2380", 2381
#: Of the operator's own programs.
_LIMITS = {"cpu": "2", "memory": "256Mi"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Place:
    """Where a volume is filled: `node` is empty for the scheduler to find one; `image` is that of the programs."""

    member: str
    node: str
    image: str
    mark: str


def filling_pod(desired: DesiredCluster, restore: Restore, access: StoreAccess, place: Place) -> Manifest:
    """Fill the volume of a member from a backup."""
    fetch = _program(
        desired, place, FETCH, "fetch", restore.incarnation, f"--max-revision={restore.max_source_revision}"
    )
    fetch = {**fetch, "env": list(access.env), "volumeMounts": [*fetch["volumeMounts"], *access.mounts]}
    pod = _filling(desired, restore, place, [fetch])
    spec = {**pod["spec"], "volumes": [*pod["spec"]["volumes"], *access.volumes]}
    if access.service_account:
        spec["serviceAccountName"] = access.service_account
    metadata = {**pod["metadata"], "labels": {**pod["metadata"]["labels"], **access.labels}}
    return {**pod, "metadata": metadata, "spec": spec}


def looking_pod(desired: DesiredCluster, source: str, place: Place) -> Manifest:
    """Tell where the log ends that a member had in that directory."""
    return _pod(desired, place, [], log_reader(desired, place.image, source))


def rollback_pod(desired: DesiredCluster, restore: Restore, version: str, place: Place) -> Manifest:
    """Fill the volume of a member from the data of before, which etcd of that version served."""
    before = replace(desired, spec=desired.spec.model_copy(update={"version": version}), template_revision="")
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
    first = [
        _program(desired, place, "prepare", "prepare", restore.incarnation, f"--source={restore.source}"),
        _alone(before, restore.source, tls),
        _etcd_program(before, "save", save),
    ]
    return _filling(desired, restore, place, first)


def _filling(desired: DesiredCluster, restore: Restore, place: Place, first: list[Manifest]) -> Manifest:
    """Bring a snapshot first, then make the directory of it."""
    restoring = _etcd_program(desired, "restore", _restoring(desired, restore, place.member))
    last = _program(desired, place, FINISH, "finish", restore.incarnation)
    return _pod(desired, place, [*first, restoring], last)


def _pod(desired: DesiredCluster, place: Place, first: list[Manifest], last: Manifest) -> Manifest:
    name, told = desired.names.filling_pod(place.member), {FILLS: place.mark}
    pod = volume_pod(desired, place.member, name=name, purpose="restore", annotations=told, node=place.node)
    spec = {
        **pod["spec"],
        # What failed is tried anew from the start, by another pod.
        "restartPolicy": "Never",
        "initContainers": first,
        "containers": [last],
    }
    return {**pod, "spec": spec}


def _restoring(desired: DesiredCluster, restore: Restore, member: str) -> list[str]:
    """`mark-compacted`: whoever watches from an older revision is told so, and reads all anew."""
    restored = replace(desired, bootstrap_id=restore.incarnation)
    listed = ",".join(f"{each}={restored.peer_url(each)}" for each in sorted(restore.members))
    return [
        "/usr/local/bin/etcdutl",
        "snapshot",
        "restore",
        _snapshot(desired, restore.incarnation),
        f"--data-dir={_folder(desired, restore.incarnation)}/data",
        f"--name={member}",
        f"--initial-cluster={listed}",
        f"--initial-cluster-token={restored.token}",
        f"--initial-advertise-peer-urls={restored.peer_url(member)}",
        f"--bump-revision={restore.raised}",
        "--mark-compacted",
    ]


def _folder(desired: DesiredCluster, incarnation: str) -> str:
    """Where all is made, as `agent.fill` has it too."""
    return f"{desired.names.data_directory(incarnation)}.filling"


def _snapshot(desired: DesiredCluster, incarnation: str) -> str:
    return f"{_folder(desired, incarnation)}/snapshot.db"


def _program(desired: DesiredCluster, place: Place, name: str, *words: str) -> Manifest:
    """One of the operator's own programs, on the volume."""
    first, *rest = words
    command = ["restore.stage", first, desired.names.data_root, *rest]
    return operators_program(desired, name, place.image, command, _LIMITS)


def _etcd_program(desired: DesiredCluster, name: str, command: list[str]) -> Manifest:
    """A program of etcd's image; it may use what the member may, and asks for little: the node has the member too."""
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
    """An etcd on the data of before, as its only member: it ends with the pod, and its directory stays a whole one.

    On an empty directory it exits, as any fuse.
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
