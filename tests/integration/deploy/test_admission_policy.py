"""Installs the chart's admission policy in a real API server, and tries to bypass it as a restricted user."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import pytest

from devtools.helm import Helm
from devtools.project import OPERATOR
from etcd_operator.api.backup import INHERITED_RECIPIENTS
from etcd_operator.api.base import API_VERSION, GROUP, MIGRATION_UID
from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS
from etcd_operator.api.schedule import SCHEDULE_LABEL
from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Forbidden, KubeError
from etcd_operator.clients.kube.resources import OWN_KINDS
from etcd_operator.core.kube.names import (
    CONTROLLERS_STOPPED,
    DIVERGED_TIMELINE,
    FORCE_CA_ROTATION,
    GIVE_UP_PREVIOUS_DATA,
    INHERITED_SETTINGS,
    KEEP_CURRENT_DATA,
    OWNS_STORED_BACKUP,
    RESTORE,
    Manifest,
)
from integration.api_server import ApiServer
from integration.kubectl import Kubectl
from integration.support import grant, open_kube, until
from kubectl_etcd.model.uploads import Upload, restore_source
from support.encryption import OTHER_RECIPIENT, RECIPIENT, with_consent
from support.merge_patch import merged

POLICY = {
    "enabled": True,
    "images": ["mirror/etcd", "etcd"],
    "serviceAccounts": ["backup"],
    "pullSecrets": ["registry"],
    "issuers": ["ClusterIssuer.cert-manager.io/peers"],
    "labels": ["team"],
    "annotations": ["prometheus.io/scrape"],
}
OWN_RESOURCES = {"apiGroups": [GROUP], "resources": ["*"], "verbs": ["create", "patch", "delete"]}
TENANT_RULES = [
    OWN_RESOURCES,
    {"apiGroups": [""], "resources": ["secrets"], "resourceNames": ["a-client", "e-client", "mine"], "verbs": ["get"]},
    {"apiGroups": [""], "resources": ["persistentvolumeclaims"], "resourceNames": ["mine"], "verbs": ["update"]},
    {"apiGroups": ["apps"], "resources": ["deployments"], "resourceNames": ["mine"], "verbs": ["patch"]},
    {**OWN_RESOURCES, "resourceNames": ["mine"], "verbs": ["restore"]},
    {"apiGroups": [GROUP], "resources": ["unmanagedetcds"], "resourceNames": ["b"], "verbs": ["use"]},
]
MINE, THEIRS = {"name": "mine"}, {"name": "theirs"}
STORE = {"s3": {"bucket": "b", "credentialsRef": MINE}}
SIDECAR = {"spec": {"containers": [{"name": "shell", "image": "shell"}]}}
SOURCE = {"endpoints": ["https://old:2379"], "tlsRef": MINE, "passwordRef": MINE}
VALID_SPECS: dict[str, Manifest] = {
    "EtcdCluster": {},
    "EtcdBackup": {"clusterRef": {"name": "a"}, "store": STORE},
    "EtcdBackupSchedule": {"clusterRef": {"name": "a"}, "store": STORE, "schedule": "@daily"},
    "EtcdRestore": {"clusterRef": {"name": "a"}, "from": {"backupRef": MINE}},
    "EtcdKeyRestore": {"clusterRef": {"name": "a"}, "from": {"backupRef": MINE}, "keys": {"prefix": "/a"}},
    "ApiServerBinding": {"clusterRef": {"name": "a"}, "target": {"kubeadm": {"kubeconfigRef": MINE}}},
    "EtcdMigration": {"clusterRef": {"name": "a"}, "source": SOURCE, "kubeadm": {"kubeconfigRef": MINE}},
    "UnmanagedEtcd": SOURCE,
}


def resource(kind: str, annotations: Manifest | None = None, **spec: Any) -> Manifest:
    """Build an allowed object, with some fields of its spec replaced. None removes a field."""
    fields = {name: value for name, value in (VALID_SPECS[kind] | spec).items() if value is not None}
    if kind == "EtcdBackupSchedule":
        fields = with_consent(fields)
    metadata = {"name": "b", "annotations": annotations or {}}
    return {"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": fields}


def overrides_to(cluster: str) -> list[Manifest]:
    return [{"resource": "events", "clusterRef": {"name": cluster}}]


def with_cluster_spec(**spec: Any) -> Iterator[Manifest]:
    yield resource("EtcdCluster", **spec)


def with_template(template: Manifest) -> Iterator[Manifest]:
    yield from with_cluster_spec(podTemplate=template)
    yield from with_cluster_spec(proxy={"podTemplate": template})
    yield from with_cluster_spec(helpers={"podTemplate": template})
    yield resource("EtcdBackup", helpers={"podTemplate": template})
    yield resource("EtcdBackupSchedule", helpers={"podTemplate": template})
    yield resource("ApiServerBinding", helpers={"podTemplate": template})
    yield resource("UnmanagedEtcd", helpers={"podTemplate": template})
    yield resource("EtcdMigration", kubeadm={"kubeconfigRef": MINE, "helpers": {"podTemplate": template}})


def with_store(**store: Any) -> Iterator[Manifest]:
    source = {"from": {"store": store, "name": "b"}}
    yield resource("EtcdBackup", store=store)
    yield resource("EtcdBackupSchedule", store=store)
    yield resource("EtcdRestore", None, **source)
    yield resource("EtcdKeyRestore", None, **source)
    yield resource("EtcdCluster", bootstrap=source)
    snapshot = {"from": {"store": store, "snapshot": {"path": "old/snapshot.db"}}}
    yield resource("EtcdRestore", None, **snapshot)
    yield resource("EtcdCluster", bootstrap=snapshot)


def uploaded_for(cluster: str) -> Manifest:
    upload = Upload(name="mine", cluster_name=cluster, size=1, sha256="ab" * 32)
    return {"from": restore_source(upload, allow_missing_checksum=True)}


def with_data_from_claim() -> Iterator[Manifest]:
    """Yield objects that read other data than the tenant's upload from a claim that the tenant may update."""
    claim = {"claimName": "mine"}
    member_file = {"path": "etcd/1/member/snap/db", "allowMissingChecksum": True}
    sources = [
        {"from": {"store": {"volume": claim}, "snapshot": member_file}},
        {"from": {"store": {"volume": claim}, "name": "migration-1"}},
        merged(uploaded_for("a"), {"from": {"store": {"volume": {"path": "other"}}}}),
        uploaded_for("b"),
    ]
    for source in sources:
        yield resource("EtcdRestore", None, **source)
        yield resource("EtcdCluster", bootstrap=source)


