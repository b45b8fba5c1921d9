"""Builds all helper pods and their containers.

A helper pod performs one task for the operator, such as saving a backup. Most helper pods run the agent, which is the
program `etcd_operator.agent`.
"""

from collections.abc import Sequence
from copy import deepcopy
from enum import StrEnum
from typing import Any

from etcd_operator.core.kube.names import (
    MANAGED_BY_LABEL,
    MANAGER,
    PURPOSE_LABEL,
    TASK_ANNOTATION,
    TASK_CONTAINERS,
    Manifest,
)
from etcd_operator.core.kube.pod_security import restricted_container
from etcd_operator.core.kube.views import KubeObject

AGENT_COMMAND = ("python3", "-m", "etcd_operator.agent")
#: The kinds of objects that can be or create helper pods.
HELPER_KINDS = ("Pod", "Job", "Deployment")
#: The command of a container in which the kubectl plugin runs the agent, so that its data bypasses the log.
IDLE_COMMAND = ("python3", "-c", "import signal; signal.pause()")
#: The largest delay or threshold of a probe. It is never reached.
PROBE_NEVER = 2**31 - 1


class Purpose(StrEnum):
    """The values of `PURPOSE_LABEL`. Each comment says what the pod does, and what its `TASK_ANNOTATION` contains.

    A migration copies a source etcd into a target EtcdCluster. Each try to do so has its own attempt ID.
    """

    #: Saves a backup. Task: the UID of the EtcdBackup.
    BACKUP_SAVE = "backup-save"
    #: Deletes a stored backup. Task: the UID of the EtcdBackup.
    BACKUP_REMOVE = "backup-remove"
    #: Deletes old data from a member's volume. Task: the comma-separated data directories to delete.
    CLEANUP = "cleanup"
    #: Pulls and runs the etcd image of a rolling restart. Task: the etcd version.
    IMAGE_CHECK = "image-check"
    #: Inspects the source without changing it. Task: a digest of the check's inputs.
    MIGRATION_CHECK = "migration-check"
    #: Fences the source and saves its snapshot. Task: the attempt ID.
    MIGRATION_COPY = "migration-copy"
    #: Renews leases on the target for clients that still use the source. Task: the attempt ID.
    MIGRATION_LEASES = "migration-leases"
    #: Makes the source accept writes again. Task: a digest of the attempt ID and the pod's inputs. It changes when
    #: the copy pod stops, because that pod can fence the source again, so only a later lift is final.
    MIGRATION_LIFT = "migration-lift"
    #: Compares the target with the source. Task: the attempt ID.
    MIGRATION_VERIFY = "migration-verify"
    #: Checks an UnmanagedEtcd. Task: a digest of its endpoints and Secrets.
    MONITOR = "monitor"
    #: Configures the kube-apiserver on a control plane node. Task: the digest of the kube-apiserver settings.
    NODE_AGENT = "node-agent"
    #: Records every revision for a schedule. Task: the name of the schedule.
    RECORDER = "recorder"
    #: Performs a quorum recovery on one member's data. Task: an identifier of the recovery and its stage.
    RECOVERY = "recovery"
    #: Serves a backup from a volume to the RESTORE pods. Task: the ID of the new data directory.
    RELAY = "relay"
    #: Restores a backup into a new data directory on a member's volume. Task: that directory's ID and the claim's UID.
    RESTORE = "restore"
    #: Tests a backup store, reads its backups, or tests its segments. Task: a digest of the inputs.
    STORE = "store"
    #: Receives a snapshot file from the kubectl plugin. Task: the SHA-256 digest of the file.
    UPLOAD = "upload"
    #: Measures a member's database for the kubectl plugin. Task: the etcd cluster ID.
    USAGE = "usage"
    #: Mounts a temporary volume, to show that it can be provisioned. Task: the volume's size and StorageClass.
    VOLUME_CHECK = "volume-check"


def purpose_labels(purpose: Purpose) -> dict[str, str]:
    """Return the labels of a helper pod and of the objects that belong to it."""
    return {"app.kubernetes.io/name": f"etcd-{purpose}", MANAGED_BY_LABEL: MANAGER, PURPOSE_LABEL: purpose.value}


