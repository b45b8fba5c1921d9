"""The steps that a plan can contain. Each step has a `reason` that is shown to the user.

Every step can be repeated, and the operator may crash before or after it. A step names its object, and a deletion also
carries the UID of the observed object. In etcd steps, `via_member` is the member that receives the request.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Literal, Self

from etcd_operator.api.cluster.defragmentation import DefragmentingMember
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.cluster.resources.certificate_requests import IssuerRequest
from etcd_operator.controllers.cluster.resources.desired import DesiredCluster
from etcd_operator.controllers.cluster.resources.secrets import LeafRequest, Side
from etcd_operator.controllers.cluster.state.ca import StoredCA
from etcd_operator.controllers.cluster.state.observation import NamespacedName
from etcd_operator.core.etcd.auth import AuthChange
from etcd_operator.core.etcd.model import Alarm
from etcd_operator.core.kube.compare import with_hash
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.issuing import KeyPair
from etcd_operator.core.problem import Problem


@dataclass(frozen=True, kw_only=True, slots=True)
class Apply:
    """Server-side apply of a whole object.

    `absent` is true if the object may not exist, or may belong to someone else. The executor then checks the ownership
    of any existing object before the write.
    """

    manifest: Manifest
    absent: bool
    reason: str

    @classmethod
    def of(cls, manifest: Manifest, reason: str) -> Self:
        """Build the step for a manifest that was not compared with a live object, and add its hash."""
        return cls(manifest=with_hash(manifest), absent=True, reason=reason)


@dataclass(frozen=True, kw_only=True, slots=True)
class IssueCA:
    """Create a CA and store it in its own Secret.

    Attributes:
        current_ca: The CA that keeps signing until the members trust the new one.
        expired_ca: The expired CA that the new one replaces immediately.
        rotation: The value of the annotation with which the user requested the rotation, or "".
    """

    desired: DesiredCluster
    side: Side
    reason: str
    current_ca: StoredCA | None = None
    expired_ca: StoredCA | None = None
    rotation: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class IssueLeaf:
    """Issue a certificate and write its Secret. `extra_data` holds the other keys, such as the CA bundle.

    If `previous` is set, the new certificate keeps the private key and expiry of that certificate. Otherwise the key
    and the expiry are new.
    """

    desired: DesiredCluster
    request: LeafRequest
    ca: KeyPair
    extra_data: dict[str, bytes]
    reason: str
    previous: KeyPair | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class StoreRequestKeys:
    """Write the Secret that holds the private keys for CertificateRequests.

    `keys` is the Secret's whole content. The executor generates a new key for each value that is `None`.
    """

    desired: DesiredCluster
    keys: Mapping[str, bytes | None] = field(repr=False)
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class RequestCertificate:
    """Create a cert-manager CertificateRequest for a stored key."""

    desired: DesiredCluster
    request: IssuerRequest
    key_pem: bytes = field(repr=False)
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordBootstrap:
    """Record the completed bootstrap in the status. This precedes the records on the claims and the ConfigMap."""

    cluster_id: str
    bootstrap_id: str
    recorded_at: str
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class CreateMarker:
    """Create a ConfigMap that outlives the cluster in the operator's namespace, unless it exists."""

    manifest: Manifest
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Annotate:
    """Merge annotations and labels into an object that another controller created, such as a claim or a pod.

    A value of None removes the key.
    """

    kind: str
    name: str
    uid: str
    reason: str
    annotations: Mapping[str, str | None]
    labels: Mapping[str, str | None]

    @classmethod
    def of(
        cls,
        live: KubeObject,
        reason: str,
        *,
        annotations: Mapping[str, str | None] | None = None,
        labels: Mapping[str, str | None] | None = None,
    ) -> Self:
        """Build the step for an observed object, with its UID as a precondition."""
        annotations = annotations or {}
        labels = labels or {}
        return cls(kind=live.kind, name=live.name, uid=live.uid, reason=reason, annotations=annotations, labels=labels)


