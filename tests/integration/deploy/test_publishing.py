"""Publishes a release to a registry on loopback, and installs it with the commands of the installation guide."""

import base64
import hashlib
import json
import os
import shutil
import ssl
import subprocess
import time
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
import yaml

from devtools.project import CHART, CRDS, OPERATOR, ROOT
from etcd_operator.clients.kube.resources import OWN_KINDS
from integration.api_server import ApiServer
from integration.etcd_processes import free_ports
from integration.kubectl import Kubectl
from localcluster.build import programs
from localcluster.progress import Progress
from support.certificates import ACCEPTED
from support.docs import code_blocks, section

pytestmark = pytest.mark.slow

VERSION = yaml.safe_load((CHART / "Chart.yaml").read_text())["version"]
SOURCE_URL = "https://github.example/owner/external-etcd-operator"
NAME_RELEASE, VERIFY, INSTALL, VERIFY_FILES = code_blocks(
    section((ROOT / "docs/content/how-to/install.md").read_text(), "Install a release"), "sh"
)
LOGIN = base64.b64encode(b"owner:password").decode()
#: The registry accepts only bcrypt.
HTPASSWD = "owner:$2b$04$Hh0yeS/KkxaiGTr9PyL.hONvYhjDfgDmzEgs8l/LpeuAJmQa2cwya"
MEDIA_TYPE = "application/vnd.oci.image.manifest.v1+json"


@dataclass(frozen=True)
class Registry:
    """A registry that requires TLS and a login. Its folder has the CA, Docker's credentials and the signing key."""

    folder: Path
    address: str

    def request(self, method: str, path: str, body: bytes | None = None, media_type: str = MEDIA_TYPE) -> str:
        """Send a request of the OCI distribution API, and return the path in the response's Location header."""
        headers = {"Authorization": f"Basic {LOGIN}", "Content-Type": media_type}
        request = Request(f"https://{self.address}{path}", body, headers, method=method)
        with urlopen(request, context=ssl.create_default_context(cafile=self.folder / "ca.crt")) as response:
            return str(response.headers.get("Location", "")).partition(self.address)[2]

    def push_image(self, tag: str) -> str:
        """Push an image without layers, and return its digest. Each tag gets another digest."""
        path = f"/v2/owner/{OPERATOR}"
        config = json.dumps({"os": "linux", "architecture": "amd64", "author": tag}).encode()
        upload = self.request("POST", f"{path}/blobs/uploads/")
        self.request("PUT", f"{upload}&digest={digest(config)}", config, "application/octet-stream")
        blob = {"mediaType": "application/vnd.oci.image.config.v1+json", "digest": digest(config), "size": len(config)}
        manifest = json.dumps({"schemaVersion": 2, "mediaType": MEDIA_TYPE, "config": blob, "layers": []}).encode()
        self.request("PUT", f"{path}/manifests/{tag}", manifest)
        return digest(manifest)

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run commands of the guide for this registry, with a key in place of the workflow's identity."""
        tools = [programs.helm(Progress()).parent, programs.cosign(Progress()).parent]
        environment = {
            **os.environ,
            "PATH": os.pathsep.join([*map(str, tools), os.environ["PATH"]]),
            "SSL_CERT_FILE": str(self.folder / "ca.crt"),
            "DOCKER_CONFIG": str(self.folder),
            "COSIGN_PASSWORD": "",
        }
        signer = f"signer=(--key {self.folder}/cosign.pub --insecure-ignore-tlog)\n"
        script = NAME_RELEASE.replace("ghcr.io", self.address) + signer + script
        command = ["bash", "-euo", "pipefail", "-c", script]
        return subprocess.run(
            command, cwd=self.folder, env=environment, capture_output=True, text=True, check=False, timeout=300
        )

    def ok(self, script: str) -> str:
        result = self.run(script)
        assert result.returncode == 0, result.stderr
        return result.stdout


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def wait_until_serving(registry: Registry) -> None:
    deadline = time.monotonic() + 30
    while True:
        try:
            registry.request("GET", "/v2/")
        except OSError:
            assert time.monotonic() < deadline, (registry.folder / "registry.log").read_text()
            time.sleep(0.1)
        else:
            return


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    folder = tmp_path_factory.mktemp("registry")
    registry = Registry(folder, f"127.0.0.1:{free_ports(1)[0]}")
    ACCEPTED["ordinary CA"].write(folder)
    (folder / "htpasswd").write_text(HTPASSWD)
    (folder / "config.json").write_text(json.dumps({"auths": {registry.address: {"auth": LOGIN}}}))
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(folder / "storage")}},
        "auth": {"htpasswd": {"realm": "test", "path": "htpasswd"}},
        "http": {"addr": registry.address, "tls": {"certificate": "tls.crt", "key": "tls.key"}},
    }
    (folder / "registry.yaml").write_text(yaml.safe_dump(config))
    command = [str(programs.oci_registry(Progress())), "serve", "registry.yaml"]
    with (
        (folder / "registry.log").open("w") as log,
        subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as server,
    ):
        try:
            wait_until_serving(registry)
            yield registry
        finally:
            server.terminate()


