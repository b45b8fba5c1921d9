"""Builds the pods of a quorum recovery, which restarts the cluster from the data of one member.

Each pod mounts a member's volume while the StatefulSet has no replicas.
"""

from dataclasses import replace

from etcd_operator.controllers.cluster.operations.common.volume_pod import (
    SMALL_LIMITS,
    helper_metadata,
    log_reader,
    volume_agent_container,
    volume_pod_spec,
    with_volume_settings,
)
from etcd_operator.controllers.cluster.operations.restore.staging_pod import copy_containers
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.config_map import RECOVERY_FILE
from etcd_operator.controllers.cluster.resources.records import PendingRestore, Recovery
from etcd_operator.controllers.cluster.resources.stateful_set import STANDALONE_READINESS_PATH, stateful_set
from etcd_operator.core.etcd.config import etcd_command
from etcd_operator.core.helper.pod import Purpose, helper_pod
from etcd_operator.core.kube.merge import merge
from etcd_operator.core.kube.names import CONFIG_LOOKUP_PATH, Manifest


def recovery_pod(applied: AppliedCluster, recovery: Recovery, image: str) -> Manifest:
    """Build the pod that makes the member the only one of its cluster. `image` is the agent image.

    The pod is based on the member's template, including `spec.podTemplate`, without sidecars. An init container marks
    the whole log as committed, because etcd would drop uncommitted entries. etcd then starts with `RECOVERY_FILE`.
    Readiness proves success: a single member answers a linearizable read only if there is no other voter.
    """
    names, member = applied.names, recovery.member
    member_applied = replace(applied, stateful_set_hash=applied.hash_of(member))
    spec = dict(stateful_set(member_applied)["spec"]["template"]["spec"])
    directory = names.data_directory(applied.member_record(member).directory_id)
    commit = volume_agent_container(member_applied, "commit", image, ["commit", directory], SMALL_LIMITS)
    etcd = next(container for container in spec["containers"] if container["name"] == "etcd")
    probe = merge(etcd["readinessProbe"], {"httpGet": {"path": STANDALONE_READINESS_PATH}})
    version = applied.with_spec_of(applied.hash_of(member)).spec.version
    command = etcd_command(version, f"--config-file={CONFIG_LOOKUP_PATH}/{RECOVERY_FILE}")
    etcd = {**etcd, "command": command, "readinessProbe": probe}
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": names.claim(member)}}
    spec |= {"restartPolicy": "OnFailure", "volumes": [*spec["volumes"], volume]}
    return _pod(applied, member, recovery.quorum_lost_at, spec, [commit, etcd])


def bump_pod(applied: AppliedCluster, recovery: Recovery, image: str) -> Manifest:
    """Build the pod that copies the member's data to a new directory and raises its etcd revision.

    Clients may have seen revisions that this member never received, so the recovered data must start above them.
    """
    member = recovery.member
    template_hash = applied.hash_of(member)
    copy = PendingRestore(
        id="",
        request_hash="",
        phase="Staging",
        since=recovery.quorum_lost_at,
        source=applied.member_record(member).directory_id,
        directory_id=recovery.directory_id,
        members=(member,),
        revision_bump=recovery.revision_bump,
    )
    member_applied = replace(applied, stateful_set_hash=template_hash)
    containers = copy_containers(member_applied, copy, applied.with_spec_of(template_hash).spec, member, image)
    return _pod(applied, member, recovery.directory_id, volume_pod_spec(member_applied, member), containers)


def recovery_log_pod(applied: AppliedCluster, recovery: Recovery, member: str, image: str) -> Manifest:
    """Build the pod that reports a stopped member's last log entry, to find the most advanced member."""
    reader = log_reader(applied, image, applied.member_record(member).directory_id)
    return _pod(applied, member, log_comparison_marker(recovery), volume_pod_spec(applied, member), [reader])


def _pod(applied: AppliedCluster, member: str, task: str, spec: Manifest, containers: list[Manifest]) -> Manifest:
    metadata = helper_metadata(applied, applied.names.recovery_pod(member), Purpose.RECOVERY)
    pod = helper_pod(Purpose.RECOVERY, task, metadata=metadata, spec=spec, containers=containers)
    return with_volume_settings(applied, pod, skip_containers=("etcd",))  # That container has the member's settings.


def log_comparison_marker(recovery: Recovery) -> str:
    """Return the annotation value that identifies the log reader pods of this recovery."""
    return f"comparing {recovery.quorum_lost_at}"
