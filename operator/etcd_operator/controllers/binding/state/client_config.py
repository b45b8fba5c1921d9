"""The etcd client configuration of a kube-apiserver: its flags, its TLS files, and the patch that applies them.

`plan.rules` decides whether it is safe to apply.
"""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.cluster.status import Endpoints
from etcd_operator.controllers.binding.state.observation import Observation, published_flags
from etcd_operator.core.apiserver import arguments, task
from etcd_operator.core.apiserver.identity import BindingIdentity
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG, format_events_override
from etcd_operator.core.apiserver.task import PKI_FOLDER, tls_identity
from etcd_operator.core.budget import SMALL_DOCUMENT, parse_json
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import CLIENT_OF, EVENTS_CLIENT_OF, GROUP, Manifest, Names
from etcd_operator.core.kube.views import Pod
from etcd_operator.core.pki.inspection import ca_bundle_digest

#: Mount path and volume name of the client Secret in the API server's container.
TLS_MOUNT_PATH = "/etc/external-etcd"
VOLUME = "external-etcd"
#: Pod template annotation with a digest of the CA bundle. A new digest triggers a rolling restart, because the API
#: server reads the bundle only at startup (k8s.io/apiserver, storage/storagebackend/factory/etcd3.go).
CA_DIGEST_ANNOTATION = f"{GROUP}/etcd-ca-digest"
#: Workload annotation with the etcd flags from before it was bound, as JSON. An unset flag is null.
ORIGINAL = task.ORIGINAL_ARGUMENTS_ANNOTATION
#: Workload annotations with the binding's identity (`BindingSummary.identity`) and a digest of the applied
#: configuration. The digest distinguishes drift from a change in the desired configuration.
BOUND_BY = task.BOUND_BY
CONFIG_DIGEST_ANNOTATION = f"{GROUP}/etcd-config-digest"
#: Workload annotation with the Secret, label, and digest that an earlier binding applied, as JSON. The original flags
#: refer to files in that Secret. Absent if there was no earlier binding.
PREVIOUS_CONFIG_ANNOTATION = f"{GROUP}/previous-etcd-config"

#: With access control, the API server sets this flag to 0. Only etcd's root user may compact, so etcd's automatic
#: compaction takes over.
COMPACTION_FLAG = "etcd-compaction-interval"

_FILES = {"etcd-cafile": "ca.crt", "etcd-certfile": "tls.crt", "etcd-keyfile": "tls.key"}


@dataclass(frozen=True, kw_only=True, slots=True)
class EtcdClientConfig:
    """The desired etcd settings of a kube-apiserver.

    Attributes:
        flags: Values by flag name, without the leading dashes. None removes the flag.
        secret: Secret with ca.crt, tls.crt, and tls.key. None without TLS, or if the files are on the node.
        ca_digest: Digest of ca.crt, or "" without TLS.
        client_of: Value of the pod label that the EtcdCluster's NetworkPolicies admit. None if the API server does not
            run in the EtcdCluster's namespace.
        events_servers: The URLs of the EtcdCluster in `spec.overrides`.
    """

    servers: tuple[str, ...]
    flags: Mapping[str, str | None]
    secret: str | None
    ca_digest: str
    client_of: str | None = None
    events_servers: tuple[str, ...] = ()

    @property
    def digest(self) -> str:
        """A hash of the entire configuration."""
        payload = json.dumps([dict(self.flags), self.secret, self.ca_digest, self.client_of], sort_keys=True)
        return hashlib.sha256(payload.encode()).hexdigest()[:16]

    @property
    def arguments(self) -> tuple[str, ...]:
        """The flags as command-line arguments."""
        return tuple(f"--{name}={value}" for name, value in self.flags.items() if value is not None)


