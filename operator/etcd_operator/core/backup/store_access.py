"""Builds the environment, volumes and identity that a pod needs to access a backup store.

`agent.store.backends` reads the store settings from the environment. Credentials never pass through the operator,
because the kubelet injects them from the user's Secret.
"""

import json
import re
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from etcd_operator.api.pods import HelperSpec
from etcd_operator.api.store import AzureStore, GCSStore, S3Store, SnapshotFile, Store, VolumeStore
from etcd_operator.core.helper.protocol import (
    CREDENTIALS_PATH,
    IDENTITY_VARIABLE,
    IMPORT_VARIABLE,
    NAME_VARIABLE,
    PROXY_CREDENTIALS_VARIABLE,
    REVISION_VARIABLE,
    STORE_VARIABLE,
    ImportOptions,
    data_name,
)
from etcd_operator.core.helper.settings import HELPER_CONTAINER, PROXY_VARIABLES, helper_problems
from etcd_operator.core.kube.merge import keyed_items
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.pod_template import container_patch
from etcd_operator.core.problem import list_names

_CREDENTIALS_VOLUME, _CA_VOLUME, _BACKUPS_VOLUME = "store-credentials", "store-ca", "backups"
_CA_PATH, _BACKUPS_PATH = "/store/ca", "/backups"
_IDENTITY_VOLUME, _IDENTITY_PATH = "backup-identity", "/backup-identity"

#: azure-workload-identity gives a pod the identity of its ServiceAccount only if the pod has this label.
_AZURE_IDENTITY = {"azure.workload.identity/use": "true"}

#: The environment variables that change how the storage libraries reach a store.
_STORE_VARIABLES = re.compile(rf"{PROXY_VARIABLES.pattern}|(AWS|AZURE|GOOGLE|SSL_CERT)_\w+")

#: The places where the storage libraries find CAs and host names.
_TRUST_PATHS = re.compile(r"/etc/(ssl|pki|hosts|resolv)|/usr/lib/ssl")

#: UID and GID of the operator's image. Volumes are made writable for this group.
AGENT_USER = 65532


@dataclass(frozen=True, kw_only=True, slots=True)
class StoreAccess:
    """Parts of a pod: `env` and `mounts` for the container, `volumes`, `service_account` and `labels` for the pod.

    `secrets` maps each Secret that must exist before the pod can start to its required keys.
    """

    env: tuple[Manifest, ...]
    mounts: tuple[Manifest, ...] = ()
    volumes: tuple[Manifest, ...] = ()
    service_account: str | None = None
    labels: dict[str, str] = field(default_factory=dict)
    secrets: dict[str, tuple[str, ...]] = field(default_factory=dict)


def store_access(store: Store, name: str) -> StoreAccess:
    """Return the pod settings to access the named backup from the namespace of the object that specifies the store."""
    access = _access(store)
    return replace(access, env=(*access.env, {"name": NAME_VARIABLE, "value": name}))


def local_store_settings(store: Store, **overrides: Any) -> str:
    """Return `STORE_VARIABLE` for a process outside Kubernetes, which has none of the Secrets that a store names.

    Args:
        overrides: Fields of `agent.store.settings.BucketSettings`.
    """
    without_secrets = {"credentials_ref": None, "ca_ref": None}
    backends = {kind: backend.model_copy(update=without_secrets) for kind, backend in store if backend}
    settings = json.loads(_access(store.model_copy(update=backends)).env[0]["value"])
    return json.dumps(settings | overrides)


def with_identity(access: StoreAccess, secret: str, *, optional: bool = False) -> StoreAccess:
    """Add a Secret with age identities. Use the result only for the container that decrypts the backup.

    Args:
        optional: Let the pod start without the Secret.
    """
    mounts, (volume,) = secret_files(_IDENTITY_VOLUME, _IDENTITY_PATH, secret)
    volume["secret"]["optional"] = optional
    variable = {"name": IDENTITY_VARIABLE, "value": json.dumps({"folder": _IDENTITY_PATH, "secret": secret})}
    return replace(
        access, env=(*access.env, variable), mounts=(*access.mounts, *mounts), volumes=(*access.volumes, volume)
    )


def with_mounted_credentials(access: StoreAccess, store: Store) -> StoreAccess:
    """Mount the Secret of `credentialsRef`, so that a long-running pod picks up rotated credentials."""
    reference = store.object_store.credentials_ref if store.object_store else None
    if reference is None or store.gcs:  # The key for GCS is always a file.
        return access
    mounts, volumes = secret_files(_CREDENTIALS_VOLUME, CREDENTIALS_PATH, reference.name)
    return replace(access, mounts=(*access.mounts, *mounts), volumes=(*access.volumes, *volumes))


