"""Build, push and sign the files of a release. The Release workflow builds and pushes the image."""

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from devtools import manifests
from devtools.helm import Helm, HelmError
from devtools.project import CHART, CRDS, ROOT
from localcluster.build import programs
from localcluster.progress import Progress

CHECKSUMS = "SHA256SUMS"


def crd_cards() -> list[dict[str, str]]:
    """Return the CRDs in the format of the chart annotation `artifacthub.io/crds`."""
    cards = []
    for path in sorted(CRDS.glob("*.yaml")):
        (crd,) = manifests.documents(path.read_text())
        (version,) = crd["spec"]["versions"]
        kind = crd["spec"]["names"]["kind"]
        summary = version["schema"]["openAPIV3Schema"]["description"].partition("\n")[0]
        card = {"kind": kind, "version": version["name"], "name": crd["metadata"]["name"]}
        cards.append({**card, "displayName": kind, "description": summary})
    return cards


def released_metadata(metadata: dict[str, Any], source_url: str) -> dict[str, Any]:
    """Return Chart.yaml with the links to the source repository, which only the workflow knows, and the CRDs."""
    links = [
        {"name": "Documentation", "url": f"{source_url}/tree/v{metadata['version']}/docs/content"},
        {"name": "support", "url": f"{source_url}/issues"},  # Artifact Hub highlights the link with this name.
    ]
    annotations = {"artifacthub.io/links": yaml.safe_dump(links), "artifacthub.io/crds": yaml.safe_dump(crd_cards())}
    return {
        **metadata,
        "home": source_url,
        "sources": [source_url],
        "annotations": metadata["annotations"] | annotations,
    }


def build_chart(output: Path, scratch: Path, image_repository: str, source_url: str) -> None:
    """Package a copy of the chart that installs the released image by default."""
    chart = shutil.copytree(CHART, scratch / CHART.name)
    metadata = yaml.safe_load((chart / "Chart.yaml").read_text())
    (chart / "Chart.yaml").write_text(yaml.safe_dump(released_metadata(metadata, source_url)))
    # Edit the text, because `helm show values` must keep the comments.
    values = (chart / "values.yaml").read_text()
    default = yaml.safe_load(values)["image"]["repository"]
    (chart / "values.yaml").write_text(values.replace(f"repository: {default}\n", f"repository: {image_repository}\n"))
    Helm().run("package", chart, f"--destination={output}")


def build_wheel(output: Path, scratch: Path) -> None:
    """Build the wheel with the pinned build backend, from a copy, because pip writes to the source directory."""
    sources, backend = scratch / "sources", scratch / "backend"
    shutil.copytree(ROOT / "operator", sources / "operator", ignore=shutil.ignore_patterns("__pycache__", "*.egg-info"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, sources)
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    requirements = f"--requirement={ROOT / 'operator/requirements-build.txt'}"
    subprocess.run([*pip, "install", f"--target={backend}", "--require-hashes", requirements], check=True)
    command = [*pip, "wheel", "--no-deps", "--no-build-isolation", f"--wheel-dir={output}", str(sources)]
    subprocess.run(command, env={**os.environ, "PYTHONPATH": str(backend)}, check=True)


def build(output: Path, image_repository: str, source_url: str) -> None:
    """Write the chart, the wheel, the plain manifests and their checksums to a new directory."""
    output.mkdir(parents=True)
    with tempfile.TemporaryDirectory() as scratch:
        build_chart(output, Path(scratch), image_repository, source_url)
        build_wheel(output, Path(scratch))
    for name in manifests.INSTALLS:
        (output / name).write_text(manifests.render(name, image={"repository": image_repository}))
    (output / "crds.yaml").write_text("".join(f"---\n{path.read_text()}" for path in sorted(CRDS.glob("*.yaml"))))
    lines = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(output.iterdir())]
    (output / CHECKSUMS).write_text("".join(lines))


def push_chart(package: Path, registry_path: str) -> str:
    """Push the chart, and return its reference by digest, which cannot change before it is signed."""
    command: list[str | Path] = [programs.helm(Progress()), "push", package, f"oci://{registry_path}"]
    # Helm does not document on which stream it reports the digest.
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if result.returncode:
        raise HelmError(result.stdout.strip())
    digest = result.stdout.partition("Digest: ")[2].split()[0]
    return f"{registry_path}/{CHART.name}@{digest}"


def publish(output: Path, image: str, registry_path: str, cosign_options: Sequence[str]) -> None:
    """Push the chart in `output`. Sign it, the pushed image, and the checksums of the files."""
    cosign = programs.cosign(Progress())
    # Sigstore's signing configuration can select a transparency log that is newer than the pinned cosign.
    options = ["--yes", "--use-signing-config=false", *cosign_options]
    subprocess.run([cosign, "sign", *options, image], check=True)
    (package,) = output.glob("*.tgz")
    subprocess.run([cosign, "sign", *options, push_chart(package, registry_path)], check=True)
    bundle = f"--bundle={output / CHECKSUMS}.sigstore.json"
    subprocess.run([cosign, "sign-blob", bundle, *options, output / CHECKSUMS], check=True)


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of `hack/release`."""
    parser = argparse.ArgumentParser(prog="hack/release", description=__doc__)
    parser.add_argument("--output", type=Path, default=ROOT / "dist", help="directory of the files (default: dist)")
    commands = parser.add_subparsers(dest="command", required=True)
    building = commands.add_parser("build", help="write the chart, the wheel, the plain manifests and their checksums")
    building.add_argument("--image-repository", required=True, metavar="REGISTRY/OWNER/NAME")
    building.add_argument("--source-url", required=True, metavar="URL", help="address of the repository on GitHub")
    publishing = commands.add_parser("publish", help="push the chart, and sign it, the image and the checksums")
    publishing.add_argument("--image", required=True, metavar="REPOSITORY@DIGEST")
    publishing.add_argument("--charts", required=True, metavar="REGISTRY/PATH", help="where to push the chart")
    publishing.add_argument("cosign", nargs="*", help="options for cosign, after --. Without --key, it signs keyless.")
    return parser


def main() -> int:
    options = build_parser().parse_args()
    try:
        if options.command == "build":
            build(options.output, options.image_repository, options.source_url)
        else:
            publish(options.output, options.image, options.charts, options.cosign)
    except (FileExistsError, HelmError, subprocess.CalledProcessError) as error:
        print(f"hack/release: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