def desired_client_config(observed: Observation) -> EtcdClientConfig | None:
    """Return the desired configuration, or None until the EtcdCluster has published its endpoints and TLS files."""
    servers = desired_servers(observed)
    if not servers:
        return None
    encrypted = all(server.startswith("https://") for server in servers)
    if (encrypted or observed.is_confined) and tls_identity(observed.client_secret_data) is None:
        return None
    is_kubeadm = observed.binding.spec.target.kubeadm is not None
    tls_dir = PKI_FOLDER if is_kubeadm else TLS_MOUNT_PATH
    events_servers = desired_servers(observed.events) if observed.events else ()
    return EtcdClientConfig(
        servers=servers,
        flags={
            "etcd-servers": ",".join(servers),
            **{flag: f"{tls_dir}/{file}" if encrypted else None for flag, file in _FILES.items()},
            "etcd-prefix": observed.binding.spec.prefix,
            OVERRIDES_FLAG: _overrides_flag(observed, events_servers),
            **({COMPACTION_FLAG: "0"} if observed.is_confined else {}),
        },
        secret=secret_name(observed) if encrypted and not is_kubeadm else None,
        ca_digest=ca_bundle_digest(observed.client_secret_data["ca.crt"]) if encrypted else "",
        client_of=None if is_kubeadm or is_cross_namespace(observed) else observed.binding.spec.cluster_ref.name,
        events_servers=events_servers,
    )


def _overrides_flag(observed: Observation, servers: tuple[str, ...]) -> str | None:
    """Keep the published value while the EtcdCluster has no addresses. The certificate must still be renewed then."""
    if servers:
        return format_events_override(servers)
    return published_flags(observed.binding.status.arguments).get(OVERRIDES_FLAG) if observed.events else None


def is_published(observed: Observation, desired: EtcdClientConfig) -> bool:
    """Return whether the status has the arguments, and so reserves the prefix in every EtcdCluster."""
    published = published_servers(observed.events) if observed.events else ()
    return observed.binding.status.arguments == desired.arguments and published == desired.events_servers


def secret_name(observed: Observation) -> str:
    """Return the Secret that the pods mount: the one that the EtcdCluster provides, or its cross-namespace copy."""
    reference, metadata = observed.binding.spec.cluster_ref, observed.binding.metadata
    if is_cross_namespace(observed):
        return f"{metadata.name}-etcd-client"
    names = Names(name=reference.name, namespace=metadata.namespace, domain="")
    return BindingIdentity.of(observed.raw).secret_name(names) if observed.is_confined else names.client_access


def is_cross_namespace(observed: Observation) -> bool:
    """Return whether the EtcdCluster and the binding are in different namespaces."""
    return observed.binding.spec.cluster_ref.namespace not in (None, observed.binding.metadata.namespace)


def desired_servers(observed: Observation) -> tuple[str, ...]:
    """Return the URLs for --etcd-servers, or none until the EtcdCluster has published them.

    While node agents wait for a migration, the published URLs are kept unless a new URL appears. The migration restores
    the EtcdCluster, whose status lacks some addresses during that time.
    """
    servers, published = _servers(observed), published_servers(observed)
    return published if observed.is_standby and set(servers) <= set(published) else servers


def _servers(observed: Observation) -> tuple[str, ...]:
    cluster = observed.cluster
    endpoints = cluster.status.endpoints if cluster else None
    if cluster is None or endpoints is None or cluster.status.bootstrap is None:
        return ()
    if observed.binding.spec.endpoints == "Members":
        return _member_urls(observed, cluster, endpoints)
    if observed.binding.spec.target.kubeadm is not None:
        return endpoints.external or ()
    return (endpoints.client,) if endpoints.client else ()


def _member_urls(observed: Observation, cluster: EtcdCluster, endpoints: Endpoints) -> tuple[str, ...]:
    """Return the URLs of the members. A member is added only as a voter, because learners reject requests.

    A listed member stays listed while it is unhealthy or its role is unknown, which avoids API server restarts. A
    replaced member keeps its URL but temporarily leaves etcd's member list. Therefore, no URL is removed while the
    cluster has fewer members than `spec.members`.
    """
    proxy_urls = {endpoints.client, *(endpoints.external or ())}
    previous_urls = [url for url in published_servers(observed) if url not in proxy_urls]
    voters = {member.name for member in cluster.status.members if member.role == "Voter"}
    if observed.binding.spec.target.kubeadm is not None:
        members = [(member.external, member.name) for member in cluster.status.members if member.external]
    else:
        members = [(url, _host(url).split(".")[0]) for url in endpoints.members]
    current_urls = tuple(url for url, name in members if url in previous_urls or name in voters)
    if len(endpoints.members) >= cluster.spec.members:
        return current_urls
    return (*previous_urls, *(url for url in current_urls if url not in previous_urls))


