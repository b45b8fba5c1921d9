"""Stops the Job that saves or deletes a backup, or one of its pods. Used by the controller and by the finalizer."""

from contextlib import suppress

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import NotFound
from etcd_operator.clients.kube.resources import JOBS, PODS
from etcd_operator.controllers.backup import plan
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.core.kube.views import KubeObject

#: An `activeDeadlineSeconds` so short that it has already passed for any pod that has run a container.
_EXPIRED_DEADLINE_SECONDS = 1


async def unblock_job(kube: Kube, observed: Observation) -> None:
    """Stop a pod whose task failed but whose sidecar still runs, or delete a waiting Job with outdated settings."""
    pod = observed.lingering_pod
    if pod and pod.spec.get("activeDeadlineSeconds") != _EXPIRED_DEADLINE_SECONDS:
        # The kubelet stops the sidecars and fails the pod. Unlike a deletion, this keeps the error and the logs.
        patch = {"metadata": {"uid": pod.uid}, "spec": {"activeDeadlineSeconds": _EXPIRED_DEADLINE_SECONDS}}
        with suppress(NotFound):
            await kube.patch(PODS, pod.namespace, pod.name, patch, kind="merge")
    elif observed.job and plan.is_job_outdated(observed):
        await delete_job(kube, observed.job)


async def delete_job(kube: Kube, job: KubeObject) -> None:
    """Delete a Job in the foreground, so that it exists until its pods are gone and none of them can still write."""
    if not job.is_terminating:
        await kube.delete(JOBS, job.namespace, job.name, propagation="Foreground")
