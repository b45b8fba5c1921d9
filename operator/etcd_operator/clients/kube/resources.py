"""The Kubernetes resources that the operator uses, and their API paths. A static list avoids discovery requests."""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import quote

from etcd_operator.api.base import VERSION
from etcd_operator.core.kube.names import GROUP, Manifest


@dataclass(frozen=True, kw_only=True, slots=True)
class Resource:
    """A Kubernetes API resource type."""

    group: str
    version: str
    plural: str
    kind: str
    namespaced: bool = True

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    def path(self, namespace: str | None = None, name: str | None = None, subresource: str | None = None) -> str:
        """Return the API path of an object, or of the collection if `name` is None.

        Raises `ValueError` if a namespaced object has no namespace, because the path would refer to something else.
        """
        if name is not None and self.namespaced and not namespace:
            raise ValueError(f"{self.kind} {name} requires a namespace.")
        parts = ["/apis", self.group, self.version] if self.group else ["/api", self.version]
        if self.namespaced and namespace:
            parts += ["namespaces", quote(namespace, safe="")]
        parts.append(self.plural)
        parts += [quote(part, safe="") for part in (name, subresource) if part]
        return "/".join(parts)


def _core(kind: str, plural: str, *, namespaced: bool = True) -> Resource:
    return Resource(group="", version="v1", plural=plural, kind=kind, namespaced=namespaced)


def _custom(kind: str, plural: str) -> Resource:
    return Resource(group=GROUP, version=VERSION, plural=plural, kind=kind)


CONFIGMAPS = _core("ConfigMap", "configmaps")
EVENTS = _core("Event", "events")
LIMITRANGES = _core("LimitRange", "limitranges")
NAMESPACES = _core("Namespace", "namespaces", namespaced=False)
NODES = _core("Node", "nodes", namespaced=False)
PODS = _core("Pod", "pods")
PVCS = _core("PersistentVolumeClaim", "persistentvolumeclaims")
PVS = _core("PersistentVolume", "persistentvolumes", namespaced=False)
RESOURCEQUOTAS = _core("ResourceQuota", "resourcequotas")
SECRETS = _core("Secret", "secrets")
SERVICES = _core("Service", "services")

LEASES = Resource(group="coordination.k8s.io", version="v1", plural="leases", kind="Lease")
PDBS = Resource(group="policy", version="v1", plural="poddisruptionbudgets", kind="PodDisruptionBudget")
NETWORKPOLICIES = Resource(group="networking.k8s.io", version="v1", plural="networkpolicies", kind="NetworkPolicy")
ENDPOINTSLICES = Resource(group="discovery.k8s.io", version="v1", plural="endpointslices", kind="EndpointSlice")
DEPLOYMENTS = Resource(group="apps", version="v1", plural="deployments", kind="Deployment")
REPLICASETS = Resource(group="apps", version="v1", plural="replicasets", kind="ReplicaSet")
CONTROLLERREVISIONS = Resource(group="apps", version="v1", plural="controllerrevisions", kind="ControllerRevision")
JOBS = Resource(group="batch", version="v1", plural="jobs", kind="Job")
STATEFULSETS = Resource(group="apps", version="v1", plural="statefulsets", kind="StatefulSet")
CRDS = Resource(
    group="apiextensions.k8s.io",
    version="v1",
    plural="customresourcedefinitions",
    kind="CustomResourceDefinition",
    namespaced=False,
)
#: Exists only if cert-manager is installed, so it is not watched.
CERTIFICATEREQUESTS = Resource(
    group="cert-manager.io", version="v1", plural="certificaterequests", kind="CertificateRequest"
)

ETCDCLUSTERS = _custom("EtcdCluster", "etcdclusters")
ETCDBACKUPS = _custom("EtcdBackup", "etcdbackups")
ETCDBACKUPSCHEDULES = _custom("EtcdBackupSchedule", "etcdbackupschedules")
ETCDRESTORES = _custom("EtcdRestore", "etcdrestores")
ETCDKEYRESTORES = _custom("EtcdKeyRestore", "etcdkeyrestores")
APISERVERBINDINGS = _custom("ApiServerBinding", "apiserverbindings")
ETCDMIGRATIONS = _custom("EtcdMigration", "etcdmigrations")
UNMANAGEDETCDS = _custom("UnmanagedEtcd", "unmanagedetcds")

#: The kinds that an etcd cluster consists of, by name, in the order in which a reconcile reads them.
CLUSTER_KINDS: Mapping[str, Resource] = {
    resource.kind: resource
    for resource in (STATEFULSETS, CONFIGMAPS, SERVICES, SECRETS, PDBS, DEPLOYMENTS, NETWORKPOLICIES, PODS, PVCS)
}
#: The operator's own kinds by name.
OWN_KINDS: Mapping[str, Resource] = {
    resource.kind: resource
    for resource in (
        ETCDCLUSTERS,
        ETCDBACKUPS,
        ETCDBACKUPSCHEDULES,
        ETCDRESTORES,
        ETCDKEYRESTORES,
        APISERVERBINDINGS,
        ETCDMIGRATIONS,
        UNMANAGEDETCDS,
    )
}

ALL: tuple[Resource, ...] = tuple(value for value in list(globals().values()) if isinstance(value, Resource))
BY_KIND: Mapping[str, Resource] = {resource.kind: resource for resource in ALL}


def resource_of(manifest: Manifest) -> Resource:
    """Look up the resource for a manifest's apiVersion and kind. Raises `LookupError` if it is not listed here."""
    resource = BY_KIND.get(manifest["kind"])
    if resource is None or resource.api_version != manifest["apiVersion"]:
        raise LookupError(f"{manifest['apiVersion']} {manifest['kind']} is not a kind that the operator handles")
    return resource
