"""The arguments that users know from kubectl, `diff`, and the files that users pass. The data is in snapshot files."""

import codecs
import hashlib
import json
import shlex
import subprocess
from base64 import b64encode
from pathlib import Path

import pytest

from devtools.plugin import PLUGIN_PATH
from kubectl_etcd.errors import CommandError
from kubectl_etcd.store_file import read_store
from support.past import Past, documents, stored_object

STORE = "s3: {bucket: backups}\n"
SCHEDULE = f"kind: EtcdBackupSchedule\nspec:\n  schedule: '@daily'\n  store:\n    {STORE}"


@pytest.fixture
def past(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Past:
    past = Past(tmp_path, capsys, monkeypatch)
    define(past, "certificates.cert-manager.io", "Certificate", "cert")
    define(past, "mice.example.com", "Mouse")
    for path, labels in {"shop/web": {"app": "web"}, "shop/db": {"app": "db", "tier": "data"}, "lab/api": {}}.items():
        past.put(f"deployments/{path}", stored_object("Deployment", metadata={"labels": labels}))
    return past


def define(past: Past, resource: str, kind: str, *short_names: str) -> None:
    """Store a CRD and one of its objects."""
    plural, _, group = resource.partition(".")
    names = {"plural": plural, "singular": kind.lower(), "kind": kind, "shortNames": short_names}
    crd = stored_object("CustomResourceDefinition", spec={"names": names})
    past.put(f"apiextensions.k8s.io/customresourcedefinitions/{resource}", crd)
    past.put(f"{group}/{plural}/shop/a", stored_object(kind, apiVersion=f"{group}/v1"))


def save(past: Past, name: str = "a.db", compaction: int = 0) -> Path:
    (past.folder / name).write_bytes(with_checksum(past.history.database(compaction)))
    return past.folder / name


def with_checksum(database: bytes) -> bytes:
    return database + hashlib.sha256(database).digest()


def names(past: Past, arguments: str) -> list[str]:
    return past.run("get", f"--from-file={save(past)}", *shlex.split(arguments), "-oname")[0].split()


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("certificates", "certificate.cert-manager.io/a"),
        ("cert a", "certificate.cert-manager.io/a"),
        ("Certificate.v1.cert-manager.io/a", "certificate.cert-manager.io/a"),
        ("mouse", "mouse.example.com/a"),
        ("deployments.apps web", "deployment.apps/web"),
        ("deploy web db", "deployment.apps/db deployment.apps/web"),
        ("deploy -A", "deployment.apps/api deployment.apps/db deployment.apps/web"),
        ("-l app=web", "deployment.apps/web"),
        ("deploy -l app!=web", "deployment.apps/api deployment.apps/db"),
        ("deploy -l 'app in (web, db),!tier'", "deployment.apps/web"),
        ("deploy -l 'app,app notin (web)'", "deployment.apps/db"),
    ],
)
def test_objects_are_selected_as_by_kubectl(past: Past, arguments: str, expected: str) -> None:
    assert names(past, arguments) == expected.split()


@pytest.mark.parametrize("arguments", ["certificats", "certificats/a", "sample deployments"])
def test_unknown_type_is_named(past: Past, arguments: str) -> None:
    with pytest.raises(CommandError, match=r"The data has no type (certificats|sample)"):
        names(past, arguments)


@pytest.mark.parametrize("command", ["get", "history"])
def test_kind_of_two_groups_needs_its_group(past: Past, command: str) -> None:
    define(past, "certificates.knative.dev", "Certificate")
    with pytest.raises(CommandError, match=r"one of certificates\.cert-manager\.io, certificates\.knative\.dev"):
        past.run(command, f"--from-file={save(past)}", "certificates")
    assert names(past, "certificate.knative.dev") == ["certificate.knative.dev/a"]
    assert names(past, "cert") == ["certificate.cert-manager.io/a"]


def test_deleted_object_is_read_from_the_history_of_a_file(past: Past) -> None:
    revision = past.put("deployments/shop/web", None)
    assert f"{revision}  " in past.run("history", f"--from-file={save(past)}", "--kube-namespace=shop")[0]
    assert names(past, f"deploy/web --at={revision - 1}") == ["deployment.apps/web"]
    for at in (revision - 2, revision + 1):
        with pytest.raises(CommandError, match=f"only the revisions from {revision - 1}, its last compaction"):
            past.run("get", f"--from-file={save(past, compaction=revision - 1)}", "deploy/web", f"--at={at}")


