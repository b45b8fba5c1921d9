"""Applies changes of `spec.objectMetadata` where server-side apply does not.

This concerns claims and Secrets. The StatefulSet controller creates the claims from an immutable template. For Secrets,
the operator only checks that the desired fields are present, so it would not notice a label or annotation that was
removed from the spec. On both kinds, two annotations list the keys that the operator has added and may remove again.
"""

from collections.abc import Mapping

from etcd_operator.controllers.cluster.operations.common.steps import Annotate, Plan, Step
from etcd_operator.controllers.cluster.resources.applied import with_extra_metadata
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.records.cluster import has_data_of_other_cluster, is_owned
from etcd_operator.core.kube.names import EXTRA_ANNOTATIONS, EXTRA_LABELS, GROUP, object_labels
from etcd_operator.core.kube.views import KubeObject


def sync_object_metadata(state: ClusterState) -> Plan | None:
    """Add and remove the user's labels and annotations on the claims and Secrets."""
    objects, cluster_id = state.observed.objects, state.applied.cluster_id
    claims = [
        claim
        for claim in objects.claims.values()
        if not claim.is_terminating and not has_data_of_other_cluster(claim, cluster_id)
    ]
    secrets = [secret for secret in objects.secrets.values() if is_owned(state.observed, secret)]
    return Plan.if_any(step for live in (*claims, *secrets) if (step := _metadata_step(state, live)))


def _metadata_step(state: ClusterState, live: KubeObject) -> Step | None:
    wanted = with_extra_metadata(state.applied, live.kind, {})
    labels = _changes(live.labels, wanted.get("labels", {}), _listed_keys(live, EXTRA_LABELS))
    previous_annotations = {EXTRA_LABELS, EXTRA_ANNOTATIONS, *_listed_keys(live, EXTRA_ANNOTATIONS)}
    annotations = _changes(live.annotations, wanted.get("annotations", {}), previous_annotations)
    if not labels and not annotations:
        return None
    reason = f"Applying spec.objectMetadata to {live.kind} {live.name}."
    return Annotate.of(live, reason, labels=labels, annotations=annotations)


def _listed_keys(live: KubeObject, annotation: str) -> set[str]:
    """Return the keys that an annotation lists, except the operator's own, which identify the data and must stay."""
    keys = live.annotations.get(annotation, "").split(",")
    return {key for key in keys if not key.startswith(f"{GROUP}/") and key not in object_labels("")}


def _changes(live: Mapping[str, str], wanted: Mapping[str, str], previous_keys: set[str]) -> dict[str, str | None]:
    """Return the merge patch that sets `wanted` and removes the other previous keys."""
    removed = dict.fromkeys(sorted((previous_keys & live.keys()) - wanted.keys()))
    return {**removed, **{key: value for key, value in wanted.items() if live.get(key) != value}}
