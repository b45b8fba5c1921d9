"""Condition reasons of backups, restores and schedules. Controllers read them back to make decisions."""

from enum import StrEnum


class BackupReason(StrEnum):
    """Condition reasons of an EtcdBackup."""

    AS_EXPECTED = "AsExpected"
    # Phase Pending.
    RECORD_UNREADABLE = "RecordUnreadable"
    IMAGE_UNKNOWN = "ImageUnknown"
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    CLUSTER_NOT_READY = "ClusterNotReady"
    CLUSTER_HIBERNATED = "ClusterHibernated"
    STORE_NOT_READY = "StoreNotReady"
    INVALID_SPEC = "InvalidSpec"
    NOT_ENCRYPTED = "NotEncrypted"
    JOB_REJECTED = "JobRejected"
    # Phase Pending, or Running if an earlier attempt has started.
    POD_REJECTED = "PodRejected"
    POD_PENDING = "PodPending"
    # Phase Running.
    STARTING = "Starting"
    CONNECTING = "Connecting"
    SAVING = "Saving"
    VERIFYING = "Verifying"
    TESTING_RESTORE = "TestingRestore"
    RETRYING = "Retrying"
    FAILING = "Failing"
    # Phase Completed.
    SAVED = "Saved"
    SAVED_WITHOUT_QUORUM = "SavedWithoutQuorum"
    RESTORE_NOT_TESTED = "RestoreNotTested"
    SOURCE_CORRUPT = "SourceCorrupt"
    ALREADY_STORED = "AlreadyStored"
    # Phase Failed.
    FAILED = "Failed"
    DAMAGED = "Damaged"
    MISSING = "Missing"
    # Any phase, after the EtcdBackup was deleted.
    DELETION_BLOCKED = "DeletionBlocked"


class RestoreReason(StrEnum):
    """Condition reasons of an EtcdRestore.

    An EtcdRestore submits a request to its EtcdCluster as an annotation. While the EtcdCluster processes the request,
    the reason is the name of the current phase instead of one of these values.
    """

    AS_EXPECTED = "AsExpected"
    # Before the request is submitted.
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    CLUSTER_NOT_READY = "ClusterNotReady"
    CLUSTER_INACTIVE = "ClusterInactive"
    BACKUP_AMBIGUOUS = "BackupAmbiguous"
    BACKUP_NOT_FOUND = "BackupNotFound"
    WAITING_FOR_BACKUP = "WaitingForBackup"
    BACKUP_FAILED = "BackupFailed"
    INCOMPATIBLE_VERSION = "IncompatibleVersion"
    IDENTITY_INVALID = "IdentityInvalid"
    POINT_NOT_RESTORABLE = "PointNotRestorable"
    BACKUP_SELECTED = "BackupSelected"
    WAITING_FOR_OTHER_RESTORE = "WaitingForOtherRestore"
    AVAILABILITY_UNKNOWN = "AvailabilityUnknown"
    SNAPSHOTTING = "Snapshotting"
    SNAPSHOT_FAILED = "SnapshotFailed"
    REQUEST_REJECTED = "RequestRejected"
    CANCELED = "Canceled"
    REFUSED = "Refused"
    # At any later time.
    CLUSTER_BLOCKED = "ClusterBlocked"
    CLUSTER_DELETED = "ClusterDeleted"
    EXPIRED = "Expired"
    SUPERSEDED = "Superseded"
    CONTROLLERS_NOT_RESTARTED = "ControllersNotRestarted"
    DELETED_AGAIN = "DeletedAgain"
    # The EtcdRestore was recreated after its request had ended.
    ALREADY_FINISHED = "AlreadyFinished"


class ScheduleReason(StrEnum):
    """Condition reasons of an EtcdBackupSchedule."""

    AS_EXPECTED = "AsExpected"
    SCHEDULED = "Scheduled"
    STORE_SHARED = "StoreShared"
    CHECKING_STORE = "CheckingStore"
    STORE_NOT_READY = "StoreNotReady"
    SUSPENDED = "Suspended"
    CLUSTER_NOT_FOUND = "ClusterNotFound"
    CLUSTER_HIBERNATED = "ClusterHibernated"
    INVALID_SPEC = "InvalidSpec"
    NO_BACKUP_YET = "NoBackupYet"
    RECENT_BACKUP = "RecentBackup"
    BACKUP_OVERDUE = "BackupOverdue"
    BACKUP_PENDING = "BackupPending"
    BACKUP_FAILED = "BackupFailed"
    BACKUP_NOT_CREATED = "BackupNotCreated"
    DELETION_BLOCKED = "DeletionBlocked"
    RESTORE_NOT_TESTED = "RestoreNotTested"
    POD_REJECTED = "PodRejected"
    NOT_RECORDING = "NotRecording"
    REPLAY_TEST_FAILED = "ReplayTestFailed"
    RETENTION_PAUSED = "RetentionPaused"
    IDENTITY_INVALID = "IdentityInvalid"
    NOT_ENCRYPTED = "NotEncrypted"
