"""Where backups lie: an object store of S3, Google or Azure, or a volume.

Pure. Part of every kind that writes or reads a backup. Secrets and claims are of the namespace of the object that
names the store; nothing here is of one Kubernetes cluster alone but they.
"""

from typing import Annotated, ClassVar

from pydantic import Field

from etcd_operator.api.base import ApiModel, LocalObjectReference, Rule

#: One part of a path: it cannot be `.` or `..`, and means the same in every store and on a file system.
_PART = "[A-Za-z0-9_=][A-Za-z0-9._=-]*"
_Prefix = Annotated[str, Field(max_length=256, pattern=f"^({_PART}/)*({_PART})?$")]
_Folder = Annotated[str, Field(max_length=256, pattern=f"^({_PART}(/{_PART})*)?$")]
_Bucket = Annotated[str, Field(min_length=1, max_length=222, pattern="^[A-Za-z0-9][A-Za-z0-9._-]*$")]
_Endpoint = Annotated[
    str, Field(max_length=512, pattern=r"^https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$")
]
_ServiceAccount = Annotated[str, Field(min_length=1, max_length=253)]

#: The name of a backup in its store, which is that of its EtcdBackup.
BackupName = Annotated[str, Field(min_length=1, max_length=253, pattern="^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$")]


class S3Store(ApiModel):
    """A bucket of Amazon S3, or of any server that speaks its protocol."""

    bucket: _Bucket
    """Name of the bucket, which must exist."""
    prefix: _Prefix = ""
    """What the names of all objects begin with, such as tenant-a/."""
    region: Annotated[str, Field(min_length=1, max_length=63, pattern="^[A-Za-z0-9-]+$")] = "us-east-1"
    """The bucket's region."""
    endpoint: _Endpoint | None = None
    """Address of the server, where it is not Amazon's: https://s3.example:9000."""
    path_style: bool = True
    """Whether requests name the bucket in their path, which every server understands, or else in the host name."""
    credentials_ref: LocalObjectReference | None = None
    """Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for those that expire, AWS_SESSION_TOKEN.

    Without it the identity of the pod counts (serviceAccountName, or that of its node).
    """
    ca_ref: LocalObjectReference | None = None
    """Secret whose ca.crt vouches for the server, where no public authority does."""
    service_account_name: _ServiceAccount | None = None
    """ServiceAccount whose identity at the cloud the pods take on; it needs no rights in Kubernetes."""


class GCSStore(ApiModel):
    """A bucket of Google Cloud Storage."""

    bucket: _Bucket
    """Name of the bucket, which must exist."""
    prefix: _Prefix = ""
    """What the names of all objects begin with, such as tenant-a/."""
    credentials_ref: LocalObjectReference | None = None
    """Secret whose credentials.json is the key of a service account of Google's.

    Without it the identity of the pod counts (serviceAccountName, or that of its node).
    """
    service_account_name: _ServiceAccount | None = None
    """ServiceAccount whose identity at the cloud the pods take on; it needs no rights in Kubernetes."""


class AzureStore(ApiModel):
    """A container of Azure Blob Storage."""

    account: Annotated[str, Field(min_length=3, max_length=24, pattern="^[a-z0-9]+$")]
    """Name of the storage account."""
    container: Annotated[str, Field(min_length=3, max_length=63, pattern="^[a-z0-9][a-z0-9-]*$")]
    """Name of the container, which must exist."""
    prefix: _Prefix = ""
    """What the names of all blobs begin with, such as tenant-a/."""
    endpoint: _Endpoint | None = None
    """Address of the account's blob service, where it is not https://ACCOUNT.blob.core.windows.net."""
    credentials_ref: LocalObjectReference | None = None
    """Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET and AZURE_TENANT_ID.

    Without it the identity of the pod counts (serviceAccountName, or that of its node).
    """
    service_account_name: _ServiceAccount | None = None
    """ServiceAccount whose identity at the cloud the pods take on; it needs no rights in Kubernetes."""


class VolumeStore(ApiModel):
    """A volume of this Kubernetes cluster."""

    claim_name: Annotated[str, Field(min_length=1, max_length=253)]
    """Name of the PersistentVolumeClaim. ReadWriteOnce will do: a single pod mounts it for a restore."""
    path: _Folder = ""
    """Folder on the volume; it is made where it is missing."""


class Store(ApiModel):
    """Where backups lie: exactly one of these."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].filter(each, each).size() == 1",
            "must name exactly one of s3, gcs, azure and volume",
        ),
    )

    s3: S3Store | None = None
    """Amazon S3 and everything that speaks it."""
    gcs: GCSStore | None = None
    """Google Cloud Storage."""
    azure: AzureStore | None = None
    """Azure Blob Storage."""
    volume: VolumeStore | None = None
    """A PersistentVolumeClaim."""


class BackupLocation(ApiModel):
    """A backup as it lies in a store: enough to restore it from another Kubernetes cluster."""

    store: Store
    """The store."""
    name: BackupName
    """Name of the backup there: that of its EtcdBackup. Its objects are NAME.json and NAME.ID.db.zst."""
