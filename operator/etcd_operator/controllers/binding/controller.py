"""One reconcile of one ApiServerBinding: observe, judge, act, status.

Holds nothing that matters: what it remembers between rounds (corrections of late, who follows which EtcdCluster)
comes back by itself.
"""

from collections import deque
from collections.abc import Callable, Iterable
from time import monotonic

import structlog

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube import Conflict, EventRecorder, Forbidden, Invalid, Kube, NotFound
from etcd_operator.clients.kube.agent_image import AgentImage
from etcd_operator.controllers.binding.execute import FINALIZER, Hands, NodeHands, NotOursError
from etcd_operator.controllers.binding.observe.control_plane import ControlPlanes
from etcd_operator.controllers.binding.observe.observer import Observer
from etcd_operator.controllers.binding.plan import kubeadm, rules
from etcd_operator.controllers.binding.plan.control_plane import another_cluster
from etcd_operator.controllers.binding.plan.kubeadm import DropAgent, DropSecret, StartAgent, Wait
from etcd_operator.controllers.binding.plan.kubeadm_config import configured, restored
from etcd_operator.controllers.binding.plan.problem import Obstacle, target_name
from etcd_operator.controllers.binding.plan.steady_state import rests
from etcd_operator.controllers.binding.state import client_config
from etcd_operator.controllers.binding.state.client_config import Wiring
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.controllers.binding.state.owners import manager_of_arguments
from etcd_operator.controllers.binding.status import has_changed, instances, status, verdict
from etcd_operator.core.apiserver.arguments import UnreadableArgumentsError
from etcd_operator.core.etcd.comparison import Comparison
from etcd_operator.core.kube.conditions import as_json, status_manifest
from etcd_operator.runtime.controller import Key, Result
from etcd_operator.runtime.settings import Settings

log = structlog.get_logger(__name__)

#: Seconds until the next look: while instances restart, while something is in the way, and at rest, when only an edit
#: of the workload could have changed anything (the EtcdCluster's changes come by themselves).
UNDER_WAY, IN_THE_WAY, RESTING = 1.0, 5.0, 10.0
#: Seconds until a cluster that does not answer is asked again: each such look takes some seconds of a worker.
FAR_AWAY = 30.0
#: By how much each further binding stretches the rest: a thousand cost no more than one look a minute each.
RESTING_PER_BINDING = 0.06
#: Seconds since an API server was last seen with this etcd within which it has written nothing elsewhere that is worth
#: more than what it had here: longer than any rest of up to two thousand bindings.
LATELY = 120.0
#: Seconds until two etcds that held different things are read again.
AGAIN = 60.0
#: Seconds for which another cluster may refuse a binding that lets go of it: an API server that has just started knows
#: no rights yet, and each step restarts one.
REFUSED = 120.0
#: What to do about a deletion that goes on.
_GIVE_UP = "set spec.onDelete: Keep to leave the API servers as they are"
#: So many corrections within so many seconds are a quarrel with somebody, which is told instead of carried on.
CORRECTIONS, WITHIN = 3, 600.0