def with_identity(secret: Manifest) -> Iterator[Manifest]:
    keys = {"identityRef": secret}
    for kind in ("EtcdBackup", "EtcdBackupSchedule"):
        yield resource(kind, verify="Restore", encryption={"recipients": [RECIPIENT], **keys})
    yield resource("EtcdRestore", decryption=keys)
    yield resource("EtcdKeyRestore", decryption=keys)
    yield resource("EtcdCluster", bootstrap={"from": {"backupRef": MINE}, "decryption": keys})


def with_tls(**tls: Any) -> Iterator[Manifest]:
    for side in ("peer", "client"):
        yield from with_cluster_spec(tls={side: tls})


def with_image(image: str) -> Iterator[Manifest]:
    yield from with_cluster_spec(image={"repository": image})
    yield from with_cluster_spec(proxy={"image": image})
    yield resource("UnmanagedEtcd", image={"repository": image})


def with_unmanaged_etcd(name: str) -> Iterator[Manifest]:
    yield merged(resource("UnmanagedEtcd"), {"metadata": {"name": name}})
    for kind in ("EtcdBackup", "EtcdBackupSchedule", "EtcdKeyRestore"):
        yield resource(kind, clusterRef={"kind": "UnmanagedEtcd", "name": name})
    yield resource("EtcdMigration", source={"unmanagedEtcdRef": {"name": name}})


