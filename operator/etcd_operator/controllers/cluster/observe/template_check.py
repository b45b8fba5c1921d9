"""Validates a changed pod template with a dry run before any member restarts.

The CRD cannot fully validate `spec.podTemplate` and `spec.resources`. If an error appeared only after a member's
configuration file changed, the StatefulSet could not be written and no member could be healed.

A revision is a hash that identifies a pod template and etcd settings (see `state.desired.revision`).
"""

from collections.abc import Mapping
from dataclasses import replace

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, Invalid, KubeError
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.core.kube.names import REVISION, Manifest
from etcd_operator.runtime.clock import SYSTEM_CLOCK, Clock

#: Delay before a rejected template is retried. The user may have changed an admission policy instead of the spec.
TEMPLATE_RETRY_SECONDS = 60.0
#: The API server's error for a dry run that would call a webhook with side effects.
DRY_RUN_UNSUPPORTED = "does not support dry run"


class TemplateCheck:
    """Runs one dry run for each spec change, and repeats it every minute while it is rejected."""

    def __init__(self, kube: Kube, clock: Clock = SYSTEM_CLOCK) -> None:
        self._kube = kube
        self._clock = clock
        #: By cluster: the last checked revision, its rejection message ("" if accepted), and when the result expires.
        self._results: dict[tuple[str, str], tuple[str, str, float]] = {}

    async def find_rejections(self, state: ClusterState) -> Mapping[str, str]:
        """Return the rejection message for the pending pod template, by revision. Empty if no rejection is known."""
        revision = _pending_revision(state)
        if not revision:
            return {}
        key = state.observed.cluster.metadata.namespace, state.observed.cluster.metadata.name
        checked_revision, rejection, expires_at = self._results.get(key, ("", "", 0.0))
        if checked_revision != revision or self._clock.monotonic() >= expires_at:
            result = await self._dry_run(stateful_set(replace(state.desired, template_revision=revision)))
            if result is None:
                return {}
            rejection = result
            expires_at = self._clock.monotonic() + TEMPLATE_RETRY_SECONDS if rejection else float("inf")
            self._results[key] = (revision, rejection, expires_at)
        return {revision: rejection} if rejection else {}

    def forget(self, namespace: str, name: str) -> None:
        """Drop the cached result of a deleted EtcdCluster."""
        self._results.pop((namespace, name), None)

    async def _dry_run(self, manifest: Manifest) -> str | None:
        """Return the rejection message, "" if the manifest was not rejected, or None if the request failed."""
        try:
            await self._kube.apply(manifest, dry_run=True)
        except (Invalid, Forbidden) as error:
            return "" if DRY_RUN_UNSUPPORTED in error.message else error.message
        except KubeError:
            return None
        return ""


def _pending_revision(state: ClusterState) -> str:
    """Return the target revision of a rolling restart if no pod uses it yet, otherwise an empty string."""
    desired = state.desired
    pod_revisions = {pod.annotations.get(REVISION) for pod in state.observed.objects.pods.values()}
    if not desired.bootstrapped or desired.target_revision in {desired.revision, *pod_revisions}:
        return ""
    return desired.target_revision
