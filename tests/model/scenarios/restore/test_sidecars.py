"""Restores, quorum recovery and cleanup complete although a sidecar never exits and never becomes ready."""

from contextlib import closing
from copy import deepcopy

import pytest

from etcd_operator.core.kube.names import PURPOSE_LABEL, Manifest
from etcd_operator.core.kube.views import Pod
from model.scenarios.builders import condition, run, run_until
from model.scenarios.builders_restore import cluster_with_backup, directories, run_until_restore_state, spec
from model.scenarios.restore.quorum_loss import cluster_without_quorum, lose_volumes, request_recovery
from model.simulator.world import World


def inject_sidecars(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Show the operator the status that each helper pod would have with a sidecar."""
    run_controllers = world.kubernetes.run
    real_statuses: dict[str, Manifest] = {}

    def helpers() -> list[Manifest]:
        return [pod for pod in world.store.all("Pod") if PURPOSE_LABEL in pod["metadata"]["labels"]]

    def run_with_sidecars() -> None:
        for pod in helpers():
            pod["status"] = real_statuses.get(pod["metadata"]["uid"], pod.get("status"))
        run_controllers()
        for pod in helpers():
            real_statuses[pod["metadata"]["uid"]] = deepcopy(pod["status"])
            pod["status"] = with_sidecar(Pod(pod))

    monkeypatch.setattr(world.kubernetes, "run", run_with_sidecars)


def with_sidecar(pod: Pod) -> Manifest:
    default = {"name": pod.spec["containers"][0]["name"], "state": {}}
    main = {**next(iter(pod.status.get("containerStatuses", ())), default), "ready": pod.is_ready}
    if pod.phase == "Succeeded" and "terminated" not in main["state"]:
        main["state"] = {"terminated": {"exitCode": 0}}
    return {
        **pod.status,
        "phase": "Running" if pod.phase == "Succeeded" else pod.phase,
        "conditions": [{"type": type_, "status": "False"} for type_ in ("Ready", "ContainersReady")],
        "containerStatuses": [{"name": "a-mesh", "state": {"running": {}}}, main],
    }


def test_restore_rollback_and_cleanup_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(cluster_with_backup()) as world:
        inject_sidecars(world, monkeypatch)
        world.request_restore("r", "old")
        run_until_restore_state(world, "Completed")
        world.request_restore("r", rollback=True)
        run_until_restore_state(world, "RolledBack")
        world.apply(spec(healing={"oldDataRetention": "0s"}))
        run_until(world, lambda: directories(world) == [1, 1, 1])


def test_quorum_recovery_completes(monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(cluster_without_quorum(lose_volumes)) as world:
        inject_sidecars(world, monkeypatch)
        request_recovery(world)
        run_until(world, lambda: world.recovery() == "Completed")


def test_cleanup_pod_that_cannot_pull_its_image_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_to_pull(pod: Manifest, _: list[str]) -> None:
        state = {"waiting": {"reason": "ErrImagePull", "message": "access denied"}}
        pod["status"]["containerStatuses"] = [{"name": "clean", "state": state}]
        world.store.touch(pod)

    with closing(cluster_with_backup(healing={"oldDataRetention": "0s"})) as world:
        monkeypatch.setattr(world.kubernetes, "clean", fail_to_pull)
        world.request_restore("r", "old")
        run_until_restore_state(world, "Completed")
        run(world, 10)
        assert condition(world, "Degraded")["reason"] == "CleanupFailing"
        assert "access denied" in condition(world, "Degraded")["message"]


def test_member_that_cannot_start_after_the_cutover_is_reported_by_the_restore() -> None:
    with closing(cluster_with_backup()) as world:
        world.request_restore("r", "old")
        run_until_restore_state(world, "Stopping")
        run_until(world, lambda: not world.store.all("Pod"))
        for node in world.store.all("Node"):
            world.kubernetes.fail_node(node["metadata"]["name"])
        run(world, 15)
        assert "cannot be scheduled: 0/3 nodes are available" in world.restore["error"]
