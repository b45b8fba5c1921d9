"""Reads the earlier pod templates of a workload. They reveal a rollout that was undone before the operator looked."""

from dataclasses import dataclass, field

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.lists import selector_query
from etcd_operator.clients.kube.resources import CONTROLLERREVISIONS, REPLICASETS
from etcd_operator.controllers.binding.state.observation import Observation, TemplateRevision
from etcd_operator.controllers.binding.state.storage_location import other_location
from etcd_operator.core.kube.views import KubeObject, Pod

#: The number of a ReplicaSet's template. It rises when the Deployment returns to that template.
_REVISION_ANNOTATION = "deployment.kubernetes.io/revision"


@dataclass(kw_only=True, slots=True)
class TemplateHistory:
    """The revisions of one workload, as last read."""

    #: The workload's UID, generation and observed generation at that time.
    _version: tuple[object, ...] = ()
    _revisions: tuple[TemplateRevision, ...] = field(default=())

    async def read(self, kube: Kube, observed: Observation) -> tuple[TemplateRevision, ...]:
        """Return the revisions, oldest first. They are listed again only after the workload has changed."""
        workload = observed.workload
        if workload is None or not observed.has_cluster_addresses:
            return ()
        version = (workload.uid, workload.metadata.get("generation"), workload.status.get("observedGeneration"))
        if version == self._version:
            return self._revisions
        resource = REPLICASETS if observed.binding.spec.target.deployment else CONTROLLERREVISIONS
        listed = await kube.list(resource, workload.namespace, selector=selector_query(workload.spec["selector"]))
        owned = [item for item in map(KubeObject, listed) if any(ref["uid"] == workload.uid for ref in item.owners)]
        templates = dict(filter(None, map(_parse, owned)))
        watched = {revision.number for revision in self._revisions if revision.is_watched}
        if self._version[:1] != version[:1]:
            watched.clear()
        self._version = version
        self._revisions = tuple(
            TemplateRevision(
                number=number,
                other_location=other_location(observed, templates[number]),
                is_watched=number in watched or number == max(templates),
            )
            for number in sorted(templates)
        )
        return self._revisions


def _parse(item: KubeObject) -> tuple[int, Pod] | None:
    """Return the number and template of a ReplicaSet or ControllerRevision, or None if it lacks either."""
    try:
        if "data" in item.raw:
            number, template = item.raw["revision"], item.raw["data"]["spec"]["template"]
        else:
            number, template = item.annotations[_REVISION_ANNOTATION], item.spec["template"]
        return (int(number), Pod(template)) if template["spec"]["containers"] else None
    except (KeyError, TypeError, ValueError):
        return None
