"""Keeps an undelete from erasing a disk, or from giving it a second user.

Kubernetes reclaims a PersistentVolume as soon as no claim has the UID in its `claimRef`. A claim whose volume is gone
or taken stays `Lost`, and keeps a StatefulSet from creating a new one. Each therefore returns only with the other.
"""

from collections.abc import Container, Iterator

from etcd_operator.core.keyspace.layout import CLAIMS, VOLUMES, Location
from etcd_operator.core.keyspace.objects import Volume
from etcd_operator.core.undelete.state import Candidate, Undelete

_NEW_CLAIM_ADVICE = "Create the claim from its manifest, unless a StatefulSet does that."


def check_disk(state: Undelete, candidate: Candidate) -> str | None:
    if candidate.resource != VOLUMES:
        return None
    volume = candidate.stored.volume if candidate.stored else None
    if volume is None:
        return "it is encrypted, so its disk and its claim are unknown. Create it from its manifest."
    if other := next(_volumes_with_disk(state, volume), None):
        return f"{state.comparison.describe(other)} may have the same disk."
    if not volume.is_retained:
        return candidate.unless_named("its reclaim policy has probably erased the disk.")
    return None


def check_claim_of_volume(state: Undelete, candidate: Candidate, returning: Container[bytes]) -> str | None:
    volume = candidate.stored.volume if candidate.stored else None
    if volume is None:
        return None
    key = Location(state.scope.prefix, CLAIMS).key(volume.claim)
    claim = state.backed_up(key)
    if claim and claim.uid == volume.claim_uid and (key in returning or state.is_alive(key)):
        return None
    return "a volume returns only with its claim, because Kubernetes could erase the disk or hand it to another."


def check_volume_of_claim(state: Undelete, candidate: Candidate, returning: Container[bytes]) -> str | None:
    claim = candidate.stored
    if claim is None or not claim.volume_name:
        return None
    key = Location(state.scope.prefix, VOLUMES).key(claim.volume_name)
    if key in returning:
        return None
    live = state.live(key)
    if key in state.comparison.live and live is None:
        return candidate.unless_named("its volume is encrypted, and may belong to another claim.")
    if live is None or live.volume is None or not state.is_alive(key):
        return f"its volume does not return. {_NEW_CLAIM_ADVICE}"
    if live.volume.claim and live.volume.claim_uid != claim.uid:
        return f"its volume is reserved for another claim. {_NEW_CLAIM_ADVICE}"
    # Volumes that already shared the disk in the backup, as on an NFS server, do so on purpose.
    if other := next((other for other in _volumes_with_disk(state, live.volume) if not state.is_alive(other)), None):
        return candidate.unless_named(f"the new {state.comparison.describe(other)} may have the same disk.")
    return None


def _volumes_with_disk(state: Undelete, volume: Volume) -> Iterator[bytes]:
    for key, live in state.live_objects(VOLUMES).items():
        if live is None or live.volume is None or live.volume.may_share_disk(volume):
            yield key
