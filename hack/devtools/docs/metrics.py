"""Renders the reference of the operator's metrics from its registry."""

from collections.abc import Iterator
from typing import cast

from devtools.docs.markup import blocks, code, escape, table
from etcd_operator.clients.kube.cache import WatchCache
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.resources import PODS
from etcd_operator.runtime.metrics import Metrics
from etcd_operator.runtime.object_metrics import GAUGES, PREFIX


def render_page() -> str:
    return blocks(
        "# Metrics",
        f"The operator serves these metrics at `/metrics` on port 8080. Each name has the prefix `{PREFIX}_`. "
        "To collect them together with the metrics of etcd and HAProxy, [set up monitoring](../how-to/monitoring.md).",
        table(["Metric", "Description"], sorted(_metric_rows())),
    )


def _metric_rows() -> Iterator[list[str]]:
    # The registry reveals label names only in samples.
    metrics = Metrics()
    metrics.watch_queue(["EtcdCluster"], dict)
    cache = WatchCache(cast(Kube, None))
    cache.expect(PODS, None)
    metrics.watch_cache(cache)
    metrics.record_reconcile("EtcdCluster", "ok", 0)
    metrics.record_queue_wait("normal", 0)
    metrics.record_api_request("get", "200")
    metrics.record_etcd_call("Status", "OK")
    gauge_labels = {gauge.name: gauge.labels for gauge in GAUGES}

    for family in metrics.registry.collect():
        if not family.name.startswith(PREFIX):
            continue
        name = family.name.removeprefix(f"{PREFIX}_")
        description = escape(family.documentation)
        if labels := gauge_labels[name] if name in gauge_labels else tuple(family.samples[-1].labels):
            description += f"<br>**Labels:** {', '.join(map(code, labels))}"
        suffix = "_total" if family.type == "counter" else ""
        yield [f"{code(name + suffix)}<br><small>{family.type}</small>", description]
