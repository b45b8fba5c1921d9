"""An EtcdBackup that is deleted with `spec.deletionPolicy: Delete`: what is stored goes first, by a Job.

I/O with Kubernetes. Whoever does not want to wait for a store that does not answer sets the policy to Retain.
"""

from datetime import datetime, timedelta

from etcd_operator.clients.kube import EventRecorder, Forbidden, Kube, Manifest
from etcd_operator.clients.kube.finalizers import keep_finalizer
from etcd_operator.clients.kube.resources import JOBS
from etcd_operator.controllers.backup import plan
from etcd_operator.controllers.backup.observe import Observer
from etcd_operator.controllers.backup.resources import removing_job
from etcd_operator.controllers.backup.state import Observation
from etcd_operator.core.backup.identity import owns_stored_backup
from etcd_operator.core.kube.names import OWNS_STORED_BACKUP, STORED_BACKUP

#: Seconds until the next look: while a Job runs or ends, and when something is in the way.
SOON, LATER = 2.0, 30.0
#: A Job that failed is followed by another one after half of the time for which it has been tried, within these bounds.
AGAIN_AT_LEAST, AGAIN_AT_MOST = timedelta(seconds=LATER), timedelta(minutes=30)
_GIVE_UP = "set spec.deletionPolicy: Retain to leave it there"


class Removal:
    """Takes one step of it at a time."""

    def __init__(self, kube: Kube, events: EventRecorder, observer: Observer) -> None:
        self._kube = kube
        self._events = events
        self._observer = observer

    async def go_on(self, observed: Observation) -> float | None:
        """The next step for an EtcdBackup that is being deleted; seconds until another one is due, if any."""
        if STORED_BACKUP not in observed.backup.metadata.finalizers:
            return None
        if observed.backup.spec.deletion_policy == "Retain" or observed.job_state == "Complete":
            await self._let_go(observed)
            return None
        if not owns_stored_backup(observed.backup):
            message = (
                "The stored backup is kept, because this EtcdBackup was recreated and the original may still use it. "
                "Delete it from the store if it is not needed. To let a recreated EtcdBackup delete its data, "
                f"set annotation {OWNS_STORED_BACKUP} to its UID before you delete it."
            )
            self._events.emit(observed.raw, "Warning", "StoredBackupKept", message)
            await self._let_go(observed)
            return None
        saving = await self._observer.job(observed, "save")
        if saving is not None:  # it could write what was just deleted
            return await self._stop(saving)
        if observed.job is None:
            return await self._begin(observed)
        if observed.job_state == "Failed":
            self._complain(observed, observed.problem or observed.job_problem)
            # Until then it stays: that it goes is an event, and would be the next look at once.
            pause = (_again_at(observed) - observed.at).total_seconds()
            return pause if pause > 0 else await self._stop(observed.job)
        return SOON

    async def _begin(self, observed: Observation) -> float | None:
        if plan.no_claim(observed):
            await self._let_go(observed)  # what was stored is gone with the volume
            return None
        if stands := plan.unreadable_id(observed) or plan.no_image(observed):
            self._complain(observed, stands.message)
            return LATER
        job = removing_job(observed.backup, image=observed.image)
        try:
            await self._kube.create(job)
        except Forbidden as error:
            if error.namespace_terminating:
                await self._let_go(observed)
                return None
            self._complain(observed, error.message)
            return LATER
        # Not before now: where the whole namespace goes, its Secrets may be the first, and only a refusal tells that.
        if stands := plan.no_secret(observed):
            self._complain(observed, f"{stands.message}; Job {job['metadata']['name']} waits for it")
            return SOON
        # `kubectl delete` waits meanwhile and says nothing, and a store that is away is tried for minutes.
        doing = f"Job {job['metadata']['name']} deletes what is stored, and then the EtcdBackup goes; {_GIVE_UP}"
        self._events.emit(observed.raw, "Normal", "DeletingStored", doing)
        return SOON

    async def _stop(self, job: Manifest) -> float:
        """Delete a Job, and have it stay until its pods are gone."""
        metadata = job["metadata"]
        if not metadata.get("deletionTimestamp"):
            await self._kube.delete(JOBS, metadata["namespace"], metadata["name"], propagation="Foreground")
        return SOON

    async def _let_go(self, observed: Observation) -> None:
        await keep_finalizer(self._kube, observed.raw, STORED_BACKUP, wanted=False)

    def _complain(self, observed: Observation, why: str) -> None:
        self._events.emit(observed.raw, "Warning", "NotDeleted", f"the stored backup is still there: {why}; {_GIVE_UP}")


def _again_at(observed: Observation) -> datetime:
    """When a deletion that failed is tried again."""
    ended, began = observed.job_ended_at, observed.backup.metadata.deletion_timestamp
    tried = ended - began if began else timedelta()
    return ended + min(max(tried / 2, AGAIN_AT_LEAST), AGAIN_AT_MOST)