def attempts() -> Iterator[tuple[str, Iterator[Manifest] | list[Manifest]]]:
    """Yield a part of the expected error, and the objects that must get it."""
    fields: Manifest = {
        "containers": [{"name": "etcd", "envFrom": [{"secretRef": THEIRS}]}],
        "initContainers": [{"name": "shell", "image": "shell"}],
        "ephemeralContainers": [{"name": "shell", "image": "shell"}],
        "volumes": [{"name": "theirs", "secret": {"secretName": "theirs"}}],
        "serviceAccount": "admin",
        "ServiceAccountName": "admin",
        "automountServiceAccountToken": True,
        "hostPID": True,
        "hostAliases": [{"ip": "192.0.2.1", "hostnames": ["s3.amazonaws.com"]}],
        "securityContext": None,
    }
    for field, value in fields.items():
        yield f"may not set spec.{field}.", with_template({"spec": {"nodeSelector": {}, field: value}})
    for field, noun in (("annotations", "annotation"), ("labels", "label")):
        injection = {field: {"sidecar.istio.io/inject": "true"}}
        yield f"{noun} sidecar.istio.io", with_template({"metadata": injection})
        for section in ("common", "persistentVolumeClaims", "secrets"):
            yield f"{noun} sidecar.istio.io", with_cluster_spec(objectMetadata={section: injection})
    for image in ("shell", "mirror/etcd-shell", "mirror/etcd/shell", "etcd:5000/shell", "shell/mirror/etcd"):
        yield f"The image {image} is not", with_image(image)
    yield "ServiceAccount admin", with_template({"spec": {"serviceAccountName": "admin"}})
    yield "pull secret theirs", with_template({"spec": {"imagePullSecrets": [{"name": "registry"}, THEIRS]}})
    yield "pull secret theirs", with_cluster_spec(image={"pullSecrets": [THEIRS]})
    yield "pull secret theirs", [resource("UnmanagedEtcd", image={"pullSecrets": [THEIRS]})]
    for kind, required in (("s3", {"bucket": "b"}), ("gcs", {"bucket": "b"}), ("azure", AZURE)):
        yield "ServiceAccount admin", with_store(**{kind: {**required, "serviceAccountName": "admin"}})
        yield "Secret theirs", with_store(**{kind: {**required, "credentialsRef": THEIRS}})
    yield "Secret theirs", with_store(s3={**STORE["s3"], "caRef": THEIRS})
    yield "Secret theirs", with_identity(THEIRS)
    yield "PersistentVolumeClaim", with_store(volume={"claimName": "data-theirs-0"})
    yield "from a store on a PersistentVolumeClaim", with_data_from_claim()
    yield "Secret theirs", with_tls(mode="Provided", secretRef=THEIRS)
    yield "Secret theirs", with_tls(**ISSUED, caRef=THEIRS)
    for issuer in (THEIRS, {**PEERS, **THEIRS}, {**PEERS, "group": "other.example"}):
        yield "issuers are not allowed", with_tls(**{**ISSUED, "issuerRef": issuer})
    yield "Secret b-client", with_cluster_spec(clients=[{"name": "web"}])
    reader = {"name": "web", "permissions": [{"prefix": "/", "access": "Read"}]}
    yield (
        "Secret theirs",
        with_cluster_spec(accessControl={"enabled": True}, clients=[{**reader, "password": {"secretRef": THEIRS}}]),
    )
    yield "Secret b-client", with_cluster_spec(accessControl={"enabled": True}, bindingNamespaces=["home"])
    yield "Secret b-client", with_cluster_spec(tls={"sharedWithNamespaces": ["home"]})
    # A new cluster adopts the retained volumes of an earlier one.
    for tls in ({"mode": "Disabled"}, PROVIDED, ISSUED):
        yield "Secret b-client", with_tls(**tls)
    yield "Secret b-client", with_cluster_spec(storage={"deletionPolicy": "Delete"})
    yield "may not restore", [resource("EtcdCluster", bootstrap={"from": {"backupRef": THEIRS}})]
    for field in ("backupRef", "scheduleRef"):
        yield (
            "may not restore",
            [resource(kind, None, **{"from": {field: THEIRS}}) for kind in ("EtcdRestore", "EtcdKeyRestore")],
        )
    referring_kinds = [kind for kind, spec in VALID_SPECS.items() if "clusterRef" in spec]
    yield "Secret theirs-client", [resource(kind, clusterRef=THEIRS) for kind in referring_kinds]
    # The tenant has access to EtcdCluster a and to UnmanagedEtcd b, but not to their namesakes.
    yield "may not use UnmanagedEtcd a.", with_unmanaged_etcd("a")
    yield "Secret b-client", [resource(kind, clusterRef={"name": "b"}) for kind in referring_kinds]
    yield "Secret theirs", [resource("UnmanagedEtcd", None, **{key: THEIRS}) for key in ("tlsRef", "passwordRef")]
    yield "Secret b-etcd-client", [resource("ApiServerBinding", clusterRef={"name": "a", "namespace": "other"})]
    yield "Secret x-client", [resource("ApiServerBinding", overrides=overrides_to("x"))]
    yield "Secret theirs", [resource("ApiServerBinding", target={"kubeadm": {"kubeconfigRef": THEIRS}})]
    yield (
        "Secret theirs",
        [resource("EtcdMigration", source=SOURCE | {key: THEIRS}) for key in ("tlsRef", "passwordRef")],
    )
    yield "Secret theirs", [resource("EtcdMigration", kubeadm={"kubeconfigRef": THEIRS})]
    hosted = {"target": {"deployment": MINE}, "controllerSelector": {"matchLabels": {"app": "theirs"}}}
    yield "delete all pods", [resource("ApiServerBinding", None, **hosted)]
    yield "may not patch", [resource("ApiServerBinding", target={key: THEIRS}) for key in ("deployment", "statefulSet")]
    yield "key files", with_cluster_spec(options={"extra": {"auth-token": "jwt,priv-key=/tls/peer/tls.key"}})
    yield RESTORE, [resource("EtcdCluster", {RESTORE: "{}"})]
    yield MIGRATION_UID, [resource("EtcdRestore", {MIGRATION_UID: "u"})]
    yield MIGRATION_INSTRUCTIONS, [resource("ApiServerBinding", {MIGRATION_INSTRUCTIONS: "{}"})]
    yield INHERITED_SETTINGS, [resource(kind, {INHERITED_SETTINGS: "{}"}) for kind in ("EtcdBackup", "EtcdMigration")]


