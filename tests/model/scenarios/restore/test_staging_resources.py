"""Staging asks for its member's share of the CPU, but does not depend on getting it."""

import json
from contextlib import closing
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Forbidden
from etcd_operator.core.kube.names import RESTORE, Manifest
from model.scenarios.builders import run, run_until
from model.scenarios.builders_restore import cluster_with_backup, run_until_restore_state


def test_restore_completes_if_a_quota_rejects_the_first_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(cluster_with_backup()) as world:
        apply, requests = world.operator.kube.apply, []

        async def apply_within_quota(manifest: Manifest, **options: Any) -> Manifest:
            if manifest["kind"] == "Pod" and manifest["metadata"]["name"].endswith("-restore"):
                requests.append(manifest["spec"]["initContainers"][0]["resources"]["requests"]["cpu"])
                if requests[-1] != "10m":
                    raise Forbidden(status=403, reason="Forbidden", message="exceeded quota")
            return await apply(manifest, **options)

        monkeypatch.setattr(world.operator.kube, "apply", apply_within_quota)
        world.request_restore("one", "old")
        run_until_restore_state(world, "Completed")
        assert (requests[0], requests[-1]) == ("100m", "10m")


def test_slow_relay_does_not_use_up_the_first_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(cluster_with_backup()) as world:
        request = {"id": "one", "location": {"store": {"volume": {"claimName": "backups"}}, "name": "old"}}
        monkeypatch.setattr(world.kubernetes, "_start_relay", lambda _: None)
        world.edit("EtcdCluster", "a", {"metadata": {"annotations": {RESTORE: json.dumps(request)}}})
        run(world, 30)
        monkeypatch.undo()
        run_until(world, lambda: world.store.get("Pod", "a-0-restore") is not None)
        pod = world.store.get("Pod", "a-0-restore")
        assert pod is not None
        assert pod["spec"]["initContainers"][0]["resources"]["requests"]["cpu"] == "100m"
