"""Validates a changed pod template with a dry run before any member restarts.

The CRD cannot fully validate `spec.podTemplate` and `spec.resources`. If an error appeared only after a member's
configuration file changed, the StatefulSet could not be written and no member could be healed.
"""

from collections.abc import Mapping
from dataclasses import replace

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, Invalid, KubeError
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.names import REVISION, Manifest

#: Delay before a rejected template is retried. The user may have changed an admission policy instead of the spec.
TEMPLATE_RETRY_SECONDS = 60.0
#: The API server's error for a dry run that would call a webhook with side effects.
DRY_RUN_UNSUPPORTED = "does not support dry run"


class TemplateCheck:
    """Runs one dry run for each spec change of a cluster, and repeats it every minute while it is rejected."""

    def __init__(self) -> None:
        #: The last checked revision, and its rejection message ("" if accepted).
        self._revision = ""
        self._rejection = ""
        self._retry_at = 0.0

    async def find_rejections(self, kube: Kube, state: ClusterState, now: float) -> Mapping[str, str]:
        """Return the rejection message for the pending pod template, by revision. `now` is in monotonic seconds."""
        revision = _pending_revision(state)
        if not revision:
            return {}
        if revision != self._revision or (self._rejection and now >= self._retry_at):
            try:
                rejection = await _dry_run(kube, stateful_set(replace(state.desired, template_revision=revision)))
            except KubeError:
                return {}
            self._revision = revision
            self._rejection = rejection
            self._retry_at = now + TEMPLATE_RETRY_SECONDS
        return {revision: self._rejection} if self._rejection else {}


async def _dry_run(kube: Kube, manifest: Manifest) -> str:
    """Return the rejection message, or "" if the manifest was not rejected. Raises `KubeError` on other failures."""
    try:
        await kube.apply(manifest, dry_run=True)
    except (Invalid, Forbidden) as error:
        return "" if DRY_RUN_UNSUPPORTED in error.message else error.message
    return ""


def _pending_revision(state: ClusterState) -> str:
    """Return the target revision of a rolling restart if no pod uses it yet, otherwise an empty string."""
    desired = state.desired
    pod_revisions = {pod.annotations.get(REVISION) for pod in state.observed.objects.pods.values()}
    if not desired.bootstrapped or desired.target_revision in {desired.revision, *pod_revisions}:
        return ""
    return desired.target_revision