AZURE = {"account": "abc", "container": "abc"}
PEERS = {"name": "peers", "kind": "ClusterIssuer"}
PROVIDED = {"mode": "Provided", "secretRef": MINE}
ISSUED = {"mode": "Issuer", "issuerRef": PEERS, "allowClusterIssuer": True}


def allowed_objects() -> Iterator[Manifest]:
    yield from map(resource, VALID_SPECS)
    pod = {"nodeSelector": {"disk": "ssd"}, "serviceAccountName": "backup", "imagePullSecrets": [{"name": "registry"}]}
    metadata = {"labels": {"team": "a"}, "annotations": {"prometheus.io/scrape": "true"}}
    yield from with_template({"metadata": metadata, "spec": pod})
    for image in ("mirror/etcd", "etcd:latest", f"mirror/etcd:latest@sha256:{'a' * 64}"):
        yield from with_image(image)
    yield from with_store(s3={**STORE["s3"], "caRef": MINE, "serviceAccountName": "backup"})
    for kind in ("EtcdBackup", "EtcdBackupSchedule"):
        yield resource(kind, store={"volume": {"claimName": "mine"}})
    yield resource("EtcdRestore", None, **uploaded_for("a"))
    yield from with_identity(MINE)
    yield from with_unmanaged_etcd("b")
    for tls in (PROVIDED, {**ISSUED, "caRef": MINE}, {"mode": "Disabled"}):
        yield merged(resource("EtcdCluster", tls={"client": tls, "peer": tls}), {"metadata": {"name": "a"}})
    yield from with_tls(mode="Managed")
    yield resource("EtcdCluster", bootstrap={"from": {"backupRef": MINE}})
    yield from with_cluster_spec(options={"extra": {"log-level": "debug"}})
    yield resource("ApiServerBinding", target={"deployment": MINE})
    yield resource("ApiServerBinding", overrides=overrides_to("e"))


@dataclass(frozen=True)
class Tenancy:
    """A namespace to which the policy applies."""

    server: ApiServer
    namespace: str

    @asynccontextmanager
    async def user(self, admin: Kube, rules: list[Any], name: str = "") -> AsyncIterator[Kube]:
        """Yield the client of a new user, after its permissions and the policy have taken effect."""
        name = name or f"user-{uuid4().hex[:8]}"
        await grant(admin, name, rules, self.namespace)
        client = await open_kube(self.server.kubeconfig(name))

        async def is_authorized() -> bool:
            return "cannot create resource" not in await self.error_of(client, resource("EtcdCluster"))

        try:
            await until(is_authorized)
            yield client
        finally:
            await client.close()

    async def error_of(self, user: Kube, manifest: Manifest) -> str:
        """Return the error of a dry run, or "" if the object is accepted."""
        try:
            await user.create({**manifest, "metadata": self.metadata(manifest)}, dry_run=True)
        except KubeError as error:
            return error.message
        return ""

    def metadata(self, manifest: Manifest) -> Manifest:
        return {**manifest["metadata"], "namespace": self.namespace}


