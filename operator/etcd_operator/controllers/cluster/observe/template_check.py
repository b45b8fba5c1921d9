"""Whether the API server takes the pods that a changed spec describes, asked before any member restarts for it.

Reads only: nothing is kept of a dry run. The CRD cannot judge `spec.podTemplate` and `spec.resources` in full. Were it
found out once a member's file has changed, the StatefulSet could not be written, and nobody would be healed.
"""

from collections.abc import Mapping
from dataclasses import replace
from time import monotonic

from etcd_operator.clients.kube import Forbidden, Kube, KubeError
from etcd_operator.clients.kube.errors import Invalid
from etcd_operator.controllers.cluster.resources.stateful_set import stateful_set
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.records.cluster import annotations
from etcd_operator.core.kube.names import REVISION, Manifest

#: Seconds until what was refused is tried again: a policy may have been changed instead of the spec.
AGAIN = 60.0
#: How the API server refuses to try what a webhook would have to judge that has effects of its own.
UNTRIABLE = "does not support dry run"


class TemplateCheck:
    """Asks once for each change of a spec, and every minute while it is refused."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube
        #: The revision that was asked for last, what was said against it, and until when that counts.
        self._said: dict[tuple[str, str], tuple[str, str, float]] = {}

    async def refusals(self, state: ClusterState) -> Mapping[str, str]:
        """What is said against the pods that members are to restart for, by revision: `Observation.refused_pods`."""
        revision = _untried(state)
        if not revision:
            return {}
        key = state.observed.cluster.metadata.namespace, state.observed.cluster.metadata.name
        asked, refusal, until = self._said.get(key, ("", "", 0.0))
        if asked != revision or monotonic() >= until:
            said = await self._try(stateful_set(replace(state.desired, template_revision=revision)))
            if said is None:
                return {}
            refusal = said
            self._said[key] = (revision, refusal, monotonic() + AGAIN if refusal else float("inf"))
        return {revision: refusal} if refusal else {}

    def forget(self, namespace: str, name: str) -> None:
        """The EtcdCluster is gone."""
        self._said.pop((namespace, name), None)

    async def _try(self, manifest: Manifest) -> str | None:
        """Why it is refused, empty where it is not; `None` where nobody could say."""
        try:
            await self._kube.apply(manifest, dry_run=True)
        except (Invalid, Forbidden) as error:
            return "" if UNTRIABLE in error.message else error.message
        except KubeError:
            return None
        return ""


def _untried(state: ClusterState) -> str:
    """The revision that members are to restart for, while no pod was made from it yet; empty where there is none."""
    desired = state.desired
    made = {annotations(pod).get(REVISION) for pod in state.observed.objects.pods.values()}
    return (
        ""
        if not desired.bootstrapped or desired.target_revision in {desired.revision, *made}
        else desired.target_revision
    )
