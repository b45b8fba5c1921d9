"""Finds the Kubernetes resource and namespace in the name of a key.

A kube-apiserver stores an object at one of these keys. The namespace is missing for a cluster-scoped resource.

- `PREFIX/PLURAL/NAMESPACE/NAME` for most built-in resources.
- `PREFIX/GROUP/PLURAL/NAMESPACE/NAME` for custom resources. Their group always has a dot, and a plural never has one.

An aggregated API server has a prefix of its own, which can be below the kube-apiserver's, and chooses its own paths.
"""

import re
from collections.abc import Iterable
from functools import cache
from itertools import islice
from typing import Final, NamedTuple

from etcd_operator.core.keyspace.schema import messages_by_kind

DEFAULT_KEY_PREFIX: Final = b"/registry/"
#: Every kube-apiserver creates this key under its prefix.
SYSTEM_NAMESPACE_KEY: Final = b"namespaces/kube-system"
#: kube-apiserver writes this key, without a prefix, for each compaction.
COMPACTION_KEY: Final = b"compact_rev_key"
NAMESPACES: Final = "namespaces"
SERVICES: Final = "services"
IP_ADDRESSES: Final = "ipaddresses"
#: The allocators of node ports and cluster IPs. They are not API objects.
BITMAPS: Final = "ranges"
CRDS: Final = "customresourcedefinitions.apiextensions.k8s.io"
CLAIMS: Final = "persistentvolumeclaims"
VOLUMES: Final = "persistentvolumes"
#: The resources whose keys do not have their name (SpecialDefaultResourcePrefixes in k8s.io/kubernetes,
#: pkg/kubeapiserver/default_storage_factory_builder.go). Encryption hides the kind of OpenShift's OAuth tokens.
_RESOURCE_BY_PATH: Final = {
    "controllers": "replicationcontrollers",
    "ingress": "ingresses",
    "minions": "nodes",
    "oauth/accesstokens": "oauthaccesstokens",
    "oauth/authorizetokens": "oauthauthorizetokens",
    "services/endpoints": "endpoints",
    "services/specs": SERVICES,
}
_PATH_BY_RESOURCE: Final = {resource: path for path, resource in _RESOURCE_BY_PATH.items()}
#: The API groups of common built-in resources, which their keys lack. kubectl also accepts a type without its group.
_RESOURCES_BY_GROUP: Final = {
    "apps": ("controllerrevisions", "daemonsets", "deployments", "replicasets", "statefulsets"),
    "autoscaling": ("horizontalpodautoscalers",),
    "batch": ("cronjobs", "jobs"),
    "coordination.k8s.io": ("leases",),
    "discovery.k8s.io": ("endpointslices",),
    "networking.k8s.io": ("ingressclasses", "ingresses", "networkpolicies"),
    "policy": ("poddisruptionbudgets",),
    "rbac.authorization.k8s.io": ("clusterrolebindings", "clusterroles", "rolebindings", "roles"),
    "storage.k8s.io": ("storageclasses", "volumeattachments"),
}
_GROUP_BY_RESOURCE: Final = {name: group for group, names in _RESOURCES_BY_GROUP.items() for name in names}
#: No API server has a deeper directory. Any client can write a key with a million slashes.
_MAX_DEPTH: Final = 64
_MAX_PRINTED_CHARS: Final = 200

#: The first key, and the first one that is not included.
KeyRange = tuple[bytes, bytes]


class Location(NamedTuple):
    """Where an object is stored.

    Attributes:
        prefix: That of the API server, with a final slash.
        resource: The plural of a built-in resource, or PLURAL.GROUP.
        namespace: "" for a cluster-scoped object.
        is_aggregated: The resource is not built in, and the prefix is not known to be a kube-apiserver's.
        is_foreign: The etcd has a kube-apiserver, but the key is outside its prefix. Any client can have written it.
    """

    prefix: bytes
    resource: str
    namespace: str = ""
    is_aggregated: bool = False
    is_foreign: bool = False

    @property
    def directory(self) -> bytes:
        """The start of a kube-apiserver's keys here. Without a namespace, that of all objects of the resource."""
        plural, _, group = self.resource.partition(".")
        path = f"{group}/{plural}" if group else _PATH_BY_RESOURCE.get(plural, plural)
        return self.prefix + (f"{path}/{self.namespace}/" if self.namespace else f"{path}/").encode()

    def key(self, name: str) -> bytes:
        return self.directory + name.encode()

    @property
    def containers(self) -> list[bytes]:
        """The keys that the Namespace and the CRD of an object at this location would have."""
        namespaces = [Location(self.prefix, NAMESPACES).key(self.namespace)] if self.namespace else []
        return [*namespaces, Location(self.prefix, CRDS).key(self.resource)] if "." in self.resource else namespaces