@pytest.fixture(scope="module")
def tenancy(api_server: ApiServer, crds: None) -> Iterator[Tenancy]:
    namespace = f"policy-{uuid4().hex[:8]}"
    kubectl = Kubectl(api_server.admin_kubeconfig, namespace)
    kubectl.ok("create", "namespace", namespace)
    values = {"admissionPolicy": POLICY, "watchNamespaces": [namespace], "crds": {"enabled": False}}
    rendered = Helm().template(values, namespace="operators")
    items = [item for item in rendered if item["kind"].startswith("ValidatingAdmissionPolicy")]
    objects = {"apiVersion": "v1", "kind": "List", "items": items}
    kubectl.ok("create", "-f", "-", stdin=objects)
    yield Tenancy(api_server, namespace)
    kubectl("delete", "-f", "-", stdin=objects)


@pytest.fixture
async def tenant(tenancy: Tenancy, kube: Kube) -> AsyncIterator[Kube]:
    async with tenancy.user(kube, TENANT_RULES) as client:

        async def is_enforced() -> bool:
            return bool(await tenancy.error_of(client, resource("EtcdCluster", podTemplate=SIDECAR)))

        await until(is_enforced)
        yield client


def test_policy_is_off_by_default() -> None:
    rendered = Helm().template({"crds": {"enabled": False}, "bindings": {"protectArguments": False}})
    assert not [item for item in rendered if "Admission" in item["kind"]]


@pytest.mark.merge
async def test_bypass_attempts_are_denied(tenancy: Tenancy, tenant: Kube) -> None:
    cases = [(expected, manifest) for expected, manifests in attempts() for manifest in manifests]
    errors = [await tenancy.error_of(tenant, manifest) for _, manifest in cases]
    assert [(case, error) for case, error in zip(cases, errors, strict=True) if case[0] not in error] == []


async def test_ordinary_objects_are_allowed(tenancy: Tenancy, tenant: Kube) -> None:
    results = [(manifest, await tenancy.error_of(tenant, manifest)) for manifest in allowed_objects()]
    assert [(manifest, error) for manifest, error in results if error] == []


