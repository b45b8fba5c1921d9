"""The Jobs of an EtcdBackup: one that saves it, one that deletes it from its store.

Pure. They run the operator's own image; what they do is told by `etcd_operator.agent.save` and `.remove`. Kubernetes
starts a pod again that was evicted or that failed, but for a failure that another try would only meet again.
"""

import json
from typing import Any

from etcd_operator.agent.agreed import FINAL, PROGRESS_PORT, TASK_VARIABLE, UID_VARIABLE
from etcd_operator.api import EtcdBackup, EtcdCluster, EtcdClusterSpec
from etcd_operator.resources.backup_identity import stored_backup_id
from etcd_operator.resources.names import CLIENT_OF, MANAGED_BY_LABEL, MANAGER, WORKS_FOR, Manifest, Names
from etcd_operator.resources.pod_security import restricted_container, restricted_pod
from etcd_operator.resources.restore_history import former_cluster_ids
from etcd_operator.resources.store_access import AGENT_USER, StoreAccess, store_access
from etcd_operator.resources.trial_restore import PROGRAMS, add_trial_restore

CONTAINER = "backup"
#: How often a failed pod is followed by another one; Kubernetes waits 10 s at first, twice as long each time.
TRIES_AGAIN = 5
#: Seconds after which a Job is given up, whatever it waits for.
LONGEST = 6 * 3600
#: Seconds for which an ended Job stays, for its log; the EtcdBackup's status has all that counts.
KEPT = 3600

_CERTIFICATE_PATH = "/etcd-client"
#: What of `spec.podTemplate.spec` decides where the EtcdCluster's pods may run.
_AS_THE_MEMBERS = ("nodeSelector", "tolerations", "priorityClassName", "runtimeClassName", "imagePullSecrets")


def job_name(backup: EtcdBackup, purpose: str) -> str:
    """Of this very EtcdBackup, and no later one of its name; pods bear it as a label, so it is short."""
    return f"{backup.metadata.name[:40].rstrip('.-')}-{backup.metadata.uid[:8]}-{purpose}"


def saving_job(backup: EtcdBackup, cluster: EtcdCluster, *, image: str) -> Manifest:
    """Save the EtcdCluster's data in the store."""
    access = store_access(backup.spec.store, backup.metadata.name)
    names = Names(name=cluster.metadata.name, namespace=cluster.metadata.namespace, domain="")
    members = cluster.status.endpoints.members if cluster.status.endpoints else ()
    tls = any(url.startswith("https://") for url in members)
    task = {
        "name": backup.metadata.name,
        "backup": backup.metadata.uid,
        "cluster": cluster.metadata.name,
        "cluster_id": cluster.status.cluster_id,
        "namespace": backup.metadata.namespace,
        "former_cluster_ids": sorted(former_cluster_ids(cluster.status.restore_history or ())),
        "endpoints": {_member(url): url.partition("://")[2] for url in members},
        "certificate": _CERTIFICATE_PATH if tls else "",
        "verify": backup.spec.verify,
    }
    job = _job(backup, access, "save", image=image, env={TASK_VARIABLE: json.dumps(task, sort_keys=True)})
    pod = job["spec"]["template"]
    pod["metadata"]["labels"][CLIENT_OF] = cluster.metadata.name
    if tls:
        mount = {"name": "etcd-client", "mountPath": _CERTIFICATE_PATH, "readOnly": True}
        pod["spec"]["containers"][0]["volumeMounts"].append(mount)
        pod["spec"]["volumes"].append({"name": "etcd-client", "secret": {"secretName": names.client_access}})
    pod["spec"] |= placement(cluster.spec)
    if backup.spec.verify == "Restore":
        add_trial_restore(pod["spec"], cluster)
        job["spec"]["podFailurePolicy"]["rules"] = _failure_rules(CONTAINER, *PROGRAMS)
    return job


