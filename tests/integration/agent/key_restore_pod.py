"""Runs the programs of an EtcdKeyRestore's pods against a real etcd."""

import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from pydantic import TypeAdapter

from etcd_operator.agent.keyspace import restore
from etcd_operator.core.helper.protocol import NAME_VARIABLE, STORE_VARIABLE, TASK_VARIABLE, Succeeded
from etcd_operator.core.keyrestore.protocol import ConfirmedPreview, KeyRestoreTask
from etcd_operator.core.keyrestore.transactions import TransactionLimits
from etcd_operator.core.keyspace.selection import Selection
from integration.continuous import Lab, continuous_lab
from integration.etcd_processes import NEWEST_ETCD_VERSION


@pytest.fixture
async def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> AsyncIterator[Lab]:
    monkeypatch.setattr(restore, "QUIET_SECONDS", 0)
    monkeypatch.setattr(restore, "SETTLE_SECONDS", 0)
    monkeypatch.setattr("etcd_operator.agent.replay.fetch.MIN_FREE_DISK_FRACTION", 0)
    monkeypatch.setenv(STORE_VARIABLE, json.dumps({"kind": "volume", "folder": str(tmp_path / "store")}))
    async with continuous_lab(tmp_path, monkeypatch, getattr(request, "param", NEWEST_ETCD_VERSION)) as created:
        yield created


@dataclass
class Pod:
    lab: Lab
    task: KeyRestoreTask

    @classmethod
    async def for_new_backup(cls, lab: Lab, selection: Selection, **fields: Any) -> "Pod":
        manifest = await lab.back_up()
        lab.monkeypatch.setenv(NAME_VARIABLE, manifest.name)
        task = KeyRestoreTask(
            uid="u",
            address=lab.etcd.endpoint("m0").address,
            certificate=lab.certificate(),
            cluster_id=manifest.cluster_id,
            lineage=(manifest.cluster_id,),
            selection=selection,
            quota_bytes=2**31,
            limits=TransactionLimits(),
        )
        return cls(lab, replace(task, **fields))

    async def run(self, preview: dict[str, Any] | None = None) -> dict[str, Any]:
        """Preview, or write what an earlier result has previewed."""
        task = self.task
        if preview:
            fields, expires_at = preview["preview"], datetime.now(UTC) + timedelta(minutes=5)
            confirmed = ConfirmedPreview(id=fields["id"], revision=fields["revision"], expires_at=expires_at)
            task = replace(task, confirmed=replace(confirmed, needs_lease=fields["controllers"] == "Elected"))
        self.lab.monkeypatch.setenv(TASK_VARIABLE, TypeAdapter(KeyRestoreTask).dump_json(task).decode())
        result = await restore.main(self.lab.folder)
        assert len(Succeeded(result).to_json().encode()) < 4096
        return result


async def values(lab: Lab) -> dict[bytes, bytes]:
    _, pairs = await lab.contents()
    return {key: value for key, value, *_ in pairs}