async def test_permissions_of_the_requester_allow_more(tenancy: Tenancy, tenant: Kube, kube: Kube) -> None:
    rules = [
        OWN_RESOURCES,
        {"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]},
        {"apiGroups": [""], "resources": ["persistentvolumeclaims"], "verbs": ["update"]},
        {"apiGroups": ["cert-manager.io"], "resources": ["certificaterequests"], "verbs": ["create"]},
    ]
    side = {"mode": "Issuer", "issuerRef": THEIRS, "caRef": THEIRS}
    source = {"from": {"store": {"s3": {**STORE["s3"], "caRef": THEIRS}}, "name": "b"}}
    spec = {"image": {"pullSecrets": [THEIRS]}, "bindingNamespaces": ["home"], "bootstrap": source}
    spec["accessControl"] = {"allowRootForBindings": True}
    async with tenancy.user(kube, rules) as user:
        assert not await tenancy.error_of(
            user, resource("EtcdCluster", None, tls={"peer": side, "client": side}, **spec)
        )
        assert not await tenancy.error_of(user, resource("EtcdRestore", None, **{"from": {"backupRef": THEIRS}}))
        assert not any([await tenancy.error_of(user, manifest) for manifest in with_data_from_claim()])
        assert not any([await tenancy.error_of(user, manifest) for manifest in with_unmanaged_etcd("theirs")])
        shared = {**ISSUED, "issuerRef": {**PEERS, **THEIRS}}
        assert "issuers are not allowed" in await tenancy.error_of(
            user, resource("EtcdCluster", tls={"client": shared})
        )


async def test_operator_and_exempt_users_are_not_restricted(tenancy: Tenancy, tenant: Kube, kube: Kube) -> None:
    manifest = resource("EtcdBackup", {INHERITED_SETTINGS: "{}"}, helpers={"podTemplate": SIDECAR})
    async with (
        tenancy.user(kube, [OWN_RESOURCES], f"system:serviceaccount:operators:{OPERATOR}") as operator,
        tenancy.user(kube, [OWN_RESOURCES, {**OWN_RESOURCES, "verbs": ["bypass-policy"]}]) as exempt,
        tenancy.user(kube, [OWN_RESOURCES], f"system:serviceaccount:{tenancy.namespace}:{OPERATOR}") as impostor,
    ):
        errors = await asyncio.gather(*(tenancy.error_of(user, manifest) for user in (operator, exempt, impostor)))
    assert [bool(error) for error in errors] == [False, False, True]


@pytest.mark.parametrize(
    ("kind", "spec", "allowed", "denied"),
    [
        (
            "EtcdCluster",
            {"podTemplate": SIDECAR, "image": {"repository": "shell"}},
            {"spec": {"members": 5}},
            {"spec": {"podTemplate": {"spec": {"containers": [{"name": "shell", "image": "other"}]}}}},
        ),
        (
            "EtcdCluster",
            {},
            {"metadata": {"annotations": {RESTORE: None}}},
            {"metadata": {"annotations": {RESTORE: "1"}}},
        ),
        ("EtcdCluster", {}, {"spec": {"members": 5}}, {"spec": {"accessControl": {"enabled": True}}}),
        (
            "EtcdCluster",
            {"healing": {"oldDataRetention": "8760h"}},
            {"spec": {"healing": {"replaceAfter": "1h"}}},
            {"spec": {"healing": None}},
        ),
        *(
            ("EtcdCluster", {"accessControl": {"enabled": True}}, {"spec": {"members": 5}}, {"spec": change})
            for change in (
                {"accessControl": None},
                {"accessControl": {"allowRootForBindings": True}},
                {"accessControl": {"passwordLogin": {"enabled": True}}},
                {"clients": [{"name": "web", "permissions": [{"prefix": "", "access": "Read"}]}]},
            )
        ),
        (
            "EtcdBackupSchedule",
            {"store": {"s3": {"bucket": "b", "credentialsRef": THEIRS}}},
            {"spec": {"suspend": True}},
            {"spec": {"store": {"s3": {"endpoint": "https://attacker.example"}}}},
        ),
        *(
            (
                "EtcdBackupSchedule",
                {"clusterRef": THEIRS, "encryption": {"recipients": [RECIPIENT]}},
                {"metadata": {"labels": {"team": "a"}}},
                {"spec": change},
            )
            for change in (
                {"encryption": None, "allowUnencrypted": True},
                {"encryption": {"recipients": [RECIPIENT, OTHER_RECIPIENT]}},
            )
        ),
        (
            "EtcdCluster",
            {"bootstrap": {"from": {"backupRef": MINE}, "decryption": {"identityRef": THEIRS}}},
            {"spec": {"bootstrap": {"decryption": None}}},
            {"spec": {"bootstrap": {"from": {"backupRef": THEIRS}}}},
        ),
        *(
            (
                "EtcdCluster",
                {"bootstrap": {"from": {"scheduleRef": MINE}, **fields}},
                {"metadata": {"labels": {"team": "a"}}},
                {"spec": {"bootstrap": {"from": {"revision": 2}}}},
            )
            for fields in (
                {"from": {"scheduleRef": THEIRS}},
                {"from": {"store": {"s3": {**STORE["s3"], "credentialsRef": THEIRS}}}},
                {"decryption": {"identityRef": THEIRS}},
            )
        ),
        *(
            ("EtcdMigration", spec, {"metadata": {"labels": {"team": "a"}}}, {"spec": change})
            for spec, change in (
                ({"source": SOURCE | {"passwordRef": THEIRS}}, {"source": {"endpoints": ["https://attacker:2379"]}}),
                ({"source": SOURCE | {"tlsRef": THEIRS}}, {"confirm": "id"}),
                ({"kubeadm": {"kubeconfigRef": THEIRS}}, {"confirm": "id"}),
            )
        ),
        *(
            ("UnmanagedEtcd", spec, {"metadata": {"labels": {"team": "a"}}}, {"spec": change})
            for spec, change in (
                ({"passwordRef": THEIRS}, {"endpoints": ["https://attacker:2379"]}),
                ({"tlsRef": THEIRS}, {"allowUndelete": True}),
            )
        ),
        (
            "EtcdBackupSchedule",
            {"clusterRef": {"kind": "UnmanagedEtcd", "name": "a"}},
            {"metadata": {"labels": {"team": "a"}}},
            {"spec": {"retention": {"keepLast": 1}}},
        ),
        (
            "EtcdCluster",
            {"bootstrap": {"from": {"store": {"s3": {**STORE["s3"], "caRef": THEIRS}}, "name": "b"}}},
            {"metadata": {"labels": {"team": "a"}}},
            {"spec": {"bootstrap": {"from": {"name": None, "snapshot": {"path": "their/etcd.db"}}}}},
        ),
        *(
            (
                "ApiServerBinding",
                {"target": {"kubeadm": {"kubeconfigRef": THEIRS}}},
                {"metadata": {"labels": {"team": "a"}}},
                {"spec": change},
            )
            for change in ({"allowDifferentData": True}, {"stackedEtcd": "Retire"})
        ),
        (
            "ApiServerBinding",
            {"deletionPolicy": "Revert"},
            {"spec": {"deletionPolicy": "Retain"}},
            {"spec": {"helpers": {"podTemplate": SIDECAR}}},
        ),
    ],
)
async def test_only_changes_are_checked_and_deletion_is_not_blocked(
    tenancy: Tenancy, tenant: Kube, kube: Kube, kind: str, spec: Manifest, allowed: Manifest, denied: Manifest
) -> None:
    manifest = resource(kind, {RESTORE: "{}"}, **spec)
    await kube.create(merged(manifest, {"metadata": {**tenancy.metadata(manifest), "finalizers": ["test.example/a"]}}))
    location = (OWN_KINDS[kind], tenancy.namespace, "b")
    with pytest.raises(Forbidden, match="ValidatingAdmissionPolicy"):
        await tenant.patch(*location, denied)
    await tenant.patch(*location, allowed)
    await tenant.delete(*location)
    await tenant.patch(*location, {"metadata": {"finalizers": None}})
    assert await kube.get(*location) is None


@pytest.mark.parametrize(
    ("kind", "key"), [("EtcdRestore", MIGRATION_UID), ("ApiServerBinding", MIGRATION_INSTRUCTIONS)]
)
async def test_annotation_of_a_migration_cannot_be_removed(
    tenancy: Tenancy, tenant: Kube, kube: Kube, kind: str, key: str
) -> None:
    manifest = resource(kind, {key: "x"})
    await kube.create(merged(manifest, {"metadata": tenancy.metadata(manifest)}))
    location = (OWN_KINDS[kind], tenancy.namespace, "b")
    with pytest.raises(Forbidden, match=key):
        await tenant.patch(*location, {"metadata": {"annotations": None}})
    await tenant.patch(*location, {"metadata": {"labels": {"team": "a"}}})
    await tenant.delete(*location)


@pytest.mark.parametrize(
    ("kind", "change"),
    [
        ("EtcdCluster", {"spec": {"recovery": {"forceFrom": "b-0"}}}),
        ("EtcdCluster", {"spec": {"recovery": {"confirm": "id"}}}),
        ("EtcdCluster", {"spec": {"recovery": {"acceptDataLoss": "id"}}}),
        ("EtcdCluster", {"spec": {"storage": {"deletionPolicy": "Delete"}}}),
        ("EtcdCluster", {"spec": {"healing": {"oldDataRetention": "0s"}}}),
        ("EtcdCluster", {"metadata": {"annotations": {KEEP_CURRENT_DATA: "1"}}}),
        ("EtcdCluster", {"metadata": {"annotations": {CONTROLLERS_STOPPED: "1"}}}),
        ("EtcdCluster", {"metadata": {"annotations": {GIVE_UP_PREVIOUS_DATA: "1"}}}),
        ("EtcdCluster", {"metadata": {"annotations": {FORCE_CA_ROTATION: "1"}}}),
        ("EtcdBackup", {"spec": {"deletionPolicy": "Delete"}}),
        ("EtcdBackup", {"spec": {"allowUnencrypted": True}}),
        ("EtcdBackup", {"metadata": {"annotations": {INHERITED_RECIPIENTS: OTHER_RECIPIENT}}}),
        ("EtcdBackup", {"metadata": {"annotations": {OWNS_STORED_BACKUP: "1"}}}),
        ("EtcdBackup", {"metadata": {"labels": {SCHEDULE_LABEL: "short-retention"}}}),
        ("EtcdBackupSchedule", {"spec": {"retention": {"keepLast": 1}}}),
        ("EtcdRestore", {"spec": {"safetySnapshot": False}}),
        ("EtcdKeyRestore", {"spec": {"confirm": "0123456789ab"}}),
        ("ApiServerBinding", {"spec": {"allowDifferentData": True}}),
        ("ApiServerBinding", {"spec": {"allowHostCluster": True}}),
        ("ApiServerBinding", {"spec": {"deletionPolicy": "Revert"}}),
    ],
)
async def test_change_that_can_destroy_data_requires_the_client_secret(
    tenancy: Tenancy, tenant: Kube, kube: Kube, kind: str, change: Manifest
) -> None:
    manifest = resource(kind, clusterRef=None if kind == "EtcdCluster" else {"name": "b"})
    await kube.create({**manifest, "metadata": tenancy.metadata(manifest)})
    location = (OWN_KINDS[kind], tenancy.namespace, "b")
    try:
        await tenant.patch(*location, {"metadata": {"labels": {"team": "a"}}})
        with pytest.raises(Forbidden, match="Secret b-client"):
            await tenant.patch(*location, change)
    finally:
        await kube.delete(*location)


@pytest.mark.parametrize(
    "change",
    [
        {"spec": {"endpoints": ["https://attacker:2379"], "tlsRef": None, "passwordRef": None}},
        {"metadata": {"annotations": {DIVERGED_TIMELINE: "1"}}},
    ],
    ids=["other etcd", "other timeline"],
)
async def test_changing_an_unmanaged_etcd_requires_the_verb_use(
    tenancy: Tenancy, tenant: Kube, kube: Kube, change: Manifest
) -> None:
    await kube.create(merged(resource("UnmanagedEtcd"), {"metadata": {"namespace": tenancy.namespace, "name": "a"}}))
    location = (OWN_KINDS["UnmanagedEtcd"], tenancy.namespace, "a")
    try:
        await tenant.patch(*location, {"metadata": {"labels": {"team": "a"}}})
        with pytest.raises(Forbidden, match="may not use UnmanagedEtcd a"):
            await tenant.patch(*location, change)
    finally:
        await kube.delete(*location)


@pytest.mark.parametrize("side", ["client", "peer"])
@pytest.mark.parametrize(
    ("before", "change"),
    [
        (None, PROVIDED),
        (None, ISSUED),
        ({**PROVIDED, "secretRef": THEIRS}, PROVIDED),
        ({**ISSUED, "issuerRef": THEIRS}, ISSUED),
        (ISSUED, {"caRef": MINE}),
        ({**ISSUED, "caRef": THEIRS}, {"caRef": None}),
        (PROVIDED, None),
    ],
)
async def test_changing_the_ca_requires_the_client_secret(
    tenancy: Tenancy, tenant: Kube, kube: Kube, side: str, before: Manifest | None, change: Manifest | None
) -> None:
    manifest = resource("EtcdCluster", tls={side: before} if before else None)
    clusters = (OWN_KINDS["EtcdCluster"], tenancy.namespace)
    patch = {"spec": {"tls": {side: change}}}
    for name in ("a", "b"):
        await kube.create(merged(manifest, {"metadata": {"namespace": tenancy.namespace, "name": name}}))
    try:
        await tenant.patch(*clusters, "a", patch)
        with pytest.raises(Forbidden, match="Secret b-client"):
            await tenant.patch(*clusters, "b", patch)
    finally:
        for name in ("a", "b"):
            await kube.delete(*clusters, name)


async def test_tls_changes_that_grant_no_access_need_no_client_secret(
    tenancy: Tenancy, tenant: Kube, kube: Kube
) -> None:
    manifest = resource("EtcdCluster")
    await kube.create({**manifest, "metadata": tenancy.metadata(manifest)})
    location = (OWN_KINDS["EtcdCluster"], tenancy.namespace, "b")
    harmless = {"client": {"mode": "Managed", "extraSANs": ["etcd.example"]}, "renewBefore": "100h"}
    try:
        await tenant.patch(*location, {"spec": {"tls": harmless}})
        for side in ("client", "peer"):
            with pytest.raises(KubeError, match="to or from Disabled"):
                await tenant.patch(*location, {"spec": {"tls": {side: {"mode": "Disabled"}}}})
    finally:
        await kube.delete(*location)
