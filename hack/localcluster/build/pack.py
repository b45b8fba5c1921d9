"""Write images as docker-archives, without any container engine.

An archive can hold several images and stores shared layers once. The output is reproducible: it does not depend on
the time, the host user or directory order.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import platform
import struct
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from localcluster.host.shell import run

_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

#: The creation time of every image and layer. buildah's layer cache does not work on a base image without one.
CREATED = "2020-01-01T00:00:00Z"


@dataclass(frozen=True, slots=True)
class Link:
    """A symbolic link to `target`."""

    target: str


@dataclass(frozen=True, slots=True)
class Folder:
    """An empty folder with the permissions `mode`."""

    mode: int = 0o755


@dataclass(frozen=True, slots=True)
class ProgramWithCapability:
    """A program after `setcap CAPABILITY=+ep`. Linux does not run it in a container that lacks the capability."""

    path: Path
    #: The number in linux/capability.h.
    capability: int


#: An entry of a layer: a host file, literal content, a link or a directory.
Content = Path | ProgramWithCapability | bytes | Link | Folder
#: A mapping from absolute image paths to their content, or the path of a prebuilt layer tar.
Layer = Mapping[str, Content] | Path


@dataclass(frozen=True, kw_only=True, slots=True)
class Image:
    """One image: its names, its layers from the bottom up, and how its program is started."""

    names: tuple[str, ...]
    layers: tuple[Layer, ...]
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    user: str = ""
    workdir: str = ""
    env: tuple[str, ...] = ()
    ports: tuple[int, ...] = field(default=())
    #: A signal name such as "SIGUSR1", or "" for SIGTERM.
    stop_signal: str = ""


@dataclass(frozen=True, slots=True)
class _Blob:
    digest: str
    path: Path


def write_archive(archive: Path, images: Sequence[Image]) -> None:
    """Write `images` to the docker-archive `archive` atomically."""
    with tempfile.TemporaryDirectory(prefix=".pack-", dir=archive.parent) as folder:
        blobs: dict[int, _Blob] = {}  # Keyed by id(layer): images share a layer by sharing the object.
        temporary = Path(folder, "archive.tar")
        with tarfile.open(temporary, "w") as tar:
            written: set[str] = set()
            manifest = []
            for image in images:
                layers = [_blob(layer, Path(folder), blobs) for layer in image.layers]
                for layer in layers:
                    if layer.digest not in written:
                        written.add(layer.digest)
                        with layer.path.open("rb") as content:
                            tar.addfile(_file_header(f"{layer.digest}.tar", layer.path.stat().st_size), content)
                config = json.dumps(_config(image, layers), sort_keys=True).encode()
                name = f"{hashlib.sha256(config).hexdigest()}.json"
                if name not in written:
                    written.add(name)
                    tar.addfile(_file_header(name, len(config)), io.BytesIO(config))
                files = [f"{layer.digest}.tar" for layer in layers]
                manifest.append({"Config": name, "RepoTags": list(image.names), "Layers": files})
            text = json.dumps(manifest).encode()
            tar.addfile(_file_header("manifest.json", len(text)), io.BytesIO(text))
        temporary.rename(archive)


def unpack_image(archive: Path, name: str, folder: Path) -> None:
    """Unpack the layers of the image `name` into `folder`, without devices. Files that a layer deletes remain."""
    with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".layers-") as layers:
        run(["tar", "-x", "-f", archive, "-C", layers])
        manifest = json.loads(Path(layers, "manifest.json").read_text())
        (image,) = (image for image in manifest if name in image["RepoTags"])
        options = ["--exclude=./dev/*", "--xattrs", "--xattrs-include=security.capability"]
        for layer in image["Layers"]:
            run(["tar", "-x", "-f", Path(layers, layer), "-C", folder, *options])


def _blob(layer: Layer, folder: Path, blobs: dict[int, _Blob]) -> _Blob:
    if id(layer) not in blobs:
        path = layer if isinstance(layer, Path) else _write_layer(layer, folder / f"layer-{len(blobs)}.tar")
        with path.open("rb") as content:
            blobs[id(layer)] = _Blob(hashlib.file_digest(content, "sha256").hexdigest(), path)
    return blobs[id(layer)]


def _write_layer(layer: Mapping[str, Content], path: Path) -> Path:
    with tarfile.open(path, "w") as tar:
        for name, content in sorted(_with_parents(layer).items()):
            _add(tar, tarfile.TarInfo(name.lstrip("/")), content)
    return path


def _with_parents(layer: Mapping[str, Content]) -> dict[str, Content]:
    """Add all parent directories to the layer, so that their attributes do not depend on the container runtime."""
    parents: dict[str, Content] = {}
    for name in layer:
        for parent in list(Path(name).parents)[:-1]:
            parents[str(parent)] = Folder()
    return {**parents, **layer}


def _add(tar: tarfile.TarFile, entry: tarfile.TarInfo, content: Content) -> None:
    match content:
        case ProgramWithCapability():
            # struct vfs_cap_data: revision 2 with the effective flag, then the permitted set. The other sets are empty.
            attribute = struct.pack("<II12x", 0x02000001, 1 << content.capability)
            entry.pax_headers = {"SCHILY.xattr.security.capability": attribute.decode(errors="surrogateescape")}
            _add(tar, entry, content.path)
        case bytes():
            entry.size, entry.mode = len(content), 0o644
            tar.addfile(entry, io.BytesIO(content))
        case Link():
            entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, content.target, 0o777
            tar.addfile(entry)
        case Folder():
            entry.type, entry.mode = tarfile.DIRTYPE, content.mode
            tar.addfile(entry)
        case Path():
            entry.size = content.stat().st_size
            entry.mode = 0o755 if os.access(content, os.X_OK) else 0o644
            with content.open("rb") as file:
                tar.addfile(entry, file)


def _file_header(name: str, size: int) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.size = size
    return entry


def _config(image: Image, layers: Sequence[_Blob]) -> dict[str, object]:
    config: dict[str, object] = {"Env": [_PATH, *image.env]}
    if image.entrypoint:
        config["Entrypoint"] = list(image.entrypoint)
    if image.command:
        config["Cmd"] = list(image.command)
    if image.user:
        config["User"] = image.user
    if image.workdir:
        config["WorkingDir"] = image.workdir
    if image.ports:
        config["ExposedPorts"] = {f"{port}/tcp": {} for port in image.ports}
    if image.stop_signal:
        config["StopSignal"] = image.stop_signal
    return {
        "architecture": architecture(),
        "created": CREATED,
        "os": "linux",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{layer.digest}" for layer in layers]},
        "history": [{"created": CREATED, "created_by": "hack/localcluster"} for _ in layers],
    }


def architecture() -> str:
    """Return the OCI name of the host's architecture."""
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
