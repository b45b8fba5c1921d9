"""Renders the plain install manifests from the Helm chart, and reads them."""

from collections.abc import Iterator
from typing import Any

import yaml

from devtools.helm import Helm
from devtools.project import OPERATOR

Manifest = dict[str, Any]

#: By file name in deploy/: the description in its header, and its chart values.
INSTALLS: dict[str, tuple[str, dict[str, Any]]] = {
    "install.yaml": ("Installs the CRDs and an operator that watches all namespaces.", {}),
    "install-namespaced.yaml": (
        "Installs an operator that watches its own namespace. The namespace and the CRDs in crds/ must exist.",
        {"watchNamespaces": [OPERATOR], "crds": {"enabled": False}},
    ),
}

_NAMESPACE: Manifest = {
    "apiVersion": "v1",
    "kind": "Namespace",
    "metadata": {
        "name": OPERATOR,
        "labels": {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn", "audit")},
    },
}


def render(name: str, **other_values: Any) -> str:
    """Return the text of the named install file, with further chart values. Raises `HelmError`."""
    description, values = INSTALLS[name]
    objects = Helm().template(values | other_values)
    if "watchNamespaces" not in values:
        objects.insert(0, _NAMESPACE)
    header = f"# {description}\n# Generated from the Helm chart by hack/generate; edit the chart instead.\n"
    return header + yaml.safe_dump_all(objects, explicit_start=True, sort_keys=False, width=110)


def documents(text: str) -> Iterator[Manifest]:
    """Parse multi-document YAML, skipping empty documents."""
    return (document for document in yaml.load_all(text, Loader=yaml.CSafeLoader) if document)


def with_operator_image(manifests: list[Manifest], image: str) -> list[Manifest]:
    """Set the image of the operator's Deployment in place, and return the manifests."""
    for manifest in manifests:
        if manifest["kind"] == "Deployment":
            for container in manifest["spec"]["template"]["spec"]["containers"]:
                container["image"] = image
    return manifests
