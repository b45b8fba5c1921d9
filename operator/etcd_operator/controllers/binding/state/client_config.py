"""How a kube-apiserver is to be wired: its arguments, the files that they name, and the patch that brings both.

Pure. Says nothing of whether it may be done; see `rules`.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from etcd_operator.api import EtcdCluster
from etcd_operator.controllers.binding.state.observation import Observation
from etcd_operator.core.apiserver import arguments, task
from etcd_operator.core.apiserver.task import PKI_FOLDER
from etcd_operator.core.kube.compare import is_satisfied
from etcd_operator.core.kube.names import CLIENT_OF, GROUP, Manifest, Names
from etcd_operator.core.pki.digests import authority_digest

#: Where the client Secret is mounted in the API server's container, and the volume's name.
FOLDER = "/etc/external-etcd"
VOLUME = "external-etcd"
#: On the pod template: a digest of the authorities that the API server trusts. It reads that file only when it starts
#: (k8s.io/apiserver, storage/storagebackend/factory/etcd3.go), so that another digest restarts it, in turn.
AUTHORITY = f"{GROUP}/etcd-authority"
#: On the workload: the etcd arguments that it had before it was bound, as JSON; null for one that it did not have.
ORIGINAL = task.ORIGINAL
#: On the workload: the binding that wired it, see `Rival.identity`, and a digest of what it was given: another hand
#: shows by it.
BOUND_BY = task.BOUND_BY
WIRED = f"{GROUP}/etcd-wiring"
#: On the workload: what an earlier binding had given it beside the arguments in `ORIGINAL`, which name files of that
#: Secret; as JSON, absent where there was none.
FORMER = f"{GROUP}/former-etcd-wiring"

_FILES = {"etcd-cafile": "ca.crt", "etcd-certfile": "tls.crt", "etcd-keyfile": "tls.key"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Wiring:
    """What a kube-apiserver is to run with.

    flags: etcd's flags without dashes; `None`: not to be there. secret: holds ca.crt, tls.crt and tls.key for pods,
    `None` without TLS, and for API servers that have the files on their node. authority: digest of ca.crt.
    client_of: the EtcdCluster whose NetworkPolicies know its pods by a label, `None` where that is not beside them.
    """

    servers: tuple[str, ...]
    flags: Mapping[str, str | None]
    secret: str | None
    authority: str
    client_of: str | None = None

    @property
    def digest(self) -> str:
        """Of all of it."""
        told = json.dumps([dict(self.flags), self.secret, self.authority, self.client_of], sort_keys=True)
        return hashlib.sha256(told.encode()).hexdigest()[:16]

    @property
    def arguments(self) -> tuple[str, ...]:
        """For a person to type."""
        return tuple(f"--{name}={value}" for name, value in self.flags.items() if value is not None)


def wiring(observed: Observation) -> Wiring | None:
    """What the binding asks for; `None` while the EtcdCluster cannot say where it is reached."""
    cluster = observed.cluster
    servers = _servers(observed) if cluster else ()
    if cluster is None or not servers:
        return None
    encrypted = all(server.startswith("https://") for server in servers)
    if encrypted and not {"ca.crt", "tls.crt", "tls.key"} <= set(observed.access):
        return None
    on_nodes = observed.binding.spec.target.kubeadm is not None
    folder = PKI_FOLDER if on_nodes else FOLDER
    return Wiring(
        servers=servers,
        flags={
            "etcd-servers": ",".join(servers),
            **{flag: f"{folder}/{file}" if encrypted else None for flag, file in _FILES.items()},
            "etcd-prefix": observed.binding.spec.prefix,
        },
        secret=secret_name(observed) if encrypted and not on_nodes else None,
        authority=authority_digest(observed.access["ca.crt"]) if encrypted else "",
        client_of=None if on_nodes or is_elsewhere(observed) else observed.binding.spec.cluster_ref.name,
    )


def secret_name(observed: Observation) -> str:
    """The Secret that the API server's pods mount: the EtcdCluster's own, or a copy beside the binding."""
    reference, metadata = observed.binding.spec.cluster_ref, observed.binding.metadata
    if is_elsewhere(observed):
        return copy_name(metadata.name)
    return Names(name=reference.name, namespace=metadata.namespace, domain="").client_access


def copy_name(binding: str) -> str:
    """The Secret beside a binding that holds a copy of another namespace's client Secret."""
    return f"{binding}-etcd-client"


