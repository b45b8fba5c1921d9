"""Limits the size of a list, whether it comes from an API server or from the watch cache."""

from collections import Counter
from typing import Generic, TypeVar

import structlog

from etcd_operator.clients.kube.errors import TooLarge
from etcd_operator.clients.kube.resources import OWN_KINDS, PODS, Resource
from etcd_operator.core.budget import MIB, Budget, BudgetError, check_limits
from etcd_operator.core.kube.names import CLUSTER_LABEL, Manifest, proxy_selector
from etcd_operator.core.kube.views import Pod

T = TypeVar("T")

#: Limits for a whole list. The larger ones apply to cluster-scoped kinds, such as nodes, and the operator's own kinds.
LIST_BUDGET = Budget(max_bytes=8 * MIB, max_values=100_000)
LARGE_LIST_BUDGET = Budget(max_bytes=32 * MIB, max_values=1_000_000)
#: Limit for the summaries that `Kube.scan` keeps, measured as text. It fits about 100,000 EtcdBackups.
SCAN_BUDGET = Budget(max_bytes=64 * MIB, max_values=1_000_000)
#: A field selector. Evicted pods keep their labels, and there can be thousands of them.
UNFINISHED_PODS = "status.phase!=Succeeded,status.phase!=Failed"

log = structlog.get_logger(__name__)


class BoundedList(Generic[T]):
    """Collects the items of a list within a budget, which limits their total bytes and their number of JSON values.

    A list of one namespace is complete, or fails. A list of all namespaces must not fail because of one tenant. It
    omits every namespace that has an oversized object. If it exceeds the budget, it also omits the largest namespace.
    """

    def __init__(self, resource: Resource, namespace: str | None, budget: Budget | None = None) -> None:
        is_large = resource.kind in OWN_KINDS or not resource.namespaced
        self.budget = budget or (LARGE_LIST_BUDGET if is_large else LIST_BUDGET)
        self.spans_namespaces = resource.namespaced and namespace is None
        self.omitted_namespaces: set[str] = set()
        self._plural = resource.plural
        self._request = f"GET {resource.path(namespace)}"
        self._items: dict[str, list[T]] = {}
        self._bytes: Counter[str] = Counter()
        self._values: Counter[str] = Counter()
        self._total_bytes = 0
        self._total_values = 0

    def __len__(self) -> int:
        return sum(map(len, self._items.values()))

    @property
    def items(self) -> list[T]:
        return [item for items in self._items.values() for item in items]

    def add(self, item: T, namespace: str, *, size_bytes: int, values: int) -> None:
        """Add an item. Raises `TooLarge`."""
        if namespace in self.omitted_namespaces:
            return
        self._items.setdefault(namespace, []).append(item)
        self._bytes[namespace] += size_bytes
        self._values[namespace] += values
        self._total_bytes += size_bytes
        self._total_values += values
        try:
            check_limits(self.budget, size_bytes=self._total_bytes, values=self._total_values)
        except BudgetError as error:
            if not self.spans_namespaces:
                raise TooLarge(f"the list of {self._plural} {error}", request=self._request) from None
            usage = self._bytes if self._total_bytes > self.budget.max_bytes else self._values
            self.omit(usage.most_common(1)[0][0])

    def add_summary(self, summary: T) -> None:
        """Add the summary of one object, for `Kube.scan`. Raises `TooLarge`."""
        self.add(summary, "", size_bytes=len(repr(summary)), values=1)

    def omit(self, namespace: str) -> None:
        """Drop the items of a namespace, and ignore its later ones."""
        if namespace not in self.omitted_namespaces:
            # Not a warning, because a tenant could fill the log through the lists of other tenants' reconciles.
            log.debug("list.namespace_omitted", resource=self._plural, omitted=namespace)
        self.omitted_namespaces.add(namespace)
        self._items.pop(namespace, None)
        self._total_bytes -= self._bytes.pop(namespace, 0)
        self._total_values -= self._values.pop(namespace, 0)


def is_left_out(resource: Resource, raw: Manifest) -> bool:
    """Return whether lists skip the object. They skip only etcd proxy pods that have finished, such as evicted ones.

    Kubernetes keeps up to 12,500 evicted pods (`--terminated-pod-gc-threshold`), and about 130 exceed `LIST_BUDGET`.
    """
    if resource != PODS:
        return False
    labels = (raw.get("metadata") or {}).get("labels") or {}
    return proxy_selector(labels.get(CLUSTER_LABEL, "")).items() <= labels.items() and Pod(raw).is_finished


def selector_query(selector: Manifest) -> str:
    """Convert a LabelSelector to query syntax (k8s.io/apimachinery, meta/v1/helpers.go)."""
    terms = [f"{key}={value}" for key, value in sorted((selector.get("matchLabels") or {}).items())]
    for expression in selector.get("matchExpressions") or ():
        key, values = expression["key"], ",".join(expression.get("values") or ())
        terms.append(
            {"In": f"{key} in ({values})", "NotIn": f"{key} notin ({values})", "Exists": key}.get(
                expression["operator"], f"!{key}"
            )
        )
    return ",".join(terms)