class Identity(NamedTuple):
    """What an object says about itself. All fields are "" if it is encrypted or has an unsupported format."""

    group: str = ""
    kind: str = ""
    namespace: str = ""
    name: str = ""


class KeyLayout:
    """Where API servers store objects in one etcd.

    A kube-apiserver's prefix is recognized by its `SYSTEM_NAMESPACE_KEY`. An aggregated API server has no such key,
    and neither has an etcd in `--etcd-servers-overrides`. For those, `learn` needs one value of each resource.

    Attributes:
        prefixes: The prefixes that have that key or were known before. Each ends with a slash.
    """

    def __init__(self, keys: Iterable[bytes], known_prefixes: Iterable[bytes] = ()) -> None:
        self.prefixes: frozenset[bytes] = frozenset()
        self._parsed_by_directory: dict[bytes, tuple[Location | None, bool]] = {}
        #: By `resource_directory`, and by whether the resource is namespaced.
        self._learned: dict[tuple[bytes, bool], Location] = {}
        found = (key.removesuffix(SYSTEM_NAMESPACE_KEY) for key in keys if _is_system_namespace(key))
        self.add_prefixes(*found, *known_prefixes)

    def add_prefixes(self, *prefixes: bytes) -> None:
        outermost: list[bytes] = []
        # A ConfigMap kube-system in a namespace called "namespaces" must not count as another API server.
        for prefix in sorted({*self.prefixes, *prefixes}):
            if not outermost or not prefix.startswith(outermost[-1]):
                outermost.append(prefix)
        self.prefixes = frozenset(outermost)
        self._parsed_by_directory.clear()

    def can_learn_from(self, key: bytes) -> bool:
        """Whether `learn` needs this key. Reading all values would be much slower."""
        directory = directory_of(key)
        _, is_certain = self._parse(directory)
        return _is_system_namespace(key) or not (is_certain or self._find_learned(directory))

    def learn(self, key: bytes, identity: Identity | None) -> None:
        """Take note of a key. `identity` is None if its value is no object."""
        if _is_system_namespace(key):
            self.add_prefixes(key.removesuffix(SYSTEM_NAMESPACE_KEY))
        if identity and (location := _locate_object(key, identity)):
            self._learned[resource_directory(key, location), bool(location.namespace)] = location

    def locate(self, key: bytes) -> Location | None:
        """Return the location of the object in a key, or None if no API server uses that key."""
        directory = directory_of(key)
        parsed, is_certain = self._parse(directory)
        learned = None if is_certain else self._find_learned(directory)
        if learned is None or (parsed and not learned.prefix.startswith(parsed.prefix)):
            return parsed
        is_aggregated = learned.prefix not in self.prefixes and not is_built_in(learned.resource)
        is_foreign = bool(self.prefixes) and not self.has_api_server(learned.prefix)
        return learned._replace(is_aggregated=is_aggregated, is_foreign=is_foreign)

    def has_api_server(self, key: bytes) -> bool:
        """Whether the key is under one of the `prefixes`."""
        return key.startswith(tuple(self.prefixes))

    def _parse(self, directory: bytes) -> tuple[Location | None, bool]:
        """Return the location under one of the `prefixes`, and whether a kube-apiserver uses such a directory."""
        if directory not in self._parsed_by_directory:
            prefix = next((prefix for prefix in _parents(directory) if prefix in self.prefixes), None)
            location = _parse_path(prefix, directory) if prefix else None
            is_certain = location is not None and location.directory == directory and _is_standard(location)
            self._parsed_by_directory[directory] = location, is_certain
        return self._parsed_by_directory[directory]

    def _find_learned(self, directory: bytes) -> Location | None:
        if location := self._learned.get((directory_of(directory[:-1]), True)):
            return location._replace(namespace=name_of(directory[:-1]))
        return self._learned.get((directory, False))


def _is_system_namespace(key: bytes) -> bool:
    return key.endswith(b"/" + SYSTEM_NAMESPACE_KEY)


def _locate_object(key: bytes, identity: Identity) -> Location | None:
    """Return None if the key does not fit the object, as with a copy that an application keeps."""
    if not identity.kind:
        return next(iter(guess_locations(key)), None)
    group, kind = identity.group, identity.kind.lower()
    is_built_in_group = "." not in group or group.endswith(".k8s.io")
    for location in _possible_locations(key):
        plural, _, group_in_key = location.resource.partition(".")
        if group_in_key and group_in_key == group:
            return location
        if not group_in_key and plural in possible_plurals(kind):
            return location if is_built_in_group else location._replace(resource=f"{plural}.{group}")
    path = f"/{identity.namespace}/{identity.name}" if identity.namespace else f"/{identity.name}"
    prefix = directory_of(key.removesuffix(path.encode()))
    if is_built_in_group or not prefix or not key.endswith(path.encode()):
        return None
    return Location(prefix, f"{_plural(kind)}.{group}", identity.namespace)