def is_elsewhere(observed: Observation) -> bool:
    """Whether the EtcdCluster is in another namespace than the binding."""
    return observed.binding.spec.cluster_ref.namespace not in (None, observed.binding.metadata.namespace)


def _servers(observed: Observation) -> tuple[str, ...]:
    """Where the API server is to send its requests: to no member before it votes, as learners refuse them.

    A member that is listed stays so as long as it is one of the etcd's: one that is replaced keeps its address, and no
    API server is to restart because a member is ill, or nobody knows its role. Between its removal and its return etcd
    does not know it at all: while there are fewer members than the spec asks for, nobody leaves the list.
    """
    cluster = observed.cluster
    told = cluster.status.endpoints if cluster else None
    if cluster is None or told is None or cluster.status.bootstrap is None:
        return ()
    from_outside = observed.binding.spec.target.kubeadm is not None
    if observed.binding.spec.endpoints == "Proxy":
        inside = (told.client,) if told.client else ()
        return (told.external or ()) if from_outside else inside
    former = _listed_members(observed, cluster)
    voters = {member.name for member in cluster.status.members if member.role == "Voter"}
    if from_outside:
        each = [(member.external, member.name) for member in cluster.status.members if member.external]
    else:
        each = [(url, _host(url).split(".")[0]) for url in told.members]
    now = tuple(url for url, name in each if url in former or name in voters)
    if len(told.members) >= cluster.spec.members:
        return now
    return (*former, *(url for url in now if url not in former))


def _listed_members(observed: Observation, cluster: EtcdCluster) -> tuple[str, ...]:
    """The addresses of members that the API server was told before; not those of the proxy."""
    told = cluster.status.endpoints
    proxy = {told.client, *(told.external or ())} if told else set[str | None]()
    return tuple(url for url in told_servers(observed) if url and url not in proxy)


def told_servers(observed: Observation) -> list[str]:
    """The addresses that the API server was told before."""
    told = next((each for each in observed.binding.status.arguments if each.startswith("--etcd-servers=")), "")
    return told.partition("=")[2].split(",")


def _host(url: str) -> str:
    try:
        return (urlsplit(url.strip()).hostname or "").rstrip(".")
    except ValueError:  # no address at all
        return ""


def is_ours(server: str, cluster: EtcdCluster) -> bool:
    """Whether an address in --etcd-servers is this EtcdCluster's, with or without the domain of this Kubernetes."""
    told, metadata = cluster.status.endpoints, cluster.metadata
    if server.strip() in external_servers(cluster):
        return True
    known = {_host(url) for url in (told.client, *told.members) if url} if told else set[str]()
    domains = {host.partition(".svc.")[2] for host in known} - {""}
    host = _host(server)
    for domain in domains:
        known |= {each.removesuffix(f".{domain}") for each in known}
        host = host.removesuffix(f".{domain}")
    # A member that is being replaced is not told just now; nobody else has a name below the peers' Service.
    peers = Names(name=metadata.name, namespace=metadata.namespace, domain="").peer_service
    own = host in known | {f"{metadata.name}.{metadata.namespace}.svc"}
    return own or host.endswith(f".{peers}.{metadata.namespace}.svc")


def is_away(server: str, cluster: EtcdCluster) -> bool:
    """Whether an address is none of the etcd's now: that of a member that is being replaced, see `_servers`."""
    told = cluster.status.endpoints
    listed = {told.client, *told.members, *external_servers(cluster)} if told else set[str | None]()
    return server not in listed and is_ours(server, cluster)