def published_servers(observed: Observation) -> tuple[str, ...]:
    """Return the --etcd-servers URLs in `status.arguments`."""
    return arguments.split_servers(published_flags(observed.binding.status.arguments).get("etcd-servers", ""))


def events_clusters_in_use(observed: Observation) -> frozenset[str]:
    """Name the EtcdClusters in which an instance may store Events. The first kubeadm node changes before the record."""
    if observed.served_data is not None:
        return observed.served_data.events_clusters
    return frozenset(events.cluster_name for events in observed.events_clusters if published_servers(events))


def _host(url: str) -> str:
    try:
        return (urlsplit(url.strip()).hostname or "").rstrip(".")
    except ValueError:  # Not a valid URL.
        return ""


def is_cluster_endpoint(server: str, cluster: EtcdCluster) -> bool:
    """Return whether a URL belongs to this EtcdCluster, with or without the cluster domain."""
    endpoints, metadata = cluster.status.endpoints, cluster.metadata
    if server.strip() in external_servers(cluster):
        return True
    hosts = {_host(url) for url in (endpoints.client, *endpoints.members) if url} if endpoints else set[str]()
    domains = {host.partition(".svc.")[2] for host in hosts} - {""}
    host = _host(server)
    for domain in domains:
        hosts |= {known_host.removesuffix(f".{domain}") for known_host in hosts}
        host = host.removesuffix(f".{domain}")
    # A member that is being replaced is missing from the status. Only members have names under the peer Service.
    peers = Names(name=metadata.name, namespace=metadata.namespace, domain="").peer_service
    is_known_host = host in hosts | {f"{metadata.name}.{metadata.namespace}.svc"}
    return is_known_host or host.endswith(f".{peers}.{metadata.namespace}.svc")


def is_absent_member(server: str, cluster: EtcdCluster) -> bool:
    """Return whether a URL belongs to the cluster but is missing from its status, as during a member replacement."""
    endpoints = cluster.status.endpoints
    urls = {endpoints.client, *endpoints.members, *external_servers(cluster)} if endpoints else set[str | None]()
    return server not in urls and is_cluster_endpoint(server, cluster)


def uses_other_etcd(container: Manifest, cluster: EtcdCluster, prefix: str) -> bool:
    """Return whether the container specifies a different etcd or prefix. Raises `UnreadableArgumentsError`."""
    servers, current_prefix = arguments.servers_and_prefix(container)
    urls = arguments.split_servers(servers)
    same_cluster = all(is_cluster_endpoint(server, cluster) for server in urls)
    return bool(urls) and not (same_cluster and current_prefix == arguments.normalize_prefix(prefix))


def external_servers(cluster: EtcdCluster) -> frozenset[str]:
    """Return all external proxy and member URLs in the EtcdCluster's status."""
    endpoints = cluster.status.endpoints
    members = (member.external for member in cluster.status.members)
    return frozenset(url for url in (*((endpoints and endpoints.external) or ()), *members) if url)


def workload_patch(observed: Observation, desired: EtcdClientConfig) -> Manifest | None:
    """Build the JSON merge patch that configures the workload, or return None if it is up to date.

    The first patch records the original flags and the binding's identity. If an earlier binding left the desired
    configuration in place, the patch changes only annotations. Raises `UnreadableArgumentsError`.
    """
    assert observed.container is not None
    current_annotations = observed.workload_annotations
    is_owner = current_annotations.get(BOUND_BY) == observed.identity
    recorded = current_annotations.get(ORIGINAL) if is_owner else None
    flags, original = track_flags(desired.flags, arguments.flags(observed.container), recorded)
    changes = _template_changes(observed, flags, desired.secret, desired.ca_digest or None)
    if labels := _label_changes(observed, desired):
        changes.setdefault("metadata", {})["labels"] = labels
    if not changes and is_owner and recorded in (None, original):
        return None
    new_annotations: dict[str, str | None] = {BOUND_BY: observed.identity, CONFIG_DIGEST_ANNOTATION: desired.digest}
    if original != recorded:
        new_annotations[ORIGINAL] = original
    if recorded is None:
        new_annotations[PREVIOUS_CONFIG_ANNOTATION] = _previous_config(observed)
    return _patch(observed, changes, new_annotations)


