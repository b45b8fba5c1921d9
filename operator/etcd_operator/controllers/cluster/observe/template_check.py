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
from etcd_operator.core.kube.names import TEMPLATE_HASH, Manifest
from etcd_operator.core.rejections import DRY_RUN_UNSUPPORTED

#: Delay before a rejected template is retried. The user may have changed an admission policy instead of the spec.
TEMPLATE_RETRY_SECONDS = 60.0


class TemplateCheck:
    """Runs one dry run for each spec change of a cluster, and repeats it every minute while it is rejected."""

    def __init__(self) -> None:
        #: The last checked template hash, and its rejection message ("" if accepted).
        self._template_hash = ""
        self._rejection = ""
        self._retry_at = 0.0

    async def find_rejections(self, kube: Kube, state: ClusterState, now: float) -> Mapping[str, str]:
        """Return the rejection message for the pending pod template, by its hash. `now` is in monotonic seconds."""
        template_hash = _pending_hash(state)
        if not template_hash:
            return {}
        if template_hash != self._template_hash or (self._rejection and now >= self._retry_at):
            try:
                rejection = await _dry_run(kube, stateful_set(replace(state.applied, stateful_set_hash=template_hash)))
            except KubeError:
                return {}
            self._template_hash = template_hash
            self._rejection = rejection
            self._retry_at = now + TEMPLATE_RETRY_SECONDS
        return {template_hash: self._rejection} if self._rejection else {}


async def _dry_run(kube: Kube, manifest: Manifest) -> str:
    """Return the rejection message, or "" if the manifest was not rejected. Raises `KubeError` on other failures."""
    try:
        await kube.apply(manifest, dry_run=True)
    except (Invalid, Forbidden) as error:
        return "" if DRY_RUN_UNSUPPORTED in error.message else error.message
    return ""


def _pending_hash(state: ClusterState) -> str:
    """Return the target hash of a rolling restart if no pod uses it yet, otherwise an empty string."""
    applied = state.applied
    pod_hashes = {pod.annotations.get(TEMPLATE_HASH) for pod in state.observed.objects.pods.values()}
    if not applied.bootstrapped or applied.target_hash in {applied.template_hash, *pod_hashes}:
        return ""
    return applied.target_hash