@pytest.mark.merge
def test_two_files_are_compared(past: Past) -> None:
    past.put("/app/mode", b"good")
    past.put("secrets/shop/token", stored_object("Secret", data={"token": "b2xk"}))
    first = save(past)
    past.put("/app/mode", b"bad")
    past.put("secrets/shop/token", stored_object("Secret", data={"token": "bmV3"}))
    past.put("deployments/shop/web", None)
    past.put("deployments/lab/api", stored_object("Deployment", metadata={"labels": {}}, status={"replicas": 1}))
    past.put("leases/shop/leader", stored_object("Lease"))
    files = (f"--from-file={first}", f"--to-file={save(past, 'b.db')}")
    output = past.run("diff", *files, "-ojson")[0]
    assert [(item["type"], item["name"]) for item in documents(output)] == [
        ("Updated", "/app/mode"),
        ("Deleted", "deployment.apps/web"),
        ("Updated", "secret/token"),
    ]
    assert documents(output)[0]["diff"] == ["-good", "+bad"]
    assert "bmV3" not in output + past.run("diff", *files, "--full")[0]
    assert len(past.run("diff", *files, "-oname", "--show-all")[0].split()) == 5
    for arguments, code in (("--kube-namespace=lab", 0), ("--kube-namespace=shop", 1), ("--kube-namespace=typo", 2)):
        result = subprocess.run(
            [PLUGIN_PATH / "kubectl-etcd", "diff", *files, arguments], capture_output=True, check=False
        )
        assert result.returncode == code, result.stderr


def test_history_of_a_namespace_names_objects_and_their_managers(past: Past) -> None:
    for name, manager in (("web", "helm"), ("db", "kubectl-edit")):
        fields = [{"manager": manager, "time": "2026-01-31T14:00:00Z"}]
        past.put(f"deployments/shop/{name}", stored_object("Deployment", metadata={"managedFields": fields}, spec={}))
    past.put("leases/shop/leader", stored_object("Lease"))
    command = ("history", f"--from-file={save(past)}", "--kube-namespace=shop")
    *_, web, db = (line.split()[2:] for line in past.run(*command)[0].splitlines())
    assert (web, db[-1]) == (["Updated", "shop", "deployment.apps/web", "helm"], "kubectl-edit")
    assert past.run(*command, "--field-manager=helm", "-oname")[0] == "deployment.apps/web\n"
    assert "1 by kubectl-edit" in past.run(*command, "--field-manager=kubectl")[1]


def test_raw_output_has_the_stored_bytes_but_no_secret_by_default(past: Past) -> None:
    past.put("secrets/shop/kms", b"k8s:enc:kms:v2:vault:sealed")
    past.put("secrets/shop/plain", stored_object("Secret"))
    command = ("get", f"--from-file={save(past)}", "-oraw")
    assert past.run(*command, "secret/kms")[0] == "k8s:enc:kms:v2:vault:sealed"
    for selection, message in (("secret/plain", "pass --show-secrets"), ("secrets", "takes one value")):
        with pytest.raises(CommandError, match=message):
            past.run(*command, selection)


@pytest.mark.parametrize(
    ("providers", "message"),
    [
        ([{"kms": {"name": "vault"}}], "has no key of aescbc"),
        ([{"aescbc": {"keys": [{"name": "k", "secret": "not base64!"}]}}], "has an invalid provider"),
        ([{"aescbc": {"keys": [{"name": "k", "secret": b64encode(bytes(32)).decode()}]}}], "could not be printed"),
    ],
)
def test_encryption_config_without_the_key_is_refused(past: Past, providers: object, message: str) -> None:
    past.put("secrets/shop/a", b"k8s:enc:aescbc:v1:k:" + bytes(48))
    config = past.folder / "config.json"
    config.write_text(json.dumps({"kind": "EncryptionConfiguration", "resources": [{"providers": providers}]}))
    with pytest.raises(CommandError, match=message):
        past.run("get", f"--from-file={save(past)}", "secret/a", "-oyaml", f"--encryption-config={config}")


@pytest.mark.parametrize(
    "content",
    [
        STORE.encode(),
        f"store:\n  {STORE}".encode(),
        f"kind: Secret\n---\n{SCHEDULE}---\n".encode(),
        codecs.BOM_UTF8 + SCHEDULE.replace("\n", "\r\n").encode(),
        SCHEDULE.encode("utf-16"),
        json.dumps({"kind": "List", "items": [{"spec": {"store": {"s3": {"bucket": "backups"}}}}]}).encode(),
    ],
)
def test_store_file_can_be_a_manifest(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "store.yaml").write_bytes(content)
    assert read_store(tmp_path / "store.yaml").model_dump()["s3"]["bucket"] == "backups"


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "It has no YAML mapping"),
        (b"bucket: backups\n", "It has the keys 'bucket'"),
        (b"kind: EtcdCluster\nspec: {members: 3}\n", "the kinds 'EtcdCluster', without spec.store"),
        (f"{SCHEDULE}---\n{SCHEDULE.replace('backups', 'other')}".encode(), "2 different stores"),
        (b"password: hunter2: x\n", "not valid YAML: mapping values are not allowed here in line 1.$"),
        (b"\xff\x00\x01", "must be text"),
        (b"#" * (2**20 + 1), "more than 1 MiB"),
    ],
    ids=range(7),
)
def test_refused_store_file_names_the_cause(tmp_path: Path, content: bytes, message: str) -> None:
    (tmp_path / "store.yaml").write_bytes(content)
    with pytest.raises(CommandError, match=message):
        read_store(tmp_path / "store.yaml")
