"""Copies the client Secret of an EtcdCluster in another namespace into the binding's namespace.

The copy outlives the binding, because the API server's pods cannot start without it. It is never overwritten with
another EtcdCluster's Secret, which would disconnect the API server from its current etcd.
"""

import base64

from etcd_operator.controllers.binding.state.client_config import EtcdClientConfig, is_cross_namespace
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import COPY_BINDING_ANNOTATION, GROUP, MANAGED_BY_LABEL, MANAGER, Manifest
from etcd_operator.core.kube.secrets import with_secret_type
from etcd_operator.core.problem import Problem
from etcd_operator.core.steps import Apply

#: Annotation on a client Secret copy: the source EtcdCluster as namespace/name.
COPY_SOURCE_ANNOTATION = f"{GROUP}/copied-from"


def sync_secret_copy(observed: Observation, desired: EtcdClientConfig) -> Apply | Problem | None:
    """Return the step that writes the copy, or why its name is taken. None if the copy is current or not needed."""
    if not is_cross_namespace(observed) or desired.secret is None:
        return None
    manifest = _secret_copy(observed, desired.secret)
    live = observed.secret_copy.raw if observed.secret_copy else None
    if is_satisfied(manifest, live):
        return None
    desired_annotations = manifest["metadata"]["annotations"]
    annotations = observed.secret_copy.annotations if observed.secret_copy else desired_annotations
    if annotations.get(COPY_BINDING_ANNOTATION) != observed.binding.metadata.name:
        return Problem(
            reason=Reason.NAME_CONFLICT,
            message=f"Secret {desired.secret} exists and does not belong to this binding. Delete the Secret, or"
            " recreate the binding with a different name.",
        )
    source = annotations.get(COPY_SOURCE_ANNOTATION)
    if source not in (None, desired_annotations[COPY_SOURCE_ANNOTATION]):
        return Problem(
            reason=Reason.NAME_CONFLICT,
            message=f"Secret {desired.secret} contains the certificate for EtcdCluster {source}, which an API server"
            " may still use. Recreate the binding with a different name, or delete the Secret when no pod mounts it.",
        )
    return Apply(manifest=with_secret_type(manifest, live))


def _secret_copy(observed: Observation, name: str) -> Manifest:
    metadata = observed.binding.metadata
    reference = observed.binding.spec.cluster_ref
    source = f"{reference.namespace}/{reference.name}"
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": name,
            "namespace": metadata.namespace,
            "labels": {MANAGED_BY_LABEL: MANAGER},
            "annotations": {COPY_SOURCE_ANNOTATION: source, COPY_BINDING_ANNOTATION: metadata.name},
        },
        "data": {key: base64.b64encode(value).decode() for key, value in observed.client_secret_data.items()},
    }
