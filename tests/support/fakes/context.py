"""Builds the context of a controller from fakes."""

from dataclasses import replace
from typing import Any

from etcd_operator.clients.etcd.client import EtcdClient
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.core.helper.progress import NoProgress
from etcd_operator.runtime.controller import Context
from etcd_operator.runtime.settings import Settings

_SETTINGS = Settings(
    agent_image="operator:1", agent_pull_secrets=("operator-registry",), cluster_domain="cluster.local"
)


async def _fetch_no_progress(address: str) -> NoProgress:
    return NoProgress.UNKNOWN


def make_context(api: Any, **overrides: Any) -> Context:
    """Return a context that uses `api` as both the Kubernetes client and the event recorder.

    No watch feeds the cache, so it passes all reads to `api`.
    """
    defaults = Context(
        kube=api,
        cache=WatchCache(api),
        events=api,
        etcd=EtcdClient(),
        settings=_SETTINGS,
        on_object=lambda key, raw: None,
        fetch_progress=_fetch_no_progress,
    )
    return replace(defaults, **overrides)