@dataclass(frozen=True, kw_only=True, slots=True)
class SetOwners:
    """Replace an object's owner references, unless the object has changed."""

    kind: str
    name: str
    uid: str
    owners: tuple[Manifest, ...]
    resource_version: str
    reason: str

    @classmethod
    def of(cls, live: KubeObject, owners: tuple[Manifest, ...], reason: str) -> Self:
        version = live.metadata["resourceVersion"]
        return cls(kind=live.kind, name=live.name, uid=live.uid, owners=owners, resource_version=version, reason=reason)


@dataclass(frozen=True, kw_only=True, slots=True)
class Delete:
    """Delete an object if its UID still matches."""

    kind: str
    name: str
    uid: str
    reason: str
    propagation: Literal["Background", "Foreground", "Orphan"] = "Background"
    #: Overrides the pod's grace period. 0 deletes the object without waiting for the kubelet to stop the processes.
    grace_seconds: int | None = None
    #: Whether the proxies must stop sending new connections to this member before its pod is deleted.
    drain_first: bool = False

    @classmethod
    def of(
        cls,
        live: KubeObject,
        reason: str,
        *,
        propagation: Literal["Background", "Foreground", "Orphan"] = "Background",
        grace_seconds: int | None = None,
        drain_first: bool = False,
    ) -> Self:
        """Build the step for an observed object, with its UID as a precondition."""
        return cls(
            kind=live.kind,
            name=live.name,
            uid=live.uid,
            reason=reason,
            propagation=propagation,
            grace_seconds=grace_seconds,
            drain_first=drain_first,
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class ExpandVolume:
    """Increase a claim's storage request. A rejection does not fail the reconcile, and is passed to the next plan."""

    claim: str
    uid: str
    size: str
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class RetainVolume:
    """Set a PersistentVolume's reclaim policy to Retain, so that it outlives its claim."""

    volume: str
    uid: str
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class _EtcdRequest:
    member: str
    via_member: str
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class AddMember(_EtcdRequest):
    """Add a learner to etcd's member list."""

    peer_url: str
    #: Whether to cancel etcd's downgrade mode first. An enabled downgrade would keep the member from joining.
    cancel_downgrade_first: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class RemoveMember(_EtcdRequest):
    """Remove a member from etcd's member list permanently."""

    member_id: int


@dataclass(frozen=True, kw_only=True, slots=True)
class PromoteMember(_EtcdRequest):
    """Promote a learner to a voter."""

    member_id: int


@dataclass(frozen=True, kw_only=True, slots=True)
class MoveLeader(_EtcdRequest):
    """Transfer leadership to the voter `member`. `via_member` is the current leader."""

    member_id: int


@dataclass(frozen=True, kw_only=True, slots=True)
class DisarmAlarm(_EtcdRequest):
    """Disarm an alarm. `member` is the alarm's member ID in hexadecimal."""

    alarm: Alarm


@dataclass(frozen=True, kw_only=True, slots=True)
class Defragment(_EtcdRequest):
    """Rewrite a member's database file to release unused space. `via_member` equals `member`.

    The proxies first move their connections to other members. `attempt` is the status entry that records this request.
    """

    attempt: DefragmentingMember


@dataclass(frozen=True, kw_only=True, slots=True)
class CommitDatabase(_EtcdRequest):
    """Make all members commit their databases, so that they report current sizes. `member` receives the request."""


@dataclass(frozen=True, kw_only=True, slots=True)
class FillLog(_EtcdRequest):
    """Append `entries` no-op entries to the Raft log. `member` is the leader."""

    entries: int


@dataclass(frozen=True, kw_only=True, slots=True)
class EnableDowngrade(_EtcdRequest):
    """Enable a downgrade to the minor `version`, such as `3.6`. `member` receives the request."""

    version: str


@dataclass(frozen=True, kw_only=True, slots=True)
class CancelDowngrade(_EtcdRequest):
    """Disable the downgrade. `member` receives the request."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ChangeAuth(_EtcdRequest):
    """Change etcd's users and roles, one request after another. After an interruption, the next plan sends the rest."""

    changes: tuple[AuthChange, ...]


@dataclass(frozen=True, kw_only=True, slots=True)
class CopySecret:
    """Copy a client Secret to another namespace. `uid` identifies the existing copy, and is "" if there is none.

    A rejection does not fail the reconcile, and is passed to the next plan.
    """

    manifest: Manifest
    uid: str
    reason: str

    @property
    def target(self) -> NamespacedName:
        return self.manifest["metadata"]["namespace"], self.manifest["metadata"]["name"]


@dataclass(frozen=True, kw_only=True, slots=True)
class DeleteCopy:
    """Delete a client Secret's copy if its UID still matches. A rejection does not fail the reconcile."""

    target: NamespacedName
    uid: str
    reason: str


@dataclass(frozen=True, kw_only=True, slots=True)
class SetFinalizers:
    """Replace the EtcdCluster's finalizers, unless it has changed."""

    uid: str
    finalizers: tuple[str, ...]
    resource_version: str
    reason: str

    @classmethod
    def of(cls, cluster: EtcdCluster, finalizers: tuple[str, ...], reason: str) -> Self:
        metadata = cluster.metadata
        return cls(uid=metadata.uid, finalizers=finalizers, resource_version=metadata.resource_version, reason=reason)


@dataclass(frozen=True, kw_only=True, slots=True)
class CheckDeletion:
    """Verify with a dry run that the operator may delete an object."""

    old: Manifest


@dataclass(frozen=True, kw_only=True, slots=True)
class CheckReplacement:
    """Verify that the API server would admit `new` after the deletion of `old`."""

    old: Manifest
    new: Manifest


@dataclass(frozen=True, kw_only=True, slots=True)
class CheckApply:
    """Verify with a dry run that the operator may apply an object."""

    manifest: Manifest


Check = CheckDeletion | CheckReplacement | CheckApply
MembershipStep = AddMember | RemoveMember | PromoteMember | MoveLeader
DowngradeStep = EnableDowngrade | CancelDowngrade
EtcdStep = MembershipStep | DowngradeStep | DisarmAlarm | Defragment | CommitDatabase | FillLog | ChangeAuth
VolumeStep = ExpandVolume | RetainVolume
ClientStep = CopySecret | DeleteCopy | SetFinalizers
CertificateStep = IssueCA | IssueLeaf | StoreRequestKeys | RequestCertificate
ObjectStep = Apply | CreateMarker | Annotate | SetOwners | Delete
Step = ObjectStep | CertificateStep | RecordBootstrap | VolumeStep | ClientStep | EtcdStep


class Operation(Enum):
    """The operations that have their own events, conditions or poll interval."""

    INVALID_SPEC = auto()
    RECORD_BOOTSTRAP = auto()
    RESTART_BOOTSTRAP = auto()
    QUORUM_RECOVERY = auto()
    RESTORE = auto()
    DELETE_OLD_DATA = auto()
    RETIRE_VOLUMES = auto()
    AWAIT_MEMBERSHIP = auto()
    REQUEST_CERTIFICATES = auto()
    RETRY_POD_CREATION = auto()


@dataclass(frozen=True, kw_only=True, slots=True)
class Plan:
    """The result of a rule.

    Attributes:
        steps: Steps to run concurrently.
        waiting: What the cluster is waiting for, or "".
    """

    steps: tuple[Step, ...] = ()
    #: All of these must pass before any step starts.
    checks: tuple[Check, ...] = ()
    #: The rule's name, for logs and for tracking rejected writes. Code that must recognize a plan uses `operation`.
    rule: str = ""
    operation: Operation | None = None
    waiting: str = ""

    @classmethod
    def of(cls, *steps: Step) -> Self:
        return cls(steps=steps)

    @classmethod
    def wait_if(cls, message: str | None) -> Self | None:
        """Return a plan that waits with this message, or `None` without a message, so that the next rule runs."""
        return cls(waiting=message) if message else None

    @classmethod
    def if_any(cls, steps: Iterable[Step]) -> Self | None:
        """Return a plan with these steps, or `None` if there are none, so that the next rule runs."""
        plan = cls(steps=tuple(steps))
        return plan if plan.steps else None


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """The result of a reconcile.

    Attributes:
        error: The problem that prevented executing the plan or completing the observation.
        unrelated_rejection: A rejected write that this plan does not depend on.
    """

    plan: Plan
    error: Problem | None = None
    unrelated_rejection: Problem | None = None

    @property
    def rejection(self) -> Problem | None:
        """The rejected write, whether or not other work continues."""
        return self.error or self.unrelated_rejection
