"""Validates the manifests, fragments, patches and chart values in the documentation. test_crd.py covers the samples."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from devtools.docs.api import render_pages
from devtools.helm import Helm
from devtools.project import SAMPLES
from integration.kubectl import Kubectl
from support.docs import PAGES, kubectl_commands, page_id, yaml_examples
from support.merge_patch import merged

Manifest = dict[str, Any]

VALUES_MARKER = "# values.yaml"
#: Starts the configuration of another program.
FOREIGN_MARKER = "# Settings of "
#: The sample that completes a fragment or a patch of each kind.
BASES = {
    "etcdcluster": "etcdcluster-minimal.yaml",
    "etcdbackup": "etcdbackup-volume.yaml",
    "etcdbackupschedule": "etcdbackupschedule.yaml",
    "etcdrestore": "etcdrestore.yaml",
    "apiserverbinding": "apiserverbinding-hosted.yaml",
    "etcdmigration": "etcdmigration.yaml",
    "unmanagedetcd": "unmanagedetcd.yaml",
}
SHORT_NAMES = {
    "etcd": "etcdcluster",
    "etcdbak": "etcdbackup",
    "etcdsched": "etcdbackupschedule",
    "apibind": "apiserverbinding",
}
#: Fields that hold one of several alternatives. A fragment replaces the sample's choice.
UNIONS = {"store", "from", "target"}
#: Configuration files of other tools, which the API server does not serve.
FILE_FORMATS = ("kubeadm.k8s.io/", "kind.x-k8s.io/")


def complete(kind: str, fragment: Manifest) -> Manifest:
    samples = yaml.safe_load_all((SAMPLES / BASES[kind]).read_text())
    base = next(sample for sample in samples if sample["kind"].lower() == kind)
    for field in UNIONS.intersection(fragment.get("spec", {})):
        base["spec"].pop(field, None)
    return dict(merged(base, fragment))


def manifests_in(example: str) -> Iterator[Manifest]:
    marker = re.match(r"# (\w+)\n", example)
    for document in yaml.safe_load_all(example):
        if "apiVersion" not in document:
            yield complete(marker[1].lower() if marker else "etcdcluster", document)
        elif not document["apiVersion"].startswith(FILE_FORMATS):
            yield document


def patched_samples(text: str) -> Iterator[Manifest]:
    for arguments in kubectl_commands(text, "patch"):
        resource = arguments[0].partition("/")[0].removesuffix("s")
        kind = SHORT_NAMES.get(resource, resource)
        if kind in BASES:
            assert {"merge", "--type=merge"} & set(arguments), f"not a merge patch: {arguments}"
            yield complete(kind, yaml.safe_load(arguments[arguments.index("-p") + 1]))


def documented_manifests(text: str) -> Iterator[Manifest]:
    for example in yaml_examples(text):
        if not example.startswith((VALUES_MARKER, FOREIGN_MARKER)):
            yield from manifests_in(example)
    yield from patched_samples(text)


def validate(kubectl: Kubectl, pages: dict[str, str], directory: Path) -> None:
    """Validate the examples in one kubectl call. Each page gets a file, so that errors name the page."""
    for name, text in pages.items():
        manifests = [merged(manifest, {"metadata": {"namespace": None}}) for manifest in documented_manifests(text)]
        (directory / f"{name.replace('/', '_')}.yaml").write_text(yaml.safe_dump_all(manifests))
    kubectl.ok("create", "--dry-run=server", "--validate=strict", "-f", str(directory))


@pytest.fixture
def kubectl(admin_kubeconfig: Path, namespace: str) -> Kubectl:
    return Kubectl(admin_kubeconfig, namespace)


def test_documented_manifests_are_accepted(kubectl: Kubectl, tmp_path: Path) -> None:
    written = {page_id(page): page.read_text() for page in PAGES}
    # Examples in field descriptions are relative to their field. Only the introductions have complete manifests.
    generated = {kind: text.partition("\n## ")[0] for kind, text in render_pages().items()}
    validate(kubectl, written | generated, tmp_path)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("```yaml\nspec: {membres: 3}\n```", "strict decoding error: unknown field"),
        ("```sh\nkubectl patch etcd/sample --type merge -p 'spec: {members: 4}'\n```", "must be 1, 3, 5 or 7"),
    ],
    ids=["fragment", "patch"],
)
def test_invalid_example_is_rejected(kubectl: Kubectl, text: str, error: str, tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=error):
        validate(kubectl, {"page": text}, tmp_path)


def test_documented_chart_values_are_accepted() -> None:
    examples = [example for page in PAGES for example in yaml_examples(page.read_text())]
    values = [yaml.safe_load(example) for example in examples if example.startswith(VALUES_MARKER)]
    assert values
    for value in values:
        assert Helm().template(value)
