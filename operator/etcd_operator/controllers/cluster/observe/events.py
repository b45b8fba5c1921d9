"""Reading Kubernetes' own Warning events about what of a cluster does not come up.

Reads only, and only when something does not. Whether a complaint is believed, and what follows, is judged elsewhere.
"""

import asyncio
import re

from etcd_operator.clients.kube import Kube
from etcd_operator.clients.kube.resources import EVENTS
from etcd_operator.controllers.cluster.state.diagnosis import is_running, told_change
from etcd_operator.controllers.cluster.state.observation import Named, Objects, WarningEvent
from etcd_operator.controllers.cluster.state.records.cluster import is_terminating
from etcd_operator.core.kube.names import Manifest


async def complaints(kube: Kube, namespace: str, name: str, objects: Objects) -> tuple[WarningEvent, ...]:
    """What Kubernetes says of the cluster's StatefulSet, pods and claims that are not as they are to be."""
    stateful_set = objects.stateful_sets.get(name)
    wanted = [stateful_set] if stateful_set and _lacks_pods(stateful_set, objects.pods) else []
    wanted += [pod for pod in objects.pods.values() if not is_running(pod)]
    wanted += [pod for pod in objects.other_pods.values() if pod.get("status", {}).get("phase") != "Running"]
    wanted += [claim for claim in objects.claims.values() if claim.get("status", {}).get("phase") == "Pending"]
    # What was said before the last pod was made is overcome: one could be made since.
    made = max((pod["metadata"]["creationTimestamp"] for pod in objects.pods.values()), default="")
    told = await asyncio.gather(
        *(_about(kube, namespace, each, made if each is stateful_set else _last_change(each)) for each in wanted)
    )
    return tuple(each for some in told for each in some if not _is_overcome(each, objects.claims))


async def _about(kube: Kube, namespace: str, about: Manifest, since: str) -> list[WarningEvent]:
    """Newest first, of this very object: one of the same name before it may have had other troubles."""
    kind, metadata = about["kind"], about["metadata"]
    fields = f"involvedObject.kind={kind},involvedObject.uid={metadata['uid']},type=Warning"
    events = await kube.list(EVENTS, namespace, fields=fields)
    dated = sorted(((_event_time(event), event) for event in events), key=lambda pair: pair[0], reverse=True)
    return [
        WarningEvent(kind=kind, name=metadata["name"], reason=event.get("reason", ""), message=event.get("message", ""))
        for at, event in dated
        if at >= since
    ]


#: Of a kubelet that had not read a new Secret or ConfigMap yet; one that does not exist is told in other words.
_SOON_READ = re.compile(r"failed to sync (secret|configmap) cache")


def _is_overcome(complaint: WarningEvent, claims: Named) -> bool:
    """Whether it passes by itself, or tells of a claim that was being deleted when a pod was to be made."""
    if _SOON_READ.search(complaint.message):
        return True
    found = re.search(r"pvc (\S+) is being deleted", complaint.message)
    return found is not None and not is_terminating(claims.get(found[1]))


def _event_time(event: Manifest) -> str:
    return str(event.get("lastTimestamp") or event.get("eventTime") or event["metadata"]["creationTimestamp"])


def _last_change(about: Manifest) -> str:
    """When a pod last became ready or ceased to be; what was said of it before that is overcome. Empty for the rest."""
    return told_change(about) if about["kind"] == "Pod" else ""


def _lacks_pods(stateful_set: Manifest, pods: Named) -> bool:
    return len(pods) < (stateful_set["spec"].get("replicas") or 0)