def _label_changes(observed: Observation, desired: EtcdClientConfig) -> dict[str, str | None]:
    """Return the changes of the pod labels that the NetworkPolicies of the EtcdClusters admit. None removes one."""
    current = _template(observed).labels
    labels: dict[str, str | None] = {EVENTS_CLIENT_OF: None}
    if desired.client_of:
        labels[CLIENT_OF] = desired.client_of
        labels[EVENTS_CLIENT_OF] = observed.events.cluster_name if observed.events else None
    return {key: value for key, value in labels.items() if current.get(key) != value}


def track_flags(
    desired: Mapping[str, str | None], current: Mapping[str, str], recorded: str | None
) -> tuple[dict[str, str | None], str]:
    """Return the flags to set, and the new value of the annotation with the original flags.

    A binding manages the compaction flag only while the EtcdCluster has access control. Afterwards, that flag gets its
    original value back. An unreadable annotation is preserved.
    """
    try:
        original = {} if recorded is None else parse_original_flags(recorded)
    except ValueError:
        return dict(desired), recorded or ""
    released = {COMPACTION_FLAG: original[COMPACTION_FLAG]} if COMPACTION_FLAG in original else {}
    tracked = {flag: original.get(flag, current.get(flag)) for flag in desired}
    is_unchanged = recorded is not None and tracked == original
    return {**released, **desired}, str(recorded) if is_unchanged else json.dumps(tracked, sort_keys=True)


def workload_revert_patch(observed: Observation) -> Manifest | None:
    """Build the JSON merge patch that restores the original configuration. None if this binding recorded none.

    A record from a deleted binding with the same name is ignored, because that binding left its changes in place. The
    NetworkPolicy label stays unless an earlier binding set a different one, because the original etcd may be this one.

    Raises:
        UnreadableArgumentsError: The container's arguments cannot be parsed.
        ValueError: An annotation is unreadable.
    """
    current_annotations = observed.workload_annotations
    is_owner = current_annotations.get(BOUND_BY) == observed.identity
    if observed.container is None or not is_owner or ORIGINAL not in current_annotations:
        return None
    previous = parse_json_annotation(
        PREVIOUS_CONFIG_ANNOTATION, current_annotations.get(PREVIOUS_CONFIG_ANNOTATION, "{}")
    )
    secret, label = previous.get("secret"), previous.get("clientOf")
    ca_digest = _template(observed).annotations.get(CA_DIGEST_ANNOTATION) if secret else None
    flags = parse_original_flags(current_annotations[ORIGINAL])
    if flags.get(OVERRIDES_FLAG) != arguments.flags(observed.container).get(OVERRIDES_FLAG):
        # The original etcd for Events may be deleted by now, and the API server would then not start.
        flags[OVERRIDES_FLAG] = None
    changes = _template_changes(observed, flags, secret, ca_digest)
    if label and label != _client_of(observed):
        changes.setdefault("metadata", {})["labels"] = {CLIENT_OF: label}
    removed = dict.fromkeys((ORIGINAL, BOUND_BY, PREVIOUS_CONFIG_ANNOTATION))
    return _patch(observed, changes, {**removed, CONFIG_DIGEST_ANNOTATION: previous.get("configDigest")})


def _previous_config(observed: Observation) -> str | None:
    """Return the value for `PREVIOUS_CONFIG_ANNOTATION`, or None if there was no earlier binding."""
    config_digest = observed.workload_annotations.get(CONFIG_DIGEST_ANNOTATION)
    if config_digest is None:
        return None
    secret = mounted_secret(_template(observed))
    return json.dumps(
        {"secret": secret, "clientOf": _client_of(observed), "configDigest": config_digest}, sort_keys=True
    )


def _client_of(observed: Observation) -> str | None:
    """Return the EtcdCluster name in the pod template's NetworkPolicy label, if any."""
    return _template(observed).labels.get(CLIENT_OF)


def _template(observed: Observation) -> Pod:
    assert observed.workload is not None
    return observed.workload.template