def with_import(access: StoreAccess, snapshot: SnapshotFile) -> StoreAccess:
    """Tell the agent that the backup name in `access` is the path of a snapshot file, and how to verify the file."""
    options = ImportOptions(sha256=snapshot.sha256, allow_missing_checksum=snapshot.allow_missing_checksum)
    return replace(access, env=(*access.env, {"name": IMPORT_VARIABLE, "value": json.dumps(asdict(options))}))


def with_revision(access: StoreAccess, revision: int | None) -> StoreAccess:
    """Tell the agent to merge the recorded revisions up to `revision`, if any, into the backup in `access`."""
    if revision is None:
        return access
    return replace(access, env=(*access.env, {"name": REVISION_VARIABLE, "value": str(revision)}))


def _access(store: Store) -> StoreAccess:
    if store.s3:
        return _with_common_settings(store, store.s3, *_s3(store.s3))
    if store.gcs:
        return _with_common_settings(store, store.gcs, *_gcs(store.gcs))
    if store.azure:
        return _with_common_settings(store, store.azure, *_azure(store.azure))
    assert store.volume is not None, "the CRD requires exactly one store type"
    return _volume(store.volume)


def store_url(store: Store) -> str:
    """Return the store's base URL for display, such as s3://bucket/prefix/."""
    if store.s3:
        return f"s3://{store.s3.bucket}/{store.s3.prefix}"
    if store.gcs:
        return f"gs://{store.gcs.bucket}/{store.gcs.prefix}"
    if store.azure:
        return f"azure://{store.azure.account}/{store.azure.container}/{store.azure.prefix}"
    assert store.volume is not None, "the CRD requires exactly one store type"
    return f"volume://{store.volume.claim_name}/{store.volume.path}{'/' if store.volume.path else ''}"


def store_identity(store: Store) -> str:
    """Return a string that uniquely identifies the store. Two endpoints can have the same bucket name."""
    backend = store.s3 or store.azure
    return f"{store_url(store)} {backend.endpoint or ''}" if backend else store_url(store)


def backup_url(store: Store, name: str, uid: str, *, encrypted: bool, upload: int = 1) -> str:
    """Return the location of a backup's data for display, such as s3://bucket/prefix/name.1a2b3c4d.db.zst."""
    return store_url(store) + data_name(name, uid, encrypted=encrypted, upload=upload)


def backup_settings_problems(settings: HelperSpec, store: Store) -> list[str]:
    """Return one message for each reason why the pod settings of an EtcdBackup or a schedule cannot be used.

    A restore does not get these settings. If they were needed to reach the store, the backup could not be restored.
    """
    if problems := helper_problems(settings, "spec.helpers"):
        return problems
    if store.object_store is None:
        return []
    container = container_patch(settings.pod_template, HELPER_CONTAINER)
    names = [variable["name"] for variable in keyed_items(container.get("env"), "name")]
    fields = [f"the variable {name}" for name in names if _STORE_VARIABLES.fullmatch(name)]
    if container.get("envFrom"):
        fields.append("envFrom")
    mounts = keyed_items(container.get("volumeMounts"), "mountPath")
    fields += [f"a mount at {mount['mountPath']}" for mount in mounts if _TRUST_PATHS.match(mount["mountPath"])]
    fields += [name for name in ("hostAliases", "dnsConfig", "dnsPolicy") if settings.pod_template.spec.get(name)]
    has_identity = store.object_store.credentials_ref or store.object_store.service_account_name
    if settings.pod_template.spec.get("serviceAccountName") and not has_identity:
        fields.append("serviceAccountName")
    if not fields:
        return []
    message = (
        f"The field spec.helpers.podTemplate sets {list_names(fields)}, which a restore would lack. Use proxyURL, "
        "caRef, credentialsRef or serviceAccountName in spec.store instead. Put other settings for the store in "
        "spec.helpers.podTemplate of the EtcdCluster, and of any new cluster that you restore into."
    )
    return [message]


