"""Tests the load that measures a migration against a real kube-apiserver."""

import time
from contextlib import closing
from pathlib import Path

import pytest

from devtools import kube
from devtools.migration.api_load import NAMESPACE, ApiLoad
from integration.api_server import ApiServer


@pytest.mark.slow
def test_load_measures_a_restart_and_detects_a_lost_write(tmp_path: Path) -> None:
    with closing(ApiServer(tmp_path)) as server:
        server.start()
        cluster = kube.Cluster(server.admin_kubeconfig)
        with ApiLoad(cluster=cluster) as load:
            server.stop(kill=True)
            stopped_at = time.monotonic()
            time.sleep(1)
            server.start()
        load.check()
        assert 1 < load.longest_gap < time.monotonic() - stopped_at

        name = next(iter(load.acknowledged))
        cluster.delete("configmaps", NAMESPACE, name)
        assert load.find_lost() == {name}
        server.stop(kill=True)  # A graceful shutdown waits for open watches.
