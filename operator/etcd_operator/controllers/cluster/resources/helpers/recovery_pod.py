"""The pod that makes one member the only one of its etcd, after the quorum was lost for good.

Pure. It stands beside the StatefulSet, which runs nobody meanwhile, and mounts the member's own volume; no Service
and no disruption budget selects it. Its etcd reads a file of its own (`config_map.RECOVERY_FILE`); that it is ready is
a linearizable read, which one member answers only when there is no other voter. Before that etcd starts, a program of
the operator has all of the member's log count as committed, as etcd would drop the rest (`agent.commit`).

Where several members are left, other pods tell before that whose log goes furthest.
"""

from dataclasses import replace

from etcd_operator.controllers.cluster.resources.config_map import RECOVERY_FILE
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster, Recovery, owned_metadata
from etcd_operator.controllers.cluster.resources.helpers.staging_pod import Place, rollback_pod
from etcd_operator.controllers.cluster.resources.helpers.volume_pod import log_reader, operators_program, volume_pod
from etcd_operator.controllers.cluster.resources.overlay import merge
from etcd_operator.controllers.cluster.resources.restore_records import Restore
from etcd_operator.controllers.cluster.resources.stateful_set import READABLE, stateful_set
from etcd_operator.core.kube.names import CONFIG_LOOKUP_PATH, RECOVERY, Manifest, helper_labels


def recovery_pod(desired: DesiredCluster, recovery: Recovery, image: str) -> Manifest:
    """The member's own pod, overlay included, but for its name, its command, its volume, and containers beside etcd.

    image: that of the operator's programs.
    """
    names, member = desired.names, recovery.member
    as_the_member = replace(desired, template_revision=desired.revision_of(member))
    spec = dict(stateful_set(as_the_member)["spec"]["template"]["spec"])
    directory = names.data_directory(desired.member_record(member).directory_id)
    limits = {"cpu": "1", "memory": "128Mi"}
    spec["initContainers"] = [operators_program(as_the_member, "commit", image, ["datadir.commit", directory], limits)]
    etcd = next(container for container in spec["containers"] if container["name"] == "etcd")
    ready = merge(etcd["readinessProbe"], {"httpGet": {"path": READABLE}})
    command = ["/usr/local/bin/etcd", f"--config-file={CONFIG_LOOKUP_PATH}/{RECOVERY_FILE}"]
    etcd = {**etcd, "command": command, "readinessProbe": ready}
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": names.claim(member)}}
    metadata = owned_metadata(desired, names.recovery_pod(member), {RECOVERY: recovery.loss})
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {**metadata, "labels": helper_labels(names.name, "recovery")},
        "spec": {**spec, "restartPolicy": "OnFailure", "containers": [etcd], "volumes": [*spec["volumes"], volume]},
    }


def bump_pod(desired: DesiredCluster, recovery: Recovery, image: str) -> Manifest:
    """Build the pod that copies the member's data to a new directory with a higher revision, as a rollback does."""
    member = recovery.member
    spec_revision = desired.revision_of(member)
    copy = Restore(
        id="",
        wish="",
        state="Filling",
        since=recovery.loss,
        source=desired.member_record(member).directory_id,
        incarnation=recovery.directory,
        members=(member,),
        raised=recovery.bump,
    )
    version = desired.as_of(spec_revision).spec.version
    place = Place(member=member, node="", image=image, mark="")
    pod = rollback_pod(replace(desired, template_revision=spec_revision), copy, version, place)
    metadata = owned_metadata(desired, desired.names.recovery_pod(member), {RECOVERY: recovery.directory})
    return {**pod, "metadata": {**metadata, "labels": helper_labels(desired.names.name, "recovery")}}


def log_pod(desired: DesiredCluster, recovery: Recovery, member: str, image: str) -> Manifest:
    """Tell where the log of a member ends that does not run."""
    name, mark = desired.names.recovery_pod(member), {RECOVERY: comparing(recovery)}
    pod = volume_pod(desired, member, name=name, purpose="recovery", annotations=mark, node="")
    reader = log_reader(desired, image, desired.member_record(member).directory_id)
    return {**pod, "spec": {**pod["spec"], "restartPolicy": "Never", "containers": [reader]}}


def comparing(recovery: Recovery) -> str:
    """The mark of the pods that read logs for a rebuild."""
    return f"comparing {recovery.loss}"
