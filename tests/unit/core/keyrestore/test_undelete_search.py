"""Where the deletion of an object begins. The revision of each write is also its minute."""

import pytest

from etcd_operator.core.keyrestore.deletions import DeletionSearch
from etcd_operator.core.keyspace.selection import RefusedError, Selection
from etcd_operator.core.kube.timestamps import timestamp
from support.catalogs import at
from support.keyspace import ENCRYPTED, stored

SHOP = "/registry/namespaces/shop"
ALIVE, TERMINATING = stored("shop"), stored("shop", deletionTimestamp=timestamp(at(20)))
Write = tuple[int, str, bytes | None]


def search(*writes: Write, objects: tuple[str, ...] = ("ns/shop",), prefix: str = "") -> DeletionSearch:
    result = DeletionSearch(Selection(objects=objects, prefix=prefix))
    for revision, key, value in reversed(writes):
        result.add(key.encode(), value, revision, at(revision))
    return result


def start(searched: DeletionSearch) -> int | None:
    deletion = searched.result()
    return deletion.revision if deletion else None


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([ALIVE], None),
        ([ALIVE, None], 2),
        ([ALIVE, TERMINATING, TERMINATING, None, ALIVE], 2),
        ([TERMINATING, None, ALIVE, TERMINATING, None], 4),
    ],
)
def test_last_deletion_begins_with_its_first_write(values: list[bytes | None], expected: int | None) -> None:
    assert start(search(*((number, SHOP, value) for number, value in enumerate(values, 1)))) == expected


def test_namesakes_are_ignored() -> None:
    others = ("/registry/example.com/namespaces/shop", "/registry/pods/namespaces/shop")
    assert start(search((1, SHOP, None), *((2, key, None) for key in others))) == 1
    assert start(search((1, SHOP, None), (2, "/blue/namespaces/shop", None), prefix="/registry")) == 1


@pytest.mark.parametrize("directory", ["/openshift.io/routes", "/registry/example.com/example.com/routes"])
def test_deletion_in_an_aggregated_api_is_found(directory: str) -> None:
    assert start(search((1, f"{directory}/shop/web", None), objects=("ns/shop", "route/web"))) == 1


def test_search_ends_at_a_backup_unless_the_object_is_known_to_have_been_terminating() -> None:
    assert search().needs_earlier_writes(at(1), base_revision=1)
    assert search((90, SHOP, None)).needs_earlier_writes(at(1), base_revision=1)
    removed = search((90, "/registry/clusterroles/x", None), objects=("clusterrole/x",))
    assert [removed.needs_earlier_writes(at(80), base) for base in (None, 90, 89)] == [True, True, False]
    stuck = search((85, SHOP, TERMINATING), (90, SHOP, None))
    assert [stuck.needs_earlier_writes(at(minute), 80) for minute in (20, 10)] == [True, False]
    assert stuck.needs_earlier_writes(None, 80)


def test_search_continues_if_the_clock_of_the_recorder_is_behind_that_of_the_api_server() -> None:
    assert search((8, SHOP, TERMINATING), (9, SHOP, None)).needs_earlier_writes(at(7), base_revision=None)


def test_objects_must_be_from_one_accident() -> None:
    job, objects = "/registry/jobs/shop/x", ("ns/shop", "job/x")
    assert start(search((20, SHOP, TERMINATING), (60, job, None), (90, SHOP, None), objects=objects)) == 20
    with pytest.raises(RefusedError, match="different times"):
        start(search((1, job, None), (90, SHOP, None), objects=objects))


def test_encryption_hides_when_a_deletion_with_finalizers_began() -> None:
    with pytest.raises(RefusedError, match="Choose a time"):
        search((1, SHOP, ENCRYPTED), (2, SHOP, None))
    claim, secret = "/registry/persistentvolumeclaims/shop/x", "/registry/secrets/shop/x"
    with pytest.raises(RefusedError, match="Choose a time"):
        search((1, claim, ENCRYPTED), (2, claim, None), objects=("ns/shop", "pvc/x"))
    assert start(search((1, secret, ENCRYPTED), (2, secret, None), objects=("ns/shop", "secret/x"))) == 2
