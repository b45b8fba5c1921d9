"""Fits the default resources of a helper pod into the LimitRanges of its namespace.

No default suits every namespace, and a pod cannot omit its limits, because a ResourceQuota may require them. The rules
are those of the LimitRanger admission plugin. Resources that the user has set are never changed.
"""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from decimal import ROUND_CEILING, Decimal

from etcd_operator.api.units import parse_quantity
from etcd_operator.core.helper.pod import HELPER_KINDS, pod_of
from etcd_operator.core.kube.names import CUSTOM_RESOURCES, TASK_CONTAINERS, Manifest

#: The smallest step of each resource, in cores and bytes, and its suffix in a quantity.
_UNITS = {"cpu": (Decimal("0.001"), "m"), "memory": (Decimal(1), "")}


def has_default_resources(manifest: Manifest) -> bool:
    """Return whether the object is a helper pod or Job whose resources the operator chose."""
    if manifest["kind"] not in HELPER_KINDS:
        return False
    annotations = pod_of(manifest)["metadata"].get("annotations", {})
    return TASK_CONTAINERS in annotations and CUSTOM_RESOURCES not in annotations


def fit_resources(manifest: Manifest, limit_ranges: Iterable[Manifest]) -> Manifest:
    """Return a helper pod or Job whose own containers satisfy the LimitRanges. See `has_default_resources`."""
    items = [item for limit_range in limit_ranges for item in limit_range["spec"].get("limits") or ()]
    result = deepcopy(manifest)
    pod = pod_of(result)
    own_names = pod["metadata"]["annotations"][TASK_CONTAINERS].split(",")
    all_containers = (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])
    containers = [container for container in all_containers if container["name"] in own_names]
    # The containers run one after another, except for sidecars.
    concurrent = 1 + sum(container.get("restartPolicy") == "Always" for container in containers)
    bounds = [item for item in items if item["type"] == "Container"]
    bounds += [_share_of(item, concurrent) for item in items if item["type"] == "Pod"]
    for container in containers:
        for resource in _UNITS if container.get("resources") else ():
            container["resources"] = _fit(container["resources"], resource, bounds)
    return result


def _share_of(bound: Manifest, containers: int) -> Manifest:
    """Divide the maximum for a pod among the containers that run at the same time."""
    shares = {}
    for resource, (step, suffix) in _UNITS.items():
        for maximum in _amounts([bound], "max", resource):
            shares[resource] = f"{int(maximum / step / containers)}{suffix}"
    return {**bound, "max": shares}


def _fit(resources: Manifest, resource: str, bounds: Sequence[Manifest]) -> Manifest:
    old_request = parse_quantity(resources.get("requests", {}).get(resource))
    if old_request is None:
        return resources
    old_limit = parse_quantity(resources.get("limits", {}).get(resource))
    minimums, maximums = _amounts(bounds, "min", resource), _amounts(bounds, "max", resource)
    # The API server gives a container without a limit the default one, and then applies the ratio to that.
    limits = [old_limit] if old_limit is not None else _amounts(bounds, "default", resource)[:1]
    request = max([old_request, *minimums])
    if not limits:
        return _with_amount(resources, "requests", resource, request, old_request)
    limit = min([max([*limits, *minimums]), *maximums])
    ratios = _amounts(bounds, "maxLimitRequestRatio", resource)
    request = min(max([request, *(limit / ratio for ratio in ratios if ratio)]), limit)
    fitted = _with_amount(resources, "requests", resource, request, old_request)
    return _with_amount(fitted, "limits", resource, limit, old_limit)


def _amounts(bounds: Sequence[Manifest], field: str, resource: str) -> list[Decimal]:
    amounts = (parse_quantity(bound.get(field, {}).get(resource)) for bound in bounds)
    return [amount for amount in amounts if amount is not None]


def _with_amount(resources: Manifest, field: str, resource: str, amount: Decimal, old: Decimal | None) -> Manifest:
    if amount == old:
        return resources
    step, suffix = _UNITS[resource]
    quantity = f"{int((amount / step).to_integral_value(ROUND_CEILING))}{suffix}"
    return {**resources, field: {**resources.get(field, {}), resource: quantity}}