def uses_another(container: Manifest, cluster: EtcdCluster, prefix: str) -> bool:
    """Whether an API server is told of something else than this EtcdCluster below that prefix. Raises as `current`."""
    servers, present = arguments.current(container)
    named = arguments.split_servers(servers)
    ours = all(is_ours(server, cluster) for server in named)
    return bool(named) and not (ours and present == arguments.normal_prefix(prefix))


def external_servers(cluster: EtcdCluster) -> frozenset[str]:
    """Every address by which this EtcdCluster says that it is reached from outside."""
    told = cluster.status.endpoints
    members = (member.external for member in cluster.status.members)
    return frozenset(url for url in (*((told and told.external) or ()), *members) if url)


def wiring_patch(observed: Observation, wanted: Wiring) -> Manifest | None:
    """The JSON merge patch that wires the workload, `None` where it is wired so. Raises `UnreadableArgumentsError`.

    It notes once what the arguments were, and by which binding they are set; that alone where an earlier binding has
    left all as it is wanted.
    """
    assert observed.container is not None
    changes = _rewired(observed, wanted.flags, wanted.secret, wanted.authority or None)
    if wanted.client_of and _client_of(observed) != wanted.client_of:
        changes.setdefault("metadata", {})["labels"] = {CLIENT_OF: wanted.client_of}
    noted = annotations(observed.workload or {})
    mine = noted.get(BOUND_BY) == observed.identity
    if not changes and mine:
        return None
    notes: dict[str, str | None] = {BOUND_BY: observed.identity, WIRED: wanted.digest}
    if not mine or ORIGINAL not in noted:
        before = arguments.flags(observed.container)
        notes[ORIGINAL] = json.dumps({flag: before.get(flag) for flag in wanted.flags}, sort_keys=True)
        notes[FORMER] = _former(observed)
    return _patch(observed, changes, notes)


def unwiring_patch(observed: Observation) -> Manifest | None:
    """The JSON merge patch that puts back what the workload had before; `None` where this very binding noted nothing:
    one of its name that is gone was to leave all as it is. The label that lets it through NetworkPolicies stays where
    no earlier binding had set another: its former etcd may be the same one.

    Raises `UnreadableArgumentsError`, and ValueError for a note that somebody spoiled.
    """
    noted = annotations(observed.workload or {})
    if observed.container is None or ORIGINAL not in noted or noted.get(BOUND_BY) != observed.identity:
        return None
    former = json.loads(noted.get(FORMER, "{}"))
    if not isinstance(former, dict):
        raise ValueError(f"annotation {FORMER} holds no object")
    secret, label = former.get("secret"), former.get("clientOf")
    authority = (
        annotations(observed.workload["spec"]["template"]).get(AUTHORITY) if secret and observed.workload else None
    )
    changes = _rewired(observed, noted_flags(noted[ORIGINAL]), secret, authority)
    if label and label != _client_of(observed):
        changes.setdefault("metadata", {})["labels"] = {CLIENT_OF: label}
    return _patch(observed, changes, {**dict.fromkeys((ORIGINAL, BOUND_BY, FORMER)), WIRED: former.get("wired")})


def _former(observed: Observation) -> str | None:
    """What an earlier binding has given the workload beside its arguments, see `FORMER`."""
    pod = (observed.workload or {})["spec"]["template"]["spec"]
    volume: Manifest = next((each for each in pod.get("volumes") or () if each["name"] == VOLUME), {})
    wired = annotations(observed.workload or {}).get(WIRED)
    if wired is None:
        return None
    secret = (volume.get("secret") or {}).get("secretName")
    return json.dumps({"secret": secret, "clientOf": _client_of(observed), "wired": wired}, sort_keys=True)


