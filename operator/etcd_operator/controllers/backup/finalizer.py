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
from etcd_operator.controllers.backup.state import Seen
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

    async def go_on(self, seen: Seen) -> float | None:
        """The next step for an EtcdBackup that is being deleted; seconds until another one is due, if any."""
        if STORED_BACKUP not in seen.backup.metadata.finalizers:
            return None
        if seen.backup.spec.deletion_policy == "Retain" or seen.job_state == "Complete":
            await self._let_go(seen)
            return None
        if not owns_stored_backup(seen.backup):
            message = (
                "The stored backup is kept, because this EtcdBackup was recreated and the original may still use it. "
                "Delete it from the store if it is not needed. To let a recreated EtcdBackup delete its data, "
                f"set annotation {OWNS_STORED_BACKUP} to its UID before you delete it."
            )
            self._events.emit(seen.raw, "Warning", "StoredBackupKept", message)
            await self._let_go(seen)
            return None
        saving = await self._observer.job(seen, "save")
        if saving is not None:  # it could write what was just deleted
            return await self._stop(saving)
        if seen.job is None:
            return await self._begin(seen)
        if seen.job_state == "Failed":
            self._complain(seen, seen.problem or seen.job_problem)
            # Until then it stays: that it goes is an event, and would be the next look at once.
            pause = (_again_at(seen) - seen.at).total_seconds()
            return pause if pause > 0 else await self._stop(seen.job)
        return SOON

    async def _begin(self, seen: Seen) -> float | None:
        if plan.no_claim(seen):
            await self._let_go(seen)  # what was stored is gone with the volume
            return None
        if stands := plan.unreadable_id(seen) or plan.no_image(seen):
            self._complain(seen, stands.message)
            return LATER
        job = removing_job(seen.backup, image=seen.image)
        try:
            await self._kube.create(job)
        except Forbidden as error:
            if error.namespace_terminating:
                await self._let_go(seen)
                return None
            self._complain(seen, error.message)
            return LATER
        # Not before now: where the whole namespace goes, its Secrets may be the first, and only a refusal tells that.
        if stands := plan.no_secret(seen):
            self._complain(seen, f"{stands.message}; Job {job['metadata']['name']} waits for it")
            return SOON
        # `kubectl delete` waits meanwhile and says nothing, and a store that is away is tried for minutes.
        doing = f"Job {job['metadata']['name']} deletes what is stored, and then the EtcdBackup goes; {_GIVE_UP}"
        self._events.emit(seen.raw, "Normal", "DeletingStored", doing)
        return SOON

    async def _stop(self, job: Manifest) -> float:
        """Delete a Job, and have it stay until its pods are gone."""
        metadata = job["metadata"]
        if not metadata.get("deletionTimestamp"):
            await self._kube.delete(JOBS, metadata["namespace"], metadata["name"], propagation="Foreground")
        return SOON

    async def _let_go(self, seen: Seen) -> None:
        await keep_finalizer(self._kube, seen.raw, STORED_BACKUP, wanted=False)

    def _complain(self, seen: Seen, why: str) -> None:
        self._events.emit(seen.raw, "Warning", "NotDeleted", f"the stored backup is still there: {why}; {_GIVE_UP}")


def _again_at(seen: Seen) -> datetime:
    """When a deletion that failed is tried again."""
    ended, began = seen.job_ended_at, seen.backup.metadata.deletion_timestamp
    tried = ended - began if began else timedelta()
    return ended + min(max(tried / 2, AGAIN_AT_LEAST), AGAIN_AT_MOST)
