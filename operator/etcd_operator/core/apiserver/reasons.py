"""The condition reasons of an ApiServerBinding. docs/content/troubleshooting/binding.md explains each one."""

from enum import StrEnum


class Reason(StrEnum):
    """A condition reason, reported by the controller or by the agent on a control plane node."""

    # The binding makes progress or is complete.
    CHECKING = "Checking"
    UPDATING = "Updating"
    BOUND = "Bound"
    MANUAL = "Manual"
    AGENTS_STARTING = "AgentsStarting"
    WAITING_FOR_CUTOVER = "WaitingForCutover"
    AS_EXPECTED = "AsExpected"

    # The EtcdCluster cannot be used.
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    CLUSTER_NOT_READY = "ClusterNotReady"
    CLUSTER_HIBERNATED = "ClusterHibernated"
    CLUSTER_NOT_EXPOSED = "ClusterNotExposed"
    NAMESPACE_NOT_ALLOWED = "NamespaceNotAllowed"
    ACCESS_REFUSED = "AccessRefused"
    ENDPOINT_UNREACHABLE = "EndpointUnreachable"
    CLUSTER_ID_MISMATCH = "ClusterIDMismatch"

    # The API servers in `spec.target` cannot be found or configured.
    TARGET_NOT_FOUND = "TargetNotFound"
    KUBECONFIG_INVALID = "KubeconfigInvalid"
    KUBECONFIG_FORBIDDEN = "KubeconfigForbidden"
    API_SERVER_UNREACHABLE = "ApiServerUnreachable"
    TARGET_RESPONSE_INVALID = "TargetResponseInvalid"
    TARGET_CLUSTER_CHANGED = "TargetClusterChanged"
    HOST_CLUSTER = "HostCluster"
    ARGUMENTS_UNREADABLE = "ArgumentsUnreadable"
    LEASE_NOT_RENEWED = "LeaseNotRenewed"
    OVERRIDES_SET = "OverridesSet"
    REQUEST_REJECTED = "RequestRejected"
    CONTROLLERS_NOT_FOUND = "ControllersNotFound"

    # Another object or writer conflicts with the binding.
    TARGET_CONFLICT = "TargetConflict"
    BINDINGS_UNREADABLE = "BindingsUnreadable"
    PREFIX_CONFLICT = "PrefixConflict"
    NAME_CONFLICT = "NameConflict"
    REPEATED_DRIFT = "RepeatedDrift"

    # The API server could lose data.
    CURRENT_ETCD_UNKNOWN = "CurrentEtcdUnknown"
    COMPARISON_FAILED = "ComparisonFailed"
    DIFFERENT_DATA = "DifferentData"
    REVISION_TOO_LOW = "RevisionTooLow"
    WRITES_NOT_STOPPED = "WritesNotStopped"
    SPLIT_BRAIN_RISK = "SplitBrainRisk"
    STRAY_WRITES = "StrayWrites"

    # The agent cannot update a control plane node.
    INVALID_SPEC = "InvalidSpec"
    IMAGE_UNKNOWN = "ImageUnknown"
    AGENT_STUCK = "AgentStuck"
    AGENT_FAILED = "AgentFailed"
    TASK_INVALID = "TaskInvalid"
    RECORD_UNREADABLE = "RecordUnreadable"
    MANIFEST_CHANGED = "ManifestChanged"
    FILES_UNREADABLE = "FilesUnreadable"
    API_SERVER_NOT_READY = "ApiServerNotReady"
    REVERT_FAILED = "RevertFailed"
    ORIGINAL_ETCD_RETIRED = "OriginalEtcdRetired"

    # The control plane is not ready for the cutover of a migration.
    ALREADY_BOUND = "AlreadyBound"
    AGENT_OUTDATED = "AgentOutdated"
    FENCE_UNCONFIRMED = "FenceUnconfirmed"


#: The reasons whose messages include the revisions of both etcd clusters.
COMPARISON_REASONS = frozenset({Reason.DIFFERENT_DATA, Reason.REVISION_TOO_LOW, Reason.WRITES_NOT_STOPPED})