class ApiServerBindingController:
    """Brings API servers to use the etcds that their bindings name."""

    kind = "ApiServerBinding"

    def __init__(
        self, *, kube: Kube, events: EventRecorder, settings: Settings, on_etcd_call: Callable[[str, str], None]
    ) -> None:
        self._kube = kube
        self._events = events
        self._etcd = EtcdClient(count=on_etcd_call)
        self._planes = ControlPlanes(kube)
        images = AgentImage(kube, given=settings.agent_image, namespace=settings.pod_namespace, pod=settings.pod_name)
        self._observer = Observer(
            kube=kube, etcd=self._etcd, namespaces=settings.watch_namespaces, planes=self._planes, images=images
        )
        self._hands = Hands(kube)
        self._node_hands = NodeHands(self._planes)
        #: Which EtcdCluster each binding follows.
        self._followed: dict[Key, Key] = {}
        #: Bindings for which there was nothing to do when they were last looked at.
        self._at_rest: set[Key] = set()
        #: When a binding's API server, or that on a node, was last put right, and by whom it had been changed.
        self._corrections: dict[tuple[Key, str], deque[tuple[float, str]]] = {}
        #: What each workload was given last: whoever replaces it whole takes our notes on it away as well.
        self._given: dict[Key, str] = {}
        #: When a workload was last seen wired as wanted, and where its data was then, see `_place`.
        self._in_place: dict[Key, tuple[tuple[str | None, ...], float]] = {}
        #: What two etcds held, when, and whether the API server was stopped then.
        self._compared: dict[Key, tuple[float, bool, Comparison]] = {}
        #: Since when the cluster of a binding that is deleted refuses what it needs.
        self._refused: dict[Key, float] = {}

    def followers(self, key: Key) -> Iterable[Key]:
        """The bindings of an EtcdCluster."""
        return [binding for binding, cluster in self._followed.items() if cluster == key]

    async def reconcile(self, key: Key, *, changed: bool) -> Result:
        """One round; raises what kept it from being carried out."""
        observed = await self._look(key, changed=changed)
        if observed is None:
            self._at_rest.discard(key)
            for memory in (self._followed, self._given, self._in_place, self._compared, self._refused):
                memory.pop(key, None)
            self._corrections = {each: when for each, when in self._corrections.items() if each[0] != key}
            await self._planes.forget(key.namespace, key.name)
            return Result()
        reference = observed.binding.spec.cluster_ref
        self._followed[key] = Key("EtcdCluster", reference.namespace or key.namespace, reference.name)
        if observed.binding.metadata.deletion_timestamp:
            return await self._let_go(key, observed)
        wanted = client_config.wiring(observed)
        stands = rules.obstacle(observed, wanted)
        acted, waits = False, None
        if stands is None and wanted is not None:
            try:
                if observed.control_plane is not None:
                    stands, acted, waits = await self._wire_nodes(key, observed, wanted)
                else:
                    stands, acted = await self._bring_about(key, observed, wanted)
            except Conflict as error:
                log.info("binding.conflict", error=str(error))  # somebody was faster: look again
                return Result(requeue_after=0.1)
            except NotOursError as error:
                stands = Obstacle(reason="NameTaken", summary="A Secret is in the way", message=str(error))
            except (Forbidden, Invalid) as error:
                stands = Obstacle(reason="Refused", summary="The API server refused it", message=error.message)
        await self._tell(observed, wanted, stands, pending=acted, note=waits.message if waits else "")
        (self._at_rest.discard if acted or waits or stands else self._at_rest.add)(key)
        if waits:
            return Result(requeue_after=waits.seconds)
        return Result(requeue_after=0.0 if acted else self._next_look(observed, wanted, stands))

    async def _look(self, key: Key, *, changed: bool) -> Observation | None:
        """What there is of a binding: of one at rest it alone, unless that shows that something is to be done."""
        if key in self._at_rest and not changed:
            observed = await self._observer.seen(key.namespace, key.name, alone=True)
            if observed is None or rests(observed):
                return observed
        return await self._observer.seen(key.namespace, key.name)

    async def _bring_about(self, key: Key, observed: Observation, wanted: Wiring) -> tuple[Obstacle | None, bool]:
        """Whatever the binding needs next: what is in the way of it, and whether something was done."""
        if await self._hands.keep_finalizer(observed) or await self._hands.keep_copy(observed, wanted):
            return None, True
        if observed.workload is None:
            answers = await self._observer.answers(observed, wanted) if _is_new(observed, wanted) else {}
            return rules.obstacle_by_etcd(observed, wanted, answers, None), False
        patch = client_config.wiring_patch(observed, wanted)
        if patch is None:
            self._in_place[key] = _place(observed), monotonic()
            return None, False
        again = "spec" in patch and (client_config.was_given(observed, wanted) or self._given.get(key) == wanted.digest)
        if again and (contender := self._contender(key)):
            return rules.contested(observed, contender), False
        answers = await self._observer.answers(observed, wanted)
        stands = rules.obstacle_by_etcd(observed, wanted, answers, None)
        accepts = observed.binding.spec.accept_different_data or self._was_here_lately(key, observed)
        if stands is None and rules.needs_comparison(observed) and not accepts:
            stands = rules.obstacle_by_etcd(observed, wanted, answers, await self._compare(key, observed, wanted))
        # First the status tells which prefix it takes, then another look at who else tells that; see `rules`.
        if stands is None and observed.binding.status.arguments == wanted.arguments:
            drifted_by = manager_of_arguments(observed) if again else ""
            await self._hands.patch(observed, patch)
            self._given[key] = wanted.digest
            self._note(key, observed, wanted, drifted_by)
        return stands, stands is None

    async def _wire_nodes(
        self, key: Key, observed: Observation, wanted: Wiring
    ) -> tuple[Obstacle | None, bool, Wait | None]:
        """The next step on the nodes of another cluster: what is in its way, whether it was taken, what is waited for.

        What is told comes first here as well, see `_bring_about`.
        """
        if await self._hands.keep_finalizer(observed):
            return None, True, None
        step = kubeadm.move(observed, wanted)
        match step:
            case Obstacle():
                return step, False, None
            case Wait():
                return None, False, step
            case None:
                return None, await self._configure(observed, wanted), None
        node = "" if isinstance(step, DropSecret) else step.node
        if node and (contender := self._contender(key, node)):
            return rules.contested(observed, contender), False, None
        told = observed.binding.status
        if (
            told.arguments == wanted.arguments
            and observed.control_plane
            and told.cluster_uid == observed.control_plane.uid
        ):
            await self._node_hands.carry_out(observed, step)
            self._note_step(key, observed, wanted, step)
        return None, True, None

    async def _configure(self, observed: Observation, wanted: Wiring) -> bool:
        """Let kubeadm know which etcd its API servers use; whether it had to be told."""
        assert observed.control_plane is not None
        patch = configured(observed.control_plane.configuration or {}, wanted, observed.identity)
        if patch is None:
            return False
        await self._node_hands.configure(observed, patch)
        return True

    def _was_here_lately(self, key: Key, observed: Observation) -> bool:
        """Whether somebody has sent the API server elsewhere just now: its data is here, whatever there is.

        Not where it is the binding that wants another place by now.
        """
        place, at = self._in_place.get(key, ((), 0.0))
        return place == _place(observed) and monotonic() - at < LATELY

    async def _compare(self, key: Key, observed: Observation, wanted: Wiring) -> Comparison:
        """Both etcds, read anew where that may allow a change, and at most once a minute where it may not."""
        stopped = rules.is_stopped(observed)
        at, before, kept = self._compared.get(key, (0.0, False, None))
        fresh = kept is not None and before == stopped and monotonic() - at < AGAIN
        if kept and fresh and rules.obstacle_by_etcd(observed, wanted, {}, kept) is not None:
            return kept
        comparison = await self._observer.comparison(observed, wanted)
        self._compared[key] = (monotonic(), stopped, comparison)
        return comparison

    async def _let_go(self, key: Key, observed: Observation) -> Result:
        """The binding is deleted: put the old arguments back where that was asked for."""
        if FINALIZER not in observed.binding.metadata.finalizers:
            return Result()
        try:
            if observed.binding.spec.on_delete == "Restore":
                if observed.binding.spec.target.kubeadm and not await self._restore_nodes(key, observed):
                    return Result(requeue_after=UNDER_WAY)
                patch = client_config.unwiring_patch(observed)
                if patch is not None:
                    await self._hands.patch(observed, patch)
                    self._events.emit(
                        observed.raw, "Normal", "Restored", "the API server has its former etcd arguments again"
                    )
        except (UnreadableArgumentsError, ValueError, Forbidden, Invalid, NotFound) as error:
            # Nothing that another try would cure; a deletion, and maybe its namespace's, is not held for that.
            self._events.emit(observed.raw, "Warning", "NotRestored", f"the API server is left as it is: {error}")
        await self._hands.drop_finalizer(observed)
        return Result()

    async def _restore_nodes(self, key: Key, observed: Observation) -> bool:
        """One step of `_restore_next_node`, which takes a cluster's word that it forbids that after a while only."""
        if (
            observed.unreachable is not None
            and observed.unreachable.reason == "KubeconfigForbidden"
            and self._may_pass(key)
        ):
            return False
        try:
            done = await self._restore_next_node(observed)
        except Forbidden:
            if self._may_pass(key):
                return False
            raise
        self._refused.pop(key, None)
        return done

    def _may_pass(self, key: Key) -> bool:
        """Whether a cluster that refuses may not do so a moment later."""
        return monotonic() - self._refused.setdefault(key, monotonic()) < REFUSED

    async def _restore_next_node(self, observed: Observation) -> bool:
        """One step of giving the nodes of another cluster their former arguments; whether none is left to take.

        Where that cluster cannot be reached, or a node fails, it goes on until somebody sets spec.onDelete to Keep.
        Raises ValueError where no other try would help.
        """
        if another := another_cluster(observed, None):
            raise ValueError(another.message)
        if observed.unreachable is not None:
            if not observed.unreachable.waits or observed.unreachable.reason == "KubeconfigNotFound":
                raise ValueError(observed.unreachable.message)
            self._events.emit(observed.raw, "Warning", "NotRestored", f"{observed.unreachable.message}; {_GIVE_UP}")
            return False
        step = kubeadm.move_back(observed)
        match step:
            case Obstacle():
                self._events.emit(observed.raw, "Warning", "NotRestored", f"{step.message}; {_GIVE_UP}")
                return False
            case Wait():
                return False
            case None:
                assert observed.control_plane is not None
                if patch := restored(observed.control_plane.configuration or {}, observed.identity):
                    await self._node_hands.configure(observed, patch)
                self._events.emit(
                    observed.raw, "Normal", "Restored", "all API servers have their former etcd arguments again"
                )
                return True
        await self._node_hands.carry_out(observed, step)
        return False

    def _note_step(
        self, key: Key, observed: Observation, wanted: Wiring, step: StartAgent | DropAgent | DropSecret
    ) -> None:
        match step:
            case StartAgent(node=node):
                log.info("binding.node", node=node, servers=wanted.servers)
                told = f"node {node} gets --etcd-servers={','.join(wanted.servers)}"
                self._events.emit(observed.raw, "Normal", "Wiring", told)
            case DropAgent(node=node, drifted=True):
                who = f"somebody on node {node}"
                self._corrections.setdefault((key, node), deque(maxlen=CORRECTIONS)).append((monotonic(), who))
                told = f"{who} had changed the etcd arguments in its manifest"
                self._events.emit(observed.raw, "Warning", "DriftCorrected", told)

    def _note(self, key: Key, observed: Observation, wanted: Wiring, drifted_by: str) -> None:
        log.info("binding.wired", servers=wanted.servers, drifted_by=drifted_by)
        target = target_name(observed.binding)
        if drifted_by:
            self._corrections.setdefault((key, ""), deque(maxlen=CORRECTIONS)).append((monotonic(), drifted_by))
            self._events.emit(
                observed.raw, "Warning", "DriftCorrected", f"{drifted_by} had changed the etcd arguments of {target}"
            )
        else:
            self._events.emit(
                observed.raw, "Normal", "Wired", f"{target} gets --etcd-servers={','.join(wanted.servers)}"
            )

    def _contender(self, key: Key, node: str = "") -> str:
        """Who undid the last corrections, if those were too many in too short a time."""
        lately = [who for at, who in self._corrections.get((key, node), ()) if monotonic() - at < WITHIN]
        return lately[-1] if len(lately) >= CORRECTIONS else ""

    async def _tell(
        self, observed: Observation, wanted: Wiring | None, stands: Obstacle | None, *, pending: bool, note: str
    ) -> None:
        pods = instances(observed, wanted)
        told = verdict(observed, wanted, stands, pods, pending=pending, note=note)
        new = status(observed, wanted, told, pods, allowed=stands is None, settled=not note)
        before = observed.binding.status
        if not has_changed(new, observed):
            return
        try:
            await self._kube.apply_status(status_manifest(observed.raw, as_json(new)))
        except NotFound:
            return
        log.info("binding.status", summary=told.summary, reason=told.reason)
        if told.reason not in {each.reason for each in before.conditions if each.type == "Bound"}:
            self._events.emit(observed.raw, "Warning" if told.needs_person else "Normal", told.reason, told.message)

    def _next_look(self, observed: Observation, wanted: Wiring | None, stands: Obstacle | None) -> float:
        if stands is not None:
            return FAR_AWAY if observed.unreachable else IN_THE_WAY
        told = verdict(observed, wanted, None, instances(observed, wanted), pending=False)
        return UNDER_WAY if told.bound == "False" else max(RESTING, RESTING_PER_BINDING * len(self._followed))


def _is_new(observed: Observation, wanted: Wiring) -> bool:
    """Whether a person is to be told other arguments than before."""
    return observed.binding.status.arguments != wanted.arguments


def _place(observed: Observation) -> tuple[str | None, ...]:
    """Where the API server's data is as the binding wants it: a later binding, etcd or prefix is another place.

    So is a later workload of the name, which may be another API server, with data of its own.
    """
    proof = observed.cluster.status.bootstrap if observed.cluster else None
    workload = observed.workload["metadata"]["uid"] if observed.workload else None
    return observed.identity, workload, proof.cluster_id if proof else None, observed.binding.spec.prefix
