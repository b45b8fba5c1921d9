"""For each built-in resource: when an object is safe to restore, and how Kubernetes reacts when it reappears.

A test compares the table with the resources of real API servers. `rules` has the checks that depend on other objects.
"""

import re
from enum import Enum, auto
from typing import Final, NamedTuple

from etcd_operator.core.keyspace.layout import CLAIMS, CRDS, NAMESPACES, SERVICES, VOLUMES, possible_plurals


class Returns(Enum):
    """When an object is restored. Naming the object explicitly overrides every condition except `NEVER`."""

    ALWAYS = auto()
    #: It is a pod or a Job that has finished, or a suspended CronJob.
    IF_IDLE = auto()
    #: It is idle, or the recovery point is just before the deletion.
    IF_IDLE_OR_EXACT = auto()
    #: The recovery point is just before the deletion, or its namespace has no pods.
    IF_EXACT_OR_ALONE = auto()
    IF_NAMED = auto()
    NEVER = auto()


class Decision(NamedTuple):
    """The treatment of one resource.

    Attributes:
        effect: Why an object is left out. It follows a colon in the preview.
        grants_access: The preview lists it first, because someone may have deleted it to revoke that access.
        needs_content: The checks read the object, so it must be named if it is encrypted at rest.
    """

    returns: Returns
    effect: str = ""
    grants_access: bool = False
    needs_content: bool = False


_PASSIVE: Final = Decision(Returns.ALWAYS)
_CHECKED: Final = Decision(Returns.ALWAYS, needs_content=True)
_GRANT: Final = Decision(Returns.ALWAYS, grants_access=True)
_ADMISSION: Final = Decision(Returns.IF_NAMED, "it can reject or change requests in the whole cluster.")
_CLASS: Final = Decision(Returns.IF_NAMED, "it can change how new objects in the whole cluster are treated.")
_LIMIT: Final = Decision(Returns.IF_EXACT_OR_ALONE, "it can keep current workloads from starting pods.")
_POD_GROUP: Final = Decision(Returns.IF_EXACT_OR_ALONE, "it can change how current pods are scheduled or preempted.")
_REPORT: Final = Decision(Returns.NEVER, "such objects are out of date, and are recreated as needed.")
_REQUEST: Final = Decision(Returns.NEVER, "the request would be carried out again.")
_UNKNOWN: Final = Decision(Returns.IF_NAMED, "this release does not know what Kubernetes does with it.")

