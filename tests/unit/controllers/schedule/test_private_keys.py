"""Which private keys a schedule requires, and how it reports those that do not fit."""

from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, cast

import pytest

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import Resource
from etcd_operator.controllers.schedule.observe import KeyCheck
from etcd_operator.controllers.schedule.plan.private_keys import RECHECK_INTERVAL
from etcd_operator.controllers.schedule.state.observation import Observation
from etcd_operator.core.kube.names import Manifest
from support.encryption import IDENTITY, KEY_FILE, OTHER_IDENTITY, OTHER_RECIPIENT, RECIPIENT, identity_secret
from support.schedules import manifest, protected_etcd, schedule_observation

FROM_SCHEDULE = {"scheduleRef": {"name": "a"}}
STORE = manifest()["spec"]["store"]
KEYS = {"identityRef": {"name": "age-keys"}}
BOOTSTRAP = {"from": FROM_SCHEDULE, "decryption": KEYS}


@dataclass
class Objects:
    """The schedule `a` and at most one Secret."""

    secret: Manifest | None = None
    secret_reads: int = 0

    async def get(self, resource: Resource, namespace: str, name: str) -> Manifest | None:
        self.secret_reads += resource.kind == "Secret"
        found = (raw for raw in (manifest(), self.secret) if raw and raw["kind"] == resource.kind)
        return next(
            (raw for raw in found if (raw["metadata"]["namespace"], raw["metadata"]["name"]) == (namespace, name)), None
        )


def observation(bootstrap: Manifest = BOOTSTRAP, **encryption: Any) -> Observation:
    cluster = protected_etcd(EtcdClusterSpec.model_validate({"bootstrap": bootstrap}))
    return replace(schedule_observation(encryption={"recipients": [RECIPIENT], **encryption}), cluster=cluster)


async def report(observed: Observation, objects: Objects, check: KeyCheck | None = None) -> str:
    kube = cast(Kube, objects)
    problem = await (check or KeyCheck()).check(kube, kube, observed)
    return problem.message if problem else ""


@pytest.mark.parametrize(
    "content",
    [IDENTITY, KEY_FILE, KEY_FILE.replace("\n", "\r\n"), f"{OTHER_IDENTITY}\n\n{KEY_FILE}"],
    ids=["bare", "comments", "CRLF", "two keys"],
)
async def test_matching_key_is_accepted(content: str) -> None:
    assert await report(observation(), Objects(identity_secret(content))) == ""


async def test_key_of_one_recipient_is_enough() -> None:
    assert await report(observation(recipients=[OTHER_RECIPIENT, RECIPIENT]), Objects(identity_secret(KEY_FILE))) == ""


@pytest.mark.parametrize(
    ("secret", "expected"),
    [
        (identity_secret(OTHER_IDENTITY), f"has no private key for {RECIPIENT}"),
        (identity_secret(f"# public key: {RECIPIENT}\n# {IDENTITY}\n{OTHER_IDENTITY}\n"), "has no private key for"),
        (identity_secret(RECIPIENT), "has no valid age private key"),
        (identity_secret(IDENTITY[:-1]), "has no valid age private key"),
        (identity_secret(f"{IDENTITY}\n" * 33), "more than 32 private keys"),
        ({**identity_secret(""), "data": None}, "has no valid age private key"),
        (None, "Secret age-keys does not exist"),
    ],
    ids=["other pair", "commented out", "public key", "truncated", "too many", "empty", "missing"],
)
@pytest.mark.parametrize("source", [FROM_SCHEDULE, {"store": STORE}], ids=["schedule", "store"])
async def test_unusable_secret_is_reported(source: Manifest, secret: Manifest | None, expected: str) -> None:
    message = await report(observation({"from": source, "decryption": KEYS}), Objects(secret))
    assert expected in message
    assert not any(identity[16:36] in message for identity in (IDENTITY, OTHER_IDENTITY))


async def test_rebuild_without_a_key_is_reported() -> None:
    assert "spec.bootstrap.decryption.identityRef" in await report(observation({"from": FROM_SCHEDULE}), Objects())


async def test_wrong_key_for_test_restores_is_reported_before_the_first_backup() -> None:
    message = await report(observation({}, **KEYS), Objects(identity_secret(OTHER_IDENTITY)))
    assert message.startswith("A test restore could not decrypt new backups.")


@pytest.mark.parametrize(
    "bootstrap",
    [
        {},
        {"from": {"backupRef": {"name": "first"}}, "decryption": KEYS},
        {"from": {**FROM_SCHEDULE, "revision": 7}, "decryption": KEYS},
        {"from": {"store": {"volume": {"claimName": "production"}}}, "decryption": KEYS},
        {"from": {"scheduleRef": {"name": "deleted"}}},
    ],
    ids=["no rebuild", "one backup", "one revision", "other store", "other schedule"],
)
async def test_key_may_stay_outside_without_an_automatic_restore(bootstrap: Manifest) -> None:
    objects = Objects()
    assert (await report(observation(bootstrap), objects), objects.secret_reads) == ("", 0)


async def test_unencrypted_schedule_needs_no_key() -> None:
    assert await report(replace(schedule_observation(), cluster=observation().cluster), Objects()) == ""


async def test_secret_is_read_again_only_after_the_interval() -> None:
    observed, objects, check = observation(), Objects(identity_secret(KEY_FILE)), KeyCheck()
    assert await report(observed, objects, check) == ""
    objects.secret = None
    await report(replace(observed, at=observed.at + timedelta(seconds=10)), objects, check)
    assert objects.secret_reads == 1
    assert "does not exist" in await report(replace(observed, at=observed.at + RECHECK_INTERVAL), objects, check)