def _client_of(observed: Observation) -> str | None:
    """The EtcdCluster whose NetworkPolicies know the workload's pods."""
    labels = (observed.workload or {})["spec"]["template"].get("metadata", {}).get("labels") or {}
    found: str | None = labels.get(CLIENT_OF)
    return found


def is_wired_by_it(observed: Observation) -> bool:
    """Whether the workload has its arguments from this binding, or from a former one of its name."""
    return wired_by(observed) == observed.binding.metadata.name


def wired_by(observed: Observation) -> str:
    """The binding that the workload has its arguments from, by name; empty where from none."""
    _, _, named = annotations(observed.workload or {}).get(BOUND_BY, "").partition("/")
    return named.partition("/")[0]


def holds_foreign_volume(observed: Observation) -> bool:
    """Whether the workload had a volume of our name before any binding wired it."""
    pod = (observed.workload or {}).get("spec", {}).get("template", {}).get("spec", {})
    there = any(each["name"] == VOLUME for each in pod.get("volumes") or ())
    return there and WIRED not in annotations(observed.workload or {})


def noted_flags(noted: str) -> dict[str, str | None]:
    """The flags that an `ORIGINAL` tells; raises ValueError for one that somebody spoiled."""
    flags = json.loads(noted)
    if not isinstance(flags, dict) or not set(flags) <= arguments.ETCD_FLAGS:
        raise ValueError(f"annotation {ORIGINAL} does not hold etcd's flags")
    return {str(name): value if value is None else str(value) for name, value in flags.items()}


def was_given(observed: Observation, wanted: Wiring) -> bool:
    """Whether the workload was given just this wiring before, so that what differs now is somebody else's doing."""
    return annotations(observed.workload or {}).get(WIRED) == wanted.digest


def _patch(observed: Observation, template: Manifest, annotations: Mapping[str, str | None]) -> Manifest:
    """With the version that was read, so that no edit in between is lost: a list is one value in a merge patch."""
    assert observed.workload is not None
    version = observed.workload["metadata"]["resourceVersion"]
    metadata = {"resourceVersion": version, "annotations": dict(annotations)}
    return {"metadata": metadata, **({"spec": {"template": template}} if template else {})}


def _rewired(
    observed: Observation, flags: Mapping[str, str | None], secret: str | None, authority: str | None
) -> Manifest:
    """What differs in the workload's template once the API server's container has these arguments and files."""
    assert observed.workload is not None
    assert observed.container is not None
    template = observed.workload["spec"]["template"]
    mount = {"name": VOLUME, "mountPath": FOLDER, "readOnly": True}
    container = _with_element(arguments.changed(observed.container, flags), "volumeMounts", mount if secret else None)
    containers = [container if each is observed.container else each for each in template["spec"]["containers"]]
    volume = {"name": VOLUME, "secret": {"secretName": secret}}
    pod = _with_element({**template["spec"], "containers": containers}, "volumes", volume if secret else None)
    changes: Manifest = {}
    if pod != template["spec"]:
        changes["spec"] = {"containers": containers, "volumes": pod.get("volumes")}
    if annotations(template).get(AUTHORITY) != authority:
        changes["metadata"] = {"annotations": {AUTHORITY: authority}}
    return changes


def annotations(holder: Manifest) -> dict[str, str]:
    """Of an object, or of a template; none where it has none."""
    return dict((holder.get("metadata") or {}).get("annotations") or {})


def _with_element(holder: Manifest, field: str, wanted: Manifest | None) -> Manifest:
    """The holder with our element of a list as wanted, or without it; what Kubernetes filled into it is left."""
    listed = list(holder.get(field) or ())
    at = next((index for index, each in enumerate(listed) if each["name"] == VOLUME), len(listed))
    if wanted is not None and at < len(listed) and is_satisfied({"it": wanted}, {"it": listed[at]}):
        return holder
    changed = [*listed[:at], *([wanted] if wanted else []), *listed[at + 1 :]]
    return holder if changed == listed else {**holder, field: changed}
