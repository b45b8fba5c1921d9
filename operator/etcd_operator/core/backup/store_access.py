"""Builds the environment, volumes and identity that a pod needs to access a backup store.

`agent.store.backends` reads the store settings from the environment. Credentials never pass through the operator,
because the kubelet injects them from the user's Secret.
"""

import json
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from etcd_operator.api.store import AzureStore, GCSStore, S3Store, SnapshotFile, Store, VolumeStore
from etcd_operator.core.helper.protocol import (
    IDENTITY_VARIABLE,
    IMPORT_VARIABLE,
    NAME_VARIABLE,
    STORE_VARIABLE,
    ImportOptions,
    data_name,
)
from etcd_operator.core.kube.names import Manifest

_CREDENTIALS_VOLUME, _CA_VOLUME, _BACKUPS_VOLUME = "store-credentials", "store-ca", "backups"
_CREDENTIALS_PATH, _CA_PATH, _BACKUPS_PATH = "/store/credentials", "/store/ca", "/backups"
_IDENTITY_VOLUME, _IDENTITY_PATH = "backup-identity", "/backup-identity"

#: azure-workload-identity gives a pod the identity of its ServiceAccount only if the pod has this label.
_AZURE_IDENTITY = {"azure.workload.identity/use": "true"}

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


def with_import(access: StoreAccess, snapshot: SnapshotFile) -> StoreAccess:
    """Tell the agent that the backup name in `access` is the path of a snapshot file, and how to verify the file."""
    options = ImportOptions(sha256=snapshot.sha256, allow_missing_checksum=snapshot.allow_missing_checksum)
    return replace(access, env=(*access.env, {"name": IMPORT_VARIABLE, "value": json.dumps(asdict(options))}))


def _access(store: Store) -> StoreAccess:
    if store.s3:
        return _s3(store.s3)
    if store.gcs:
        return _gcs(store.gcs)
    if store.azure:
        return _azure(store.azure)
    assert store.volume is not None, "the CRD requires exactly one store type"
    return _volume(store.volume)


def backup_url(store: Store, name: str, uid: str, *, encrypted: bool) -> str:
    """Return the location of a backup's data for display, such as s3://bucket/prefix/name.1a2b3c4d.db.zst."""
    file = data_name(name, uid, encrypted=encrypted)
    if store.s3:
        return f"s3://{store.s3.bucket}/{store.s3.prefix}{file}"
    if store.gcs:
        return f"gs://{store.gcs.bucket}/{store.gcs.prefix}{file}"
    if store.azure:
        return f"azure://{store.azure.account}/{store.azure.container}/{store.azure.prefix}{file}"
    assert store.volume is not None
    return f"volume://{store.volume.claim_name}/{store.volume.path}{'/' if store.volume.path else ''}{file}"


def _s3(s3: S3Store) -> StoreAccess:
    config: dict[str, Any] = {"region": s3.region, "virtual_hosted_style_request": not s3.path_style}
    if s3.endpoint:
        scheme, host = s3.endpoint.rstrip("/").split("://")
        # obstore adds the bucket to the host name for the default AWS endpoint, but not for a custom one.
        config["endpoint"] = f"{scheme}://{'' if s3.path_style else f'{s3.bucket}.'}{host}"
    keys = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    secrets: dict[str, tuple[str, ...]] = {s3.credentials_ref.name: keys} if s3.credentials_ref else {}
    env = _env_from_secret(s3.credentials_ref.name, keys, ("AWS_SESSION_TOKEN",)) if s3.credentials_ref else []
    settings: dict[str, Any] = {"kind": "s3", "bucket": s3.bucket, "prefix": s3.prefix, "config": config}
    mounts: list[Manifest] = []
    volumes: list[Manifest] = []
    if s3.ca_ref:
        settings["ca"] = f"{_CA_PATH}/ca.crt"
        secrets |= {s3.ca_ref.name: (*secrets.get(s3.ca_ref.name, ()), "ca.crt")}
        mounts, volumes = secret_files(_CA_VOLUME, _CA_PATH, s3.ca_ref.name)
    return StoreAccess(
        env=(_store_variable(settings), *env),
        mounts=tuple(mounts),
        volumes=tuple(volumes),
        service_account=s3.service_account_name,
        secrets=secrets,
    )


def _gcs(gcs: GCSStore) -> StoreAccess:
    settings: dict[str, Any] = {"kind": "gcs", "bucket": gcs.bucket, "prefix": gcs.prefix, "config": {}}
    if gcs.credentials_ref is None:
        return StoreAccess(env=(_store_variable(settings),), service_account=gcs.service_account_name)
    settings["config"] = {"service_account": f"{_CREDENTIALS_PATH}/credentials.json"}
    mounts, volumes = secret_files(_CREDENTIALS_VOLUME, _CREDENTIALS_PATH, gcs.credentials_ref.name)
    return StoreAccess(
        env=(_store_variable(settings),),
        mounts=tuple(mounts),
        volumes=tuple(volumes),
        service_account=gcs.service_account_name,
        secrets={gcs.credentials_ref.name: ("credentials.json",)},
    )


def _azure(azure: AzureStore) -> StoreAccess:
    config = {"account_name": azure.account, **({"endpoint": azure.endpoint} if azure.endpoint else {})}
    settings = {"kind": "azure", "bucket": azure.container, "prefix": azure.prefix, "config": config}
    keys = ("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID")
    env = _env_from_secret(azure.credentials_ref.name, (), keys) if azure.credentials_ref else []
    return StoreAccess(
        env=(_store_variable(settings), *env),
        service_account=azure.service_account_name,
        labels=_AZURE_IDENTITY if azure.service_account_name else {},
        secrets={azure.credentials_ref.name: ()} if azure.credentials_ref else {},
    )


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