#: By the `resource` of a `Location`.
DECISIONS: Final = {
    NAMESPACES: _PASSIVE,
    CRDS: _PASSIVE,
    "configmaps": _PASSIVE,
    "events": _REPORT,
    "leases": _REPORT,
    # Workloads create new pods. `rules` prevents them from adopting running pods.
    "controllerrevisions": _CHECKED,
    "cronjobs": Decision(Returns.IF_IDLE_OR_EXACT, "it can repeat a run that took place after the backup."),
    "daemonsets": _PASSIVE,
    "deployments": _PASSIVE,
    "horizontalpodautoscalers": Decision(Returns.IF_EXACT_OR_ALONE, "it can scale a running workload down."),
    "jobs": Decision(Returns.IF_IDLE, "it may not have finished, and would run again."),
    "limitranges": _LIMIT,
    "poddisruptionbudgets": Decision(Returns.IF_EXACT_OR_ALONE, "it can keep running pods from being evicted."),
    "pods": Decision(Returns.IF_IDLE, "it would run again on its old node."),
    "podtemplates": _PASSIVE,
    "replicasets": _CHECKED,
    "replicationcontrollers": _PASSIVE,
    "resourcequotas": _LIMIT,
    "statefulsets": _PASSIVE,
    # Credentials and permissions. The tokens of a ServiceAccount are valid again, because it keeps its UID.
    "certificatesigningrequests": _REQUEST,
    "clusterrolebindings": _GRANT,
    "clusterroles": _GRANT,
    "clustertrustbundles": Decision(Returns.IF_NAMED, "running pods would trust its CAs again.", grants_access=True),
    "podcertificaterequests": _REQUEST,
    "rolebindings": _GRANT,
    "roles": _GRANT,
    "secrets": _GRANT,
    "serviceaccounts": _GRANT,
    # Network
    SERVICES: _PASSIVE,
    "endpoints": _CHECKED,
    "endpointslices": _CHECKED,
    "ingressclasses": _CLASS,
    "ingresses": Decision(Returns.IF_EXACT_OR_ALONE, "it can expose a running workload.", needs_content=True),
    "ipaddresses": _REPORT,
    "networkpolicies": Decision(Returns.IF_EXACT_OR_ALONE, "it can cut off or expose running pods."),
    "servicecidrs": Decision(Returns.IF_NAMED, "another network may have its addresses by now."),
    # Storage
    CLAIMS: _CHECKED,
    VOLUMES: _CHECKED,
    "csidrivers": _CLASS,
    "csinodes": _REPORT,
    "csistoragecapacities": _REPORT,
    "storageclasses": _CLASS,
    "volumeattachments": Decision(Returns.NEVER, "it would attach or detach a disk that another node may use."),
    "volumeattributesclasses": _PASSIVE,
    # Nodes, scheduling and devices
    "compositepodgroups": _POD_GROUP,
    "deviceclasses": _CLASS,
    "devicetaintrules": Decision(Returns.IF_NAMED, "it can evict running pods."),
    "evictionrequests": _REQUEST,
    "evictions": _REQUEST,
    "nodes": Decision(Returns.NEVER, "another node may have its pod addresses. Restart its kubelet to register it."),
    "podgroups": _POD_GROUP,
    "priorityclasses": _CLASS,
    "resourceclaims": Decision(Returns.NEVER, "its devices may be in use. Create it from its manifest."),
    "resourceclaimtemplates": _PASSIVE,
    "resourcepoolstatusrequests": _REQUEST,
    "resourceslices": _REPORT,
    "runtimeclasses": _PASSIVE,
    "workloads": _POD_GROUP,
    # The API server
    "apiservices.apiregistration.k8s.io": Decision(Returns.IF_NAMED, "discovery fails unless its server runs."),
    "flowschemas": _ADMISSION,
    "leasecandidates": _REPORT,
    "mutatingadmissionpolicies": _ADMISSION,
    "mutatingadmissionpolicybindings": _ADMISSION,
    "mutatingwebhookconfigurations": _ADMISSION,
    "prioritylevelconfigurations": _ADMISSION,
    "storageversionmigrations": _REQUEST,
    "storageversions": _REPORT,
    "validatingadmissionpolicies": _ADMISSION,
    "validatingadmissionpolicybindings": _ADMISSION,
    "validatingwebhookconfigurations": _ADMISSION,
}

_SHORT_NAMES: Final = {
    "cj": "cronjobs",
    "cm": "configmaps",
    "crd": CRDS,
    "crds": CRDS,
    "csr": "certificatesigningrequests",
    "deploy": "deployments",
    "ds": "daemonsets",
    "ep": "endpoints",
    "ev": "events",
    "hpa": "horizontalpodautoscalers",
    "ing": "ingresses",
    "ip": "ipaddresses",
    "limits": "limitranges",
    "netpol": "networkpolicies",
    "no": "nodes",
    "ns": NAMESPACES,
    "pc": "priorityclasses",
    "pdb": "poddisruptionbudgets",
    "po": "pods",
    "pv": VOLUMES,
    "pvc": CLAIMS,
    "quota": "resourcequotas",
    "rc": "replicationcontrollers",
    "rs": "replicasets",
    "sa": "serviceaccounts",
    "sc": "storageclasses",
    "sts": "statefulsets",
    "svc": SERVICES,
    "vac": "volumeattributesclasses",
}


def is_custom(resource: str) -> bool:
    return "." in resource and resource not in DECISIONS


def decision_for(resource: str) -> Decision:
    """Return the rule for a resource. Custom resources are restored, with a warning about their controllers."""
    return DECISIONS.get(resource, _PASSIVE if is_custom(resource) else _UNKNOWN)


def is_resource(stored: str, requested: str) -> bool:
    """Whether a type as kubectl accepts it, such as `cm` or `widget.example.com`, can mean a stored resource.

    As in kubectl, a built-in resource takes precedence unless the group is given.
    """
    name, _, group = _SHORT_NAMES.get(requested, requested).partition(".")
    group = re.sub(r"^v\d+((alpha|beta)\d+)?(\.|$)", "", group)
    plurals = set(possible_plurals(name))
    stored_plural, _, stored_group = stored.partition(".")
    if plurals.isdisjoint({stored_plural, stored_plural.replace("-", "")}):
        return False
    if not stored_group:  # The keys of most built-in resources lack the group, as do those of OpenShift.
        return "." not in group or group.endswith(".k8s.io") or stored not in DECISIONS
    return group == stored_group if group else plurals.isdisjoint(DECISIONS)