def _client_volume(pod: Pod) -> Manifest:
    return next((volume for volume in pod.spec.get("volumes") or () if volume["name"] == VOLUME), {})


def mounted_secret(pod: Pod) -> str | None:
    """Return the name of the Secret that a binding has added to a pod or pod template, if any."""
    return (_client_volume(pod).get("secret") or {}).get("secretName")


def owning_binding_name(observed: Observation) -> str:
    """Return the name of the binding that configured the workload, or "" if none did."""
    _, _, name_and_uid = observed.workload_annotations.get(BOUND_BY, "").partition("/")
    return name_and_uid.partition("/")[0]


def has_conflicting_volume(observed: Observation) -> bool:
    """Return whether the workload has a volume with our name that no binding added."""
    return bool(_client_volume(_template(observed))) and CONFIG_DIGEST_ANNOTATION not in observed.workload_annotations


def parse_json_annotation(key: str, value: str) -> Manifest:
    """Parse an annotation that contains a JSON object. Raises ValueError with a message for the user."""
    with suppress(ValueError):
        if isinstance(parsed := parse_json(value, SMALL_DOCUMENT), dict):
            return parsed
    raise ValueError(f"Annotation {key} is not a JSON object.")


def parse_original_flags(annotation: str) -> dict[str, str | None]:
    """Parse the annotation with the original flags. Raises ValueError if it is unreadable."""
    flags = parse_json_annotation(ORIGINAL, annotation)
    if not set(flags) <= arguments.ETCD_FLAGS:
        raise ValueError(f"Annotation {ORIGINAL} contains a key that is not an etcd flag.")
    return {str(name): value if value is None else str(value) for name, value in flags.items()}


def was_applied(observed: Observation, desired: EtcdClientConfig) -> bool:
    """Return whether this exact configuration was already applied, which means that any difference is drift."""
    return observed.workload_annotations.get(CONFIG_DIGEST_ANNOTATION) == desired.digest


def _patch(observed: Observation, template: Manifest, annotations: Mapping[str, str | None]) -> Manifest:
    """Include the resourceVersion, because a merge patch replaces whole lists and would lose a concurrent edit."""
    assert observed.workload is not None
    version = observed.workload.metadata["resourceVersion"]
    metadata = {"resourceVersion": version, "annotations": dict(annotations)}
    return {"metadata": metadata, **({"spec": {"template": template}} if template else {})}


def _template_changes(
    observed: Observation, flags: Mapping[str, str | None], secret: str | None, ca_digest: str | None
) -> Manifest:
    """Return the pod template changes that apply these flags, this Secret, and this CA digest."""
    assert observed.container is not None
    template = _template(observed)
    mount = {"name": VOLUME, "mountPath": TLS_MOUNT_PATH, "readOnly": True}
    container = _with_element(
        arguments.with_etcd_flags(observed.container, flags), "volumeMounts", mount if secret else None
    )
    containers = [container if item is observed.container else item for item in template.spec["containers"]]
    volume = {"name": VOLUME, "secret": {"secretName": secret}}
    pod = _with_element({**template.spec, "containers": containers}, "volumes", volume if secret else None)
    changes: Manifest = {}
    if pod != template.spec:
        changes["spec"] = {"containers": containers, "volumes": pod.get("volumes")}
    if template.annotations.get(CA_DIGEST_ANNOTATION) != ca_digest:
        changes["metadata"] = {"annotations": {CA_DIGEST_ANNOTATION: ca_digest}}
    return changes


def _with_element(manifest: Manifest, key: str, desired: Manifest | None) -> Manifest:
    """Set our volume or mount in a list field, or remove it if `desired` is None.

    An element that already matches is left unchanged, so that it keeps the defaults that Kubernetes has added.
    """
    items = list(manifest.get(key) or ())
    position = next((index for index, item in enumerate(items) if item["name"] == VOLUME), len(items))
    if desired is not None and position < len(items) and is_satisfied({"it": desired}, {"it": items[position]}):
        return manifest
    new_items = [*items[:position], *([desired] if desired else []), *items[position + 1 :]]
    return manifest if new_items == items else {**manifest, key: new_items}