@pytest.fixture(scope="module")
def files(registry: Registry) -> Path:
    """Publish a release as the workflow does, and return the directory of its files."""
    image = f"{registry.address}/owner/{OPERATOR}"
    release = f"{ROOT}/hack/release --output dist"
    registry.ok(f"env -u SSL_CERT_FILE {release} build --image-repository {image} --source-url {SOURCE_URL}")
    registry.ok("cosign generate-key-pair")
    offline = "--key=cosign.key --tlog-upload=false"
    registry.ok(
        f'{release} publish --image {image}@{registry.push_image(VERSION)} --charts "$registry/charts" -- {offline}'
    )
    return registry.folder / "dist"


def test_workflows_pass_actionlint() -> None:
    workflows = sorted((ROOT / ".github/workflows").iterdir())
    result = subprocess.run([programs.actionlint(Progress()), *workflows], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.usefixtures("files")
def test_release_is_verified_and_installed(registry: Registry, tmp_path: Path) -> None:
    registry.ok(VERIFY)
    server = ApiServer(tmp_path)
    try:
        server.start()
        # Nothing runs pods on this API server.
        registry.ok(f"export KUBECONFIG={server.admin_kubeconfig}\n{INSTALL.replace(' --wait', '')}")
        kubectl = Kubectl(server.admin_kubeconfig, OPERATOR)
        image = kubectl.ok("get", "deployment", OPERATOR, "--output=jsonpath={.spec.template.spec.containers[0].image}")
    finally:
        server.close()
    assert image == f"{registry.address}/owner/{OPERATOR}:{VERSION}"


@pytest.mark.usefixtures("files")
def test_unsigned_image_fails_verification(registry: Registry) -> None:
    registry.push_image("unsigned")
    assert "no signatures found" in registry.run(f"version=unsigned\n{VERIFY}").stderr


@pytest.mark.parametrize("name", ["install.yaml", "SHA256SUMS"])
def test_changed_file_fails_verification(registry: Registry, files: Path, tmp_path: Path, name: str) -> None:
    download = shutil.copytree(files, tmp_path / "download")
    registry.ok(f"cd {download}\n{VERIFY_FILES}")
    (download / name).write_text((files / name).read_text() + "\n")
    assert registry.run(f"cd {download}\n{VERIFY_FILES}").returncode


def test_files_refer_to_the_released_image(registry: Registry, files: Path) -> None:
    for name in ("install.yaml", "install-namespaced.yaml"):
        assert f"image: {registry.address}/owner/{OPERATOR}:{VERSION}\n" in (files / name).read_text()
    assert len(list(yaml.safe_load_all((files / "crds.yaml").read_text()))) == len(list(CRDS.glob("*.yaml")))
    with zipfile.ZipFile(files / f"external_etcd_operator-{VERSION}-py3-none-any.whl") as wheel:
        assert "etcd_operator/main.py" in wheel.namelist()


@pytest.mark.usefixtures("files")
def test_chart_has_the_metadata_for_artifact_hub(registry: Registry) -> None:
    chart = yaml.safe_load(registry.ok(f'helm show chart "oci://$registry/charts/{OPERATOR}" --version "$version"'))
    assert chart["sources"] == [SOURCE_URL]
    assert chart["annotations"]["artifacthub.io/operator"] == "true"
    assert {card["kind"] for card in yaml.safe_load(chart["annotations"]["artifacthub.io/crds"])} == set(OWN_KINDS)