def _with_common_settings(
    store: Store, backend: S3Store | GCSStore | AzureStore, settings: dict[str, Any], access: StoreAccess
) -> StoreAccess:
    """Add the settings that all object stores share: prefix, storage class, proxy, CA and ServiceAccount."""
    settings = {**settings, "prefix": backend.prefix, "url": store_url(store)}
    if backend.storage_class:
        settings["storage_class"] = backend.storage_class
    if backend.proxy_url:
        settings["proxy"] = backend.proxy_url
    if backend.proxy_url and backend.credentials_ref:
        login = _env_from_secret(backend.credentials_ref.name, (), (PROXY_CREDENTIALS_VARIABLE,))
        access = replace(access, env=(*access.env, *login))
    if backend.ca_ref:
        settings["ca"] = f"{_CA_PATH}/ca.crt"
        secret = backend.ca_ref.name
        mounts, volumes = secret_files(_CA_VOLUME, _CA_PATH, secret)
        secrets = {**access.secrets, secret: (*access.secrets.get(secret, ()), "ca.crt")}
        access = replace(access, mounts=(*access.mounts, *mounts), volumes=(*access.volumes, *volumes), secrets=secrets)
    return replace(access, env=(_store_variable(settings), *access.env), service_account=backend.service_account_name)


def _s3(s3: S3Store) -> tuple[dict[str, Any], StoreAccess]:
    config: dict[str, Any] = {"region": s3.region, "virtual_hosted_style_request": not s3.path_style}
    settings: dict[str, Any] = {"kind": "s3", "bucket": s3.bucket, "config": config}
    if s3.endpoint:
        settings["endpoint"] = s3.endpoint.rstrip("/")
        scheme, host = settings["endpoint"].split("://")
        # obstore adds the bucket to the host name for the default AWS endpoint, but not for a custom one.
        config["endpoint"] = f"{scheme}://{'' if s3.path_style else f'{s3.bucket}.'}{host}"
    if s3.checksum:
        settings["checksum"] = s3.checksum
    if s3.server_side_encryption:
        config["server_side_encryption"] = s3.server_side_encryption
    if s3.kms_key_id:
        config["sse_kms_key_id"] = s3.kms_key_id
    if s3.credentials_ref is None:
        return settings, StoreAccess(env=())
    keys = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    env = _env_from_secret(s3.credentials_ref.name, keys, ("AWS_SESSION_TOKEN",))
    return settings, StoreAccess(env=tuple(env), secrets={s3.credentials_ref.name: keys})


def _gcs(gcs: GCSStore) -> tuple[dict[str, Any], StoreAccess]:
    settings: dict[str, Any] = {"kind": "gcs", "bucket": gcs.bucket, "config": {}}
    if gcs.credentials_ref is None:
        return settings, StoreAccess(env=())
    settings["config"] = {"service_account": f"{CREDENTIALS_PATH}/credentials.json"}
    mounts, volumes = secret_files(_CREDENTIALS_VOLUME, CREDENTIALS_PATH, gcs.credentials_ref.name)
    secrets: dict[str, tuple[str, ...]] = {gcs.credentials_ref.name: ("credentials.json",)}
    return settings, StoreAccess(env=(), mounts=tuple(mounts), volumes=tuple(volumes), secrets=secrets)


def _azure(azure: AzureStore) -> tuple[dict[str, Any], StoreAccess]:
    config = {"account_name": azure.account, **({"endpoint": azure.endpoint} if azure.endpoint else {})}
    keys = ("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID")
    env = _env_from_secret(azure.credentials_ref.name, (), keys) if azure.credentials_ref else []
    access = StoreAccess(
        env=tuple(env),
        labels=_AZURE_IDENTITY if azure.service_account_name else {},
        secrets={azure.credentials_ref.name: ()} if azure.credentials_ref else {},
    )
    return {"kind": "azure", "bucket": azure.container, "config": config}, access


def _volume(volume: VolumeStore) -> StoreAccess:
    folder = f"{_BACKUPS_PATH}/{volume.path}".rstrip("/")
    return StoreAccess(
        env=(_store_variable({"kind": "volume", "folder": folder}),),
        mounts=({"name": _BACKUPS_VOLUME, "mountPath": _BACKUPS_PATH},),
        volumes=({"name": _BACKUPS_VOLUME, "persistentVolumeClaim": {"claimName": volume.claim_name}},),
    )


def _store_variable(store: dict[str, Any]) -> Manifest:
    return {"name": STORE_VARIABLE, "value": json.dumps(store, sort_keys=True)}


def _env_from_secret(secret: str, required: tuple[str, ...], optional: tuple[str, ...]) -> list[Manifest]:
    """Return an environment variable with the same name for each Secret key."""
    return [
        {"name": key, "valueFrom": {"secretKeyRef": {"name": secret, "key": key, "optional": key in optional}}}
        for key in (*required, *optional)
    ]


def secret_files(name: str, path: str, secret: str) -> tuple[list[Manifest], list[Manifest]]:
    """Return the volume mounts and volumes that expose a Secret at `path`."""
    mount = {"name": name, "mountPath": path, "readOnly": True}
    return [mount], [{"name": name, "secret": {"secretName": secret}}]
