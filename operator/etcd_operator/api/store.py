"""Backup storage: S3, Google Cloud Storage, Azure Blob Storage or a volume.

Secrets and claims are looked up in the namespace of the resource that specifies the store. Nothing else in a store
is specific to one Kubernetes cluster.
"""

from typing import Annotated, ClassVar, Literal, Self

from pydantic import Field, model_validator

from etcd_operator.api.base import ApiModel, LocalObjectReference, Rule
from etcd_operator.api.cel import exactly_one_of

#: A path segment that is portable across object stores and file systems. Excludes `.` and `..`.
_PATH_SEGMENT = "[A-Za-z0-9_=][A-Za-z0-9._=-]*"
_Prefix = Annotated[str, Field(max_length=256, pattern=f"^({_PATH_SEGMENT}/)*({_PATH_SEGMENT})?$")]
_Directory = Annotated[str, Field(max_length=256, pattern=f"^({_PATH_SEGMENT}(/{_PATH_SEGMENT})*)?$")]
#: Other tools put timestamps and host names in file names. `$` is excluded, because the kubelet expands `$(VARIABLE)`.
_FILE_SEGMENT = "[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*"
_FilePath = Annotated[str, Field(max_length=253, pattern=f"^{_FILE_SEGMENT}(/{_FILE_SEGMENT})*$")]
_Bucket = Annotated[str, Field(min_length=1, max_length=222, pattern="^[A-Za-z0-9][A-Za-z0-9._-]*$")]
#: A DNS name, an IPv4 address, or an IPv6 address in brackets.
HOST_PATTERN = r"([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])"
_PORT_PATTERN = "(:[0-9]{1,5})?"
_Endpoint = Annotated[
    str, Field(max_length=512, pattern=f"^https?://{HOST_PATTERN}{_PORT_PATTERN}(/[A-Za-z0-9._~-]+)*/?$")
]
_ProxyURL = Annotated[str, Field(max_length=300, pattern=f"^https?://{HOST_PATTERN}{_PORT_PATTERN}/?$")]
_KMSKey = Annotated[str, Field(min_length=1, max_length=512, pattern="^[A-Za-z0-9:/_.-]+$")]
_ServiceAccount = Annotated[str, Field(min_length=1, max_length=253)]

#: Name of a stored backup, which is the name of its EtcdBackup.
BackupName = Annotated[str, Field(min_length=1, max_length=253, pattern="^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$")]


_CA_NEEDS_TLS = Rule(
    "!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith('https://')",
    "has no effect on an http:// endpoint, which is not encrypted. Use an https:// endpoint, or omit caRef",
    field_path=".caRef",
)


class ObjectStore(ApiModel):
    """The fields of all object stores."""

    prefix: _Prefix = ""
    """Prefix for object names, such as tenant-a/. No slash is added, so tenant-a is a different prefix."""
    ca_ref: LocalObjectReference | None = None
    """Secret with the CA certificate of the server or the proxy in ca.crt. Not needed for a publicly trusted CA."""
    proxy_url: Annotated[_ProxyURL | None, Field(alias="proxyURL")] = None
    """URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

    If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
    """
    storage_class: Annotated[str, Field(min_length=1, max_length=63, pattern="^[A-Za-z0-9_-]+$")] | None = None
    """Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

    Defaults to that of the store. The class must allow reads at any time.
    """
    service_account_name: _ServiceAccount | None = None
    """ServiceAccount that provides the cloud identity for accessing the store. It needs no RBAC permissions."""


def _online_class_rule(*archive_classes: str) -> Rule:
    return Rule(
        f"!has(self.storageClass) || !(self.storageClass.upperAscii() in {list(archive_classes)})",
        "must not be an archive class, whose objects can be neither verified nor restored without a retrieval request",
        field_path=".storageClass",
    )


class S3Store(ObjectStore):
    """A bucket in Amazon S3 or an S3-compatible service."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')",
            "must be true if endpoint is an IP address",
            field_path=".pathStyle",
        ),
        Rule(
            "!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption != 'AES256'",
            "requires serverSideEncryption aws:kms or aws:kms:dsse",
            field_path=".kmsKeyID",
        ),
        _CA_NEEDS_TLS,
        _online_class_rule("GLACIER", "DEEP_ARCHIVE"),
    )

    bucket: _Bucket
    """Name of the bucket, which must exist."""
    region: Annotated[str, Field(min_length=1, max_length=63, pattern="^[A-Za-z0-9-]+$")] = "us-east-1"
    """The bucket's region."""
    endpoint: _Endpoint | None = None
    """URL of an S3-compatible service, such as https://s3.example:9000, or of a private endpoint of Amazon S3.

    Omit for the public endpoint of an AWS region, including those in China and in the European Sovereign Cloud.
    """
    path_style: bool = True
    """Whether to put the bucket name in the request path instead of the host name.

    Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and Huawei OBS.
    """
    credentials_ref: LocalObjectReference | None = None
    """Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for temporary credentials, AWS_SESSION_TOKEN.

    If omitted, pods use the cloud identity of serviceAccountName or of their node.
    """
    checksum: Literal["SHA256", "None"] | None = None
    """Checksum header of uploads. Object Lock requires it, and some S3-compatible services reject it.

    If omitted, an upload has the header, and is repeated without it if the store rejects the request.
    """
    server_side_encryption: Literal["AES256", "aws:kms", "aws:kms:dsse"] | None = None
    """Encryption that uploads request from the store. If omitted, the default of the bucket applies."""
    kms_key_id: Annotated[_KMSKey | None, Field(alias="kmsKeyID")] = None
    """ID, alias or ARN of the KMS key for serverSideEncryption. If omitted, the store chooses the key."""