def guess_locations(key: bytes) -> list[Location]:
    """Return the likely locations of an object whose kind and prefix are unknown, with the shortest prefix first."""
    locations = _possible_locations(key)
    return [location for location in locations if _is_standard(location)][:1] or locations


def _possible_locations(key: bytes) -> list[Location]:
    directory = directory_of(key)
    parsed = (_parse_path(prefix, directory) for prefix in _parents(directory)[-3:])
    locations = [location for location in parsed if location.directory == directory]
    # Hardly anyone uses the prefix "/", and /openshift.io/routes/ would look like a custom resource under it.
    return [location for location in locations if location.prefix != b"/" or is_built_in(location.resource)]


def _parents(directory: bytes) -> list[bytes]:
    """Return the directories that contain this one, outermost first."""
    return [directory[: slash.end()] for slash in islice(re.finditer(b"/", directory[:-1]), _MAX_DEPTH)]


def _parse_path(prefix: bytes, directory: bytes) -> Location:
    first, *rest = printable(directory[len(prefix) : -1], limit=None).split("/")
    if rest and "." in first:
        resource = f"{rest.pop(0)}.{first}"
    elif rest and f"{first}/{rest[0]}" in _RESOURCE_BY_PATH:
        resource = _RESOURCE_BY_PATH[f"{first}/{rest.pop(0)}"]
    else:
        resource = _RESOURCE_BY_PATH.get(first, first)
    return Location(prefix, resource, rest[0] if rest else "")


def _is_standard(location: Location) -> bool:
    return "." in location.resource or is_built_in(location.resource)


def is_built_in(resource: str) -> bool:
    return _singular(resource) in _built_in_kinds()


@cache
def _built_in_kinds() -> frozenset[str]:
    return frozenset(kind.partition(" ")[2].lower() for kind in messages_by_kind())


def possible_plurals(name: str) -> tuple[str, ...]:
    """Return the plurals that a kind in lowercase can have. It can be a plural itself."""
    return f"{name.removesuffix('y')}ies", f"{name}es", f"{name}s", name


def resource_directory(key: bytes, location: Location) -> bytes:
    """Return the start of the keys of all objects of this key's resource."""
    directory = directory_of(key)
    return directory_of(directory[:-1]) if location.namespace else directory


def range_of_key(key: bytes) -> KeyRange:
    return key, key + b"\0"


def range_of_directory(directory: bytes) -> KeyRange:
    return directory, directory[:-1] + b"0"  # That character follows the slash.


def directory_of(key: bytes) -> bytes:
    """Return the key up to and including its last slash."""
    return key[: key.rfind(b"/") + 1]


def leading_segments(key: bytes, count: int) -> bytes:
    """Return the start of a key with at most `count` directories. A leading slash is not a directory."""
    end = int(key.startswith(b"/"))
    for _ in range(count):
        end = key.find(b"/", end) + 1 or end
    return key[:end]


def name_of(key: bytes) -> str:
    """Return the name of the object in a key."""
    return printable(key.rpartition(b"/")[2], limit=None)


def kubectl_type(resource: str, kind: str = "") -> str:
    """Return a type as kubectl prints it, such as "job.batch". A custom resource without a `kind` keeps its plural."""
    plural, _, group = resource.partition(".")
    if group and resource != CRDS:
        return f"{kind.lower() or plural}.{group}"
    group = group or _GROUP_BY_RESOURCE.get(plural, "")
    return f"{_singular(plural)}.{group}" if group else _singular(plural)


def _plural(kind: str) -> str:
    if re.search("[^aeiou]y$", kind):
        return kind.removesuffix("y") + "ies"
    return f"{kind}es" if kind.endswith(("s", "x", "ch", "sh")) else f"{kind}s"


def _singular(plural: str) -> str:
    """Return the kind of a built-in resource in lowercase."""
    if plural.endswith("ies"):
        return plural.removesuffix("ies") + "y"
    if plural.endswith("sses"):
        return plural.removesuffix("es")
    return plural if plural == "endpoints" else plural.removesuffix("s")


def printable(key: bytes, limit: int | None = _MAX_PRINTED_CHARS) -> str:
    """Return a key as text of at most `limit` characters. Control characters are escaped, to protect terminals."""
    text = key.decode(errors="backslashreplace")
    if not text.isprintable():
        text = "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)
    return text if limit is None or len(text) <= limit else f"{text[: limit - 3]}..."
