"""Print what a store can recover: its backups, and then the windows of each schedule that has segments."""

import json
import os
from typing import Any

from etcd_operator.agent.backup.catalog import print_backups
from etcd_operator.agent.continuous.listing import read_recording
from etcd_operator.agent.store.backends import open_store
from etcd_operator.core.backup.scheduled_names import parse_schedule_name
from etcd_operator.core.continuous.protocol import WINDOW_LINE_PREFIX
from etcd_operator.core.continuous.segments import cluster_id_of
from etcd_operator.core.continuous.windows import Base, find_windows
from etcd_operator.core.kube.timestamps import timestamp


async def main(*, verify: bool) -> dict[str, Any]:
    """List the store that the environment names."""
    store = open_store(os.environ)
    backups = await print_backups(store, verify=verify)
    bases = [
        Base.of(item.manifest) for item in backups if item.manifest and not (item.problem or item.manifest.corrupt)
    ]
    for schedule in sorted({parse_schedule_name(base.name) for base in bases} - {""}):
        own_bases = [base for base in bases if parse_schedule_name(base.name) == schedule]
        for window in find_windows(own_bases, await read_recording(store, schedule)):
            times = {"start": timestamp(window.start), "end": timestamp(window.end)}
            fields = {"schedule": schedule, "clusterID": cluster_id_of(window.timeline), **times}
            print(f"{WINDOW_LINE_PREFIX}{json.dumps(fields)}", flush=True)
    return {"count": len(backups)}