class GCSStore(ObjectStore):
    """A bucket in Google Cloud Storage."""

    bucket: _Bucket
    """Name of the bucket, which must exist."""
    credentials_ref: LocalObjectReference | None = None
    """Secret with a Google service account key in credentials.json.

    If omitted, pods use the cloud identity of serviceAccountName or of their node.
    """


class AzureStore(ObjectStore):
    """A container in Azure Blob Storage."""

    rules: ClassVar[tuple[Rule, ...]] = (_CA_NEEDS_TLS, _online_class_rule("ARCHIVE"))

    account: Annotated[str, Field(min_length=3, max_length=24, pattern="^[a-z0-9]+$")]
    """Name of the storage account."""
    container: Annotated[str, Field(min_length=3, max_length=63, pattern="^[a-z0-9][a-z0-9-]*$")]
    """Name of the container, which must exist."""
    endpoint: _Endpoint | None = None
    """URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net."""
    credentials_ref: LocalObjectReference | None = None
    """Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET and AZURE_TENANT_ID.

    If omitted, pods use the cloud identity of serviceAccountName or of their node.
    """


class VolumeStore(ApiModel):
    """A PersistentVolumeClaim in the same namespace."""

    claim_name: Annotated[str, Field(min_length=1, max_length=253)]
    """Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because a restore mounts it in only one pod."""
    path: _Directory = ""
    """Directory on the volume. It is created if it does not exist."""


class Store(ApiModel):
    """Storage for backups. Exactly one field must be set."""

    rules: ClassVar[tuple[Rule, ...]] = (exactly_one_of("s3", "gcs", "azure", "volume"),)

    s3: S3Store | None = None
    """Amazon S3 or an S3-compatible service."""
    gcs: GCSStore | None = None
    """Google Cloud Storage."""
    azure: AzureStore | None = None
    """Azure Blob Storage."""
    volume: VolumeStore | None = None
    """A PersistentVolumeClaim in the same namespace."""

    @property
    def object_store(self) -> S3Store | GCSStore | AzureStore | None:
        """The field that is set, or None for a volume."""
        return self.s3 or self.gcs or self.azure


class SnapshotFile(ApiModel):
    """A snapshot that another tool wrote, such as `etcdctl snapshot save`."""

    path: _FilePath
    """Path of the file, relative to the store's prefix or directory.

    The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its content determines the format.
    """
    sha256: Annotated[str, Field(max_length=64, pattern="^[0-9A-Fa-f]{64}$")] | None = None
    """Expected SHA-256 digest of the file as it is stored, which sha256sum prints. Any other file is rejected."""
    allow_missing_checksum: bool = False
    """Whether to accept a copy of a member's file member/snap/db, which lacks the checksum that ends a snapshot.

    Such a copy can lack the member's latest writes, and damage to its keys and values cannot be detected.
    """


class BackupLocation(ApiModel):
    """Location of a stored backup. It is sufficient to restore the backup in another Kubernetes cluster."""

    rules: ClassVar[tuple[Rule, ...]] = (exactly_one_of("name", "snapshot"),)

    store: Store
    """Storage that contains the backup."""
    name: BackupName | None = None
    """Name of the EtcdBackup that created the backup.

    The stored objects are NAME.json and NAME.ID.db.zst, or NAME.ID.db.zst.age if the backup is encrypted.
    """
    snapshot: SnapshotFile | None = None
    """A snapshot file to import, instead of a backup that this operator created."""
    revision: Annotated[int, Field(ge=1, le=2**53)] | None = None
    """The etcd revision to recover. The named backup is advanced with recorded revisions, or rewound."""

    @model_validator(mode="after")
    def _check_name_or_snapshot(self) -> Self:
        """Repeat the CRD's rule, because a location is also read from an annotation."""
        if (self.name is None) == (self.snapshot is None):
            raise ValueError("must specify exactly one of name or snapshot")
        return self

    @property
    def stored_name(self) -> str:
        """The name of the backup, or the path of the snapshot file."""
        return self.snapshot.path if self.snapshot else self.name or ""