def task_of(pod: KubeObject, purpose: Purpose) -> str:
    """Return the task of a helper pod with this purpose, or "" for any other pod."""
    return pod.annotations.get(TASK_ANNOTATION, "") if pod.labels.get(PURPOSE_LABEL) == purpose else ""


def helper_pod(
    purpose: Purpose, task: str, *, metadata: Manifest, spec: Manifest, containers: Sequence[Manifest]
) -> Manifest:
    """Build a helper pod without the user's settings. No Service or disruption budget selects it.

    Args:
        task: Identifies the work, so that a controller can recognize an outdated pod.
        spec: Pod spec fields. They take precedence over the defaults.
        containers: The containers in the order in which they run. All but the last become init containers.
    """
    *init_containers, main_container = containers
    annotations = {TASK_ANNOTATION: task, TASK_CONTAINERS: ",".join(container["name"] for container in containers)}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            **metadata,
            "labels": {**metadata.get("labels", {}), **purpose_labels(purpose)},
            "annotations": {**metadata.get("annotations", {}), **annotations},
        },
        "spec": {
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            **spec,
            **({"initContainers": init_containers} if init_containers else {}),
            "containers": [with_probes(main_container)],
        },
    }


def with_probes(container: Manifest) -> Manifest:
    """Add the probes that common admission policies require, unless the container has its own.

    No probe can tell a busy task from one that hangs, so the liveness probe never starts, and the container never turns
    unready again. Most tasks end before their first readiness probe, which would log a warning if it met their exit.
    """
    probe = {"exec": {"command": [container["command"][0], "--version"]}, "periodSeconds": 60, "timeoutSeconds": 30}
    return {
        "livenessProbe": {**probe, "initialDelaySeconds": PROBE_NEVER},
        "readinessProbe": {**probe, "initialDelaySeconds": 30, "failureThreshold": PROBE_NEVER},
        **container,
    }


def helper_container(name: str, image: str, command: Sequence[str], **fields: Any) -> Manifest:
    """Build a container of a helper pod. `fields` are Container fields, which take precedence over the defaults."""
    return {
        "name": name,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": list(command),
        "securityContext": restricted_container(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        **fields,
    }


def agent_container(name: str, image: str, arguments: Sequence[str], **fields: Any) -> Manifest:
    """Build a container that runs the agent. `arguments` starts with the subcommand."""
    return helper_container(name, image, [*AGENT_COMMAND, *arguments], **fields)


def loopback_tls(folder: str) -> tuple[str, ...]:
    """Return the flags with which a pod-local etcd authenticates the certificate in `folder` as `root`.

    Without them, etcd rejects all clients if its data has authentication enabled. See `agent.common.loopback`.
    """
    return (
        "--client-cert-auth",
        f"--trusted-ca-file={folder}/ca.crt",
        f"--cert-file={folder}/tls.crt",
        f"--key-file={folder}/tls.key",
    )


def pod_of(manifest: Manifest) -> Manifest:
    """Return the pod template of a Job or a Deployment, or a pod itself."""
    return manifest if manifest["kind"] == "Pod" else manifest["spec"]["template"]


def mounts_claim(spec: Manifest) -> bool:
    """Whether a pod with this spec keeps a PersistentVolumeClaim from being deleted, as even a finished pod does."""
    return any("persistentVolumeClaim" in volume for volume in spec.get("volumes") or ())


def with_pull_secrets(manifest: Manifest, names: Sequence[str]) -> Manifest:
    """Add the pull secrets of the agent's image to a helper pod or Job. Other objects are returned unchanged.

    The kubelet skips a Secret that does not exist in the pod's namespace.
    """
    if not names or manifest["kind"] not in HELPER_KINDS or PURPOSE_LABEL not in KubeObject(manifest).labels:
        return manifest
    result = deepcopy(manifest)
    secrets = pod_of(result)["spec"].setdefault("imagePullSecrets", [])
    secrets += [{"name": name} for name in names if {"name": name} not in secrets]
    return result
