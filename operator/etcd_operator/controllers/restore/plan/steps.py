"""The steps of an EtcdRestore."""

from etcd_operator.api.cluster.restore import RESTORE_ANNOTATION, RestoreRequest
from etcd_operator.controllers.restore.state import Observation
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.kube.names import RESTORE_FINALIZER
from etcd_operator.core.steps import MergePatch, Step, update_metadata


def set_request(observed: Observation, request: RestoreRequest | None, event: Event | None = None) -> Step:
    """Annotate the EtcdCluster with the request, or withdraw the request if it is None.

    The step fails if the EtcdCluster has changed since it was read. Another restore may have been requested, or the
    members may have begun to switch to the restored data.
    """
    assert observed.cluster is not None
    version = observed.cluster.metadata.resource_version
    value = request.model_dump_json(by_alias=True, exclude_none=True) if request else None
    body = {"metadata": {"annotations": {RESTORE_ANNOTATION: value}}}
    return MergePatch(kind="EtcdCluster", name=observed.cluster_name, resource_version=version, body=body, event=event)


def submit(observed: Observation, request: RestoreRequest, event: Event | None = None) -> tuple[Step, ...]:
    """Submit a request. The finalizer comes first, so that a deletion of the EtcdRestore withdraws the request."""
    finalizer = update_metadata(observed.restore, finalizers={RESTORE_FINALIZER: True})
    return (*finalizer, set_request(observed, request, event))