def lookup_job(backup: EtcdBackup, cluster: EtcdCluster | None, *, image: str) -> Manifest:
    """Build the Job that finds and verifies the stored backup of a recreated EtcdBackup. It does not contact etcd."""
    task = {
        "name": backup.metadata.name,
        "backup": stored_backup_id(backup),
        "cluster": backup.spec.cluster_ref.name,
        "cluster_id": "",
        "verify": backup.spec.verify,
        "lookup_only": True,
    }
    access = store_access(backup.spec.store, backup.metadata.name)
    job = _job(backup, access, "save", image=image, env={TASK_VARIABLE: json.dumps(task, sort_keys=True)})
    if cluster is not None:
        job["spec"]["template"]["spec"] |= placement(cluster.spec)
    return job


def placement(spec: EtcdClusterSpec) -> Manifest:
    """The fields of a pod's spec that let it run where the EtcdCluster's pods may."""
    given = spec.pod_template.spec
    pull = [{"name": each.name} for each in spec.image.pull_secrets]
    return {"imagePullSecrets": pull, **{key: given[key] for key in _AS_THE_MEMBERS if given.get(key)}}


def removing_job(backup: EtcdBackup, *, image: str) -> Manifest:
    """Delete the backup from the store."""
    access = store_access(backup.spec.store, backup.metadata.name)
    return _job(backup, access, "remove", image=image, env={UID_VARIABLE: stored_backup_id(backup)})


def _job(backup: EtcdBackup, access: StoreAccess, purpose: str, *, image: str, env: dict[str, str]) -> Manifest:
    metadata = backup.metadata
    labels = {"app.kubernetes.io/name": f"etcd-backup-{purpose}", MANAGED_BY_LABEL: MANAGER}
    annotations = {WORKS_FOR: f"{backup.kind}/{metadata.name}"}
    owner = {"apiVersion": backup.api_version, "kind": backup.kind, "name": metadata.name, "uid": metadata.uid}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": job_name(backup, purpose),
            "namespace": metadata.namespace,
            "labels": labels,
            "annotations": annotations,
            "ownerReferences": [{**owner, "controller": True}],
        },
        "spec": {
            "backoffLimit": TRIES_AGAIN,
            "activeDeadlineSeconds": LONGEST,
            "ttlSecondsAfterFinished": KEPT,
            "podReplacementPolicy": "Failed",  # never two that write one object
            "podFailurePolicy": {"rules": _failure_rules(CONTAINER)},
            "template": {
                "metadata": {"labels": {**labels, **access.labels}, "annotations": dict(annotations)},
                "spec": _pod(access, purpose, image=image, env=env),
            },
        },
    }


def _failure_rules(*containers: str) -> list[Manifest]:
    """A pod that Kubernetes took away does not count as a try."""
    return [
        *(
            {"action": "FailJob", "onExitCodes": {"containerName": each, "operator": "In", "values": [FINAL]}}
            for each in containers
        ),
        {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
    ]


def _pod(access: StoreAccess, purpose: str, *, image: str, env: dict[str, str]) -> Manifest:
    container: dict[str, Any] = {
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python3", "-m", f"etcd_operator.agent.{purpose}"],
        "env": [*access.env, *({"name": name, "value": value} for name, value in env.items())],
        "ports": [{"name": "progress", "containerPort": PROGRESS_PORT}],
        # Little, so that members on a busy node come first: who has asked for more gets more of the processor.
        "resources": {"requests": {"cpu": "10m", "memory": "96Mi"}, "limits": {"memory": "256Mi"}},
        "securityContext": restricted_container(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": list(access.mounts),
    }
    return {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 10,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        **({"serviceAccountName": access.service_account} if access.service_account else {}),
        "securityContext": restricted_pod(AGENT_USER),
        "containers": [container],
        "volumes": list(access.volumes),
    }


def _member(url: str) -> str:
    """Its name, by which its address begins."""
    return url.partition("://")[2].partition(".")[0]
