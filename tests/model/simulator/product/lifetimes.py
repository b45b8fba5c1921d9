"""Random histories in which a cluster loses its claims or its namespace several times, and is applied again.

The checks use only the keys that clients wrote and the directories that exist on the disks.
"""

import random
import re
from contextlib import closing

from etcd_operator.core.kube.names import GIVE_UP_PREVIOUS_DATA, Manifest
from model.simulator.product.promises import require
from model.simulator.product.simulation import Simulation

CLUSTER, SCHEDULE = ("EtcdCluster", "a"), ("EtcdBackupSchedule", "a-auto")
_SOURCE = {"scheduleRef": {"name": "a-auto"}}
_RESTORE_COMMAND = re.compile(r"'kubectl etcd restore a -n ns --from (\S+?)(?: --at (\d+))?'")


def run_lifetimes(seed: int) -> None:
    """Run one history. An exception gets a note that lists the actions and the last statuses."""
    random.seed(seed)  # The operator adds jitter to its delays.
    with closing(Simulation()) as world:
        history = Lifetimes(world, random.Random(seed), backups=("none", "snapshots", "continuous")[seed % 3])
        try:
            history.run()
        except Exception as error:
            error.add_note("\n".join((f"History {seed}:", *history.log, world.describe())))
            raise


class Lifetimes:
    def __init__(self, world: Simulation, source: random.Random, backups: str) -> None:
        self._world = world
        self._random = source
        self._backups = backups
        self._members = source.choice([1, 3])
        #: The final keys of each lifetime whose volumes the user has neither deleted nor declared disposable.
        self._kept: list[frozenset[str]] = []
        #: The final keys of the last lifetime, if its volumes exist.
        self._newest: frozenset[str] | None = None
        self.log = [f"  {self._members} members, backups: {backups}"]

    def run(self) -> None:
        for _ in range(self._random.randint(3, 5)):
            policy = self._random.choice(["Retain", "Retain", "Retain", "Delete"])
            self._start(policy)
            self._check_copies()
            self._write()
            self._end(policy)
            self._world.run(self._random.choice([1, 4]), seconds=self._random.choice([5, 600]))
            self._check_copies()

    def _chance(self, action: str, probability: float) -> bool:
        if is_chosen := self._random.random() < probability:
            self.log.append(f"  step {self._world.steps}: {action}")
        return is_chosen

    def _start(self, policy: str) -> None:
        world, has_backups = self._world, self._backups != "none"
        self.log.append(f"  step {world.steps}: apply with {policy}")
        bootstrap: Manifest = {"from": _SOURCE, "startEmptyIfNoBackup": True} if has_backups else {}
        world.user.create_cluster("a", members=self._members, storage={"deletionPolicy": policy}, bootstrap=bootstrap)
        if has_backups:
            world.user.schedule("a", 5, continuous={"enabled": self._backups == "continuous"})
        world.settle()
        is_chosen = policy == "Delete" and not has_backups
        if "adopt-volumes" in world.status(*CLUSTER)["message"]:
            require(1, self._newest is not None, "the status offers volumes that a later cluster has outlived")
            assert not is_chosen, "a disposable cluster waits"
            is_chosen = self._follow_status()
        if candidates := world.user.candidates(*CLUSTER):
            self._restore(candidates[0])
            is_chosen = True
        world.run(3, seconds=60)
        world.settle()
        assert world.is_ready(*CLUSTER), "the cluster does not start"
        lost = (self._newest or frozenset()) - world.keys("a")
        require(1, is_chosen or not lost, f"the cluster serves data without {sorted(lost)[:3]}")
        assert "Waiting" not in world.user.leftovers("a").values()

    def _follow_status(self) -> bool:
        """Run one of the commands in the status. Return whether it gives up the volumes' data."""
        user, message = self._world.user, self._world.status(*CLUSTER)["message"]
        if self._chance("adopt the volumes", 0.5):
            user.adopt_volumes("a")
            return False
        if command := _RESTORE_COMMAND.search(message):
            revision = {"revision": int(command[2])} if command[2] else {}
            self._restore({**_SOURCE, "name": command[1], **revision})
        elif GIVE_UP_PREVIOUS_DATA in message:
            user.accept_other_data("a")
        return True

    def _restore(self, source: Manifest) -> None:
        """Do what `kubectl etcd restore` does with a cluster that has not started."""
        self._world.user.correct_bootstrap("a", source)
        self._world.settle()
        self._world.user.edit(*CLUSTER, bootstrap={"from": {"name": None, "revision": None}})

    def _write(self) -> None:
        world = self._world
        world.user.fill("a", 5)
        if self._backups != "none" and self._chance("back up", 0.8):
            world.wait_for_scheduled_backups(1)
        if self._chance("write more", 0.8):
            world.user.fill("a", 2)
        world.run(5, seconds=3)  # The recovery point objective of continuous backup.

    def _end(self, policy: str) -> None:
        world, keys = self._world, self._world.keys("a")
        volumes = [claim["spec"]["volumeName"] for claim in world.claims("a")]
        if self._chance("delete the cluster and its claims", 0.25):
            world.user.delete(*SCHEDULE)
            world.user.delete(*CLUSTER)
            world.run(5)
            world.user.delete_claims("a")
        else:
            if policy == "Retain" and self._chance("stop the operator", 0.3):
                world.faults.stop_operator()
            self.log.append(f"  step {world.steps}: delete the namespace")
            world.user.delete_namespace("ns")
        world.run(10)
        world.faults.repair_operator()
        world.settle()
        self._newest = keys
        if policy == "Delete" or self._chance("lose the volumes", 0.3):
            self._newest = None
            self._delete([name for name in volumes if world.store.get("PersistentVolume", name)])
        else:
            self._kept.append(keys)
        if self._chance("delete the superseded volumes", 0.2):
            self._check_copies()
            superseded = [name for name, state in world.user.leftovers("a").items() if state == "Superseded"]
            self._delete(superseded)
            self._kept += filter(None, [self._newest])

    def _delete(self, volumes: list[str]) -> None:
        self._world.user.delete_volumes(volumes)
        self._world.step()
        self._kept = [keys for keys in self._kept if self._has_copy(keys)]

    def _has_copy(self, keys: frozenset[str]) -> bool:
        volumes = self._world.kubernetes.nodes.volumes.values()
        return any(keys <= data.keys for volume in volumes for data in volume.directories.values())

    def _check_copies(self) -> None:
        require(1, all(map(self._has_copy, self._kept)), "the last copy of a cluster's data was erased")
