"""Resolve a source to one backup and one revision. The pod needs only read access to the store."""

import asyncio
import os
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import TypeAdapter

from etcd_operator.agent.catalog.deletion import find_deletion
from etcd_operator.agent.common.errors import AgentError
from etcd_operator.agent.replay.locating import check_clocks, locate
from etcd_operator.agent.store.backends import open_store
from etcd_operator.agent.store.catalog import read_catalog
from etcd_operator.agent.store.encryption import identities_for
from etcd_operator.agent.store.interface import BackupStore, ReadOnlyStore
from etcd_operator.agent.store.segments import SegmentListing, marking_damage
from etcd_operator.core.helper.protocol import TASK_VARIABLE, ErrorCode
from etcd_operator.core.kube.timestamps import timestamp
from etcd_operator.core.store.listing import Catalog
from etcd_operator.core.store.segments import timeline_of
from etcd_operator.core.store.selection import (
    WAITING_FOR_SEGMENT,
    Point,
    Query,
    is_in_next_segment,
    may_be_recorded_soon,
    select,
)
from etcd_operator.core.store.windows import Target

POLL_SECONDS: Final = 3.0


async def select_point(query: Query, store: BackupStore) -> dict[str, Any]:
    """Return the result of `Point.to_result`, once the keys for that point are known to work. Raises `AgentError`."""
    listing = SegmentListing(store)
    catalog = await read_catalog(store, listing)
    if query.deletion:
        catalog = await _wait_for_time(query, query.deletion.requested_at, store, listing, catalog)
    before_deletion = await _find_point_before_deletion(query, listing, catalog)
    point, deleted_at = before_deletion or (await _wait_for_point(query, store, listing, catalog), None)
    if query.deletion and point.branch:
        message = (
            "Cannot search for the deletion until the restored cluster has a backup. Choose a backup or a revision."
        )
        raise AgentError(ErrorCode.POINT_NOT_RESTORABLE, message, retryable=False)
    async with marking_damage(store):
        point = await _locate(point, query, listing)
    return point.to_result() | ({"deleted_at": timestamp(deleted_at)} if deleted_at else {})


async def find_point(query: Query, store: ReadOnlyStore, listing: SegmentListing, catalog: Catalog) -> Point:
    """Return the point of a query without a deletion, with its revision. Raises `AgentError`."""
    return await _locate(await _wait_for_point(query, store, listing, catalog), query, listing)


async def _locate(point: Point, query: Query, listing: SegmentListing) -> Point:
    identities_for(point.base, os.environ)
    if not point.needs_replay or (point.rewind and point.revision):
        return point
    base = replace(point.base, revision=point.rewind, latest_revision=point.rewind) if point.rewind else point.base
    revision, time = await locate(listing, base, time=query.target.time, revision=point.revision)
    if query.target.time:
        await check_clocks(listing, point.base, query.target.time, start=base.revision)
    time = time or point.time
    return replace(point, revision=revision, time=time if query.target.time else max(point.time, time))


def _timeline_of(query: Query) -> str:
    return timeline_of(query.cluster.key.partition("/")[0], query.cluster.timeline_id)


async def _wait_for_time(
    query: Query, time: datetime, store: ReadOnlyStore, listing: SegmentListing, catalog: Catalog
) -> Catalog:
    """Return a catalog in which the cluster's timeline has the time, unless no further segment is due."""
    while is_in_next_segment(time, query.part_of(catalog).of_timeline(_timeline_of(query)), datetime.now(UTC)):
        await wait_for_next_segment()
        catalog = await read_catalog(store, listing)
    return catalog


async def _find_point_before_deletion(
    query: Query, listing: SegmentListing, catalog: Catalog
) -> tuple[Point, datetime] | None:
    """Return the point and the time of the deletion, or None if none is wanted or recorded."""
    if query.deletion is None:
        return None
    whole = query.part_of(catalog)
    catalog = whole.of_timeline(_timeline_of(query))
    if not catalog.bases or catalog.recorded_until < query.deletion.requested_at:
        return None  # If the recorder lags, the last recorded deletion may be of an earlier object with this name.
    deletion = await find_deletion(listing, catalog.bases, query.deletion.selection)
    if deletion is None:
        return None
    backups = tuple(backup for backup in whole.backups if backup.manifest is None or backup in catalog.backups)
    before = replace(query, target=Target(revision=deletion.revision - 1))
    choice = select(replace(catalog, backups=backups), before, datetime.now(UTC))
    if not isinstance(choice, Point):
        message = f"The deletion began at {timestamp(deletion.time)}. {choice.message}"
        raise AgentError(ErrorCode(choice.code), message, retryable=False)
    return choice, deletion.time


async def _wait_for_point(query: Query, store: ReadOnlyStore, listing: SegmentListing, catalog: Catalog) -> Point:
    while True:
        now = datetime.now(UTC)
        choice = select(catalog, query, now)
        if isinstance(choice, Point):
            return choice
        if not may_be_recorded_soon(choice, query, catalog, now):
            raise AgentError(ErrorCode(choice.code), choice.message, retryable=choice.retryable)
        await wait_for_next_segment()
        catalog = await read_catalog(store, listing)


async def wait_for_next_segment() -> None:
    print(WAITING_FOR_SEGMENT, flush=True)
    await asyncio.sleep(POLL_SECONDS)


async def main() -> dict[str, Any]:
    """Run the query in the environment."""
    return await select_point(TypeAdapter(Query).validate_json(os.environ[TASK_VARIABLE]), open_store(os.environ))
