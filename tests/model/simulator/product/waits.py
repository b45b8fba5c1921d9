"""Promise 5: every wait ends or explains itself.

The checks compare each waiting object's conditions with the obstacles that really exist in the simulation.
"""

from collections.abc import Iterator

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from model.simulator.advice import messages_of, names_next_step
from model.simulator.kubernetes import ATTACH_ERROR
from model.simulator.product.promises import require
from model.simulator.product.world import ProductWorld
from support.manifests import is_terminating

#: Step lengths in seconds that add up to more than the longest deadline of a wait, which is 30 minutes.
_STEPS_PAST_ALL_DEADLINES = (1, 1, 5, 30, 30, 60, 60, 120, 300, 300, 600, 600, 5, 5, 30)
#: The phases in which an object waits for nothing, although it is not Ready.
_FINAL_PHASES = {"Completed", "Failed", "Hibernated"}


def check_waits(world: ProductWorld) -> None:
    """Pass all deadlines. Then every object that still waits must name a real obstacle, or what the user must do."""
    # A backup that a schedule starts in the meantime has not reached its deadlines.
    existing = {raw["metadata"]["uid"] for raw in world.own_objects()}
    for seconds in _STEPS_PAST_ALL_DEADLINES:
        world.step(seconds)
    world.run_until_idle()
    obstacles = set(_obstacles(world))
    waiting = [raw for raw in world.own_objects() if _is_waiting(raw)]
    explained = [raw for raw in waiting if names_next_step(raw) or any(word in messages_of(raw) for word in obstacles)]
    # An object may refer to another one that has the explanation.
    references = [f"{raw['kind']} {raw['metadata']['name']}" for raw in explained]
    for raw in waiting:
        if raw["metadata"]["uid"] not in existing:
            continue
        is_explained = raw in explained or any(reference in messages_of(raw) for reference in references)
        require(
            5, is_explained, f"{raw['kind']} {raw['metadata']['name']} names none of {obstacles}:\n{messages_of(raw)}"
        )


def _is_waiting(raw: Manifest) -> bool:
    view = KubeObject(raw)
    has_ended = view.status.get("phase") in _FINAL_PHASES
    is_canceled_cutover = view.kind == "EtcdMigration" and view.status.get("phase") == "Canceled"
    return is_terminating(raw) or not (view.is_ready or has_ended or is_canceled_cutover)


def _obstacles(world: ProductWorld) -> Iterator[str]:
    """Yield a word that a truthful message would have, for each fault that lasts."""
    etcd, kubernetes = world.etcd, world.kubernetes
    yield from (name for name, process in etcd.processes.items() if process.frozen or process.stalled)
    yield from (name for link in etcd.cut_links for name in link)
    yield from kubernetes.nodes.unschedulable
    for pod in world.store.all("Pod"):
        if (node := pod["spec"].get("nodeName")) and not kubernetes.is_up(node):
            yield pod["metadata"]["name"]
    volumes = kubernetes.nodes.volumes.values()
    words = {
        "slow": etcd.fsync_seconds,
        "permission denied": any(data.access_denied for volume in volumes for data in volume.directories.values()),
        ATTACH_ERROR: kubernetes.attach_time and kubernetes.warns_while_attaching,
        "waiting for its volumes": kubernetes.attach_time and not kubernetes.warns_while_attaching,
        "DNS": etcd.is_dns_down,
        "quota": kubernetes.max_claims is not None,
        "store": not world.bucket.is_up,
        "Object Lock": world.bucket.has_locks,
        "no progress": world.jobs.hang,
        "source": not world.source.is_reachable,
        "CertificateRequest": not all(issuer.is_up for issuer in world.issuers.values()),
        "ImagePullBackOff": any(api_server.is_rollout_stuck for api_server in world.api_servers.values()),
        "spec.paused": any(raw["spec"].get("paused") for raw in world.store.all("EtcdCluster")),
    }
    yield from (word for word, applies in words.items() if applies)
