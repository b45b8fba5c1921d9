"""Atomic file updates on a node. After a crash, each file has either its old or its new content."""

import os
import stat
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from etcd_operator.agent.common.disk import sync_path
from etcd_operator.core.apiserver.task import KUBERNETES_DIR

#: The kubelet ignores names that start with a dot (pkg/kubelet/config, file.go and file_linux.go), so it never reads
#: a partial manifest.
_TEMP_NAME_FORMAT = ".{}.external-etcd"


class Disk:
    """Primitive file operations. Tests inject a crash before and after each one."""

    def write(self, path: Path, data: bytes, mode: int, owner: tuple[int, int] | None) -> None:
        """Create and fsync a file, replacing any existing one."""
        path.unlink(missing_ok=True)
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        with open(descriptor, "wb") as file:  # noqa: PTH123 - os.open keeps the file private from the start
            file.write(data)
            if owner is not None:
                os.fchown(descriptor, *owner)
            os.fchmod(descriptor, mode)
            file.flush()
            os.fsync(descriptor)

    def is_writable(self, folder: Path) -> bool:
        """Return whether files can be created in a directory. Not even root can do that in a read-only mount."""
        return os.access(folder, os.W_OK)

    def rename(self, old: Path, new: Path) -> None:
        """Rename a file, overwriting the target."""
        old.rename(new)

    def unlink(self, path: Path) -> None:
        """Remove a file if it exists."""
        path.unlink(missing_ok=True)

    def make_folder(self, path: Path, mode: int) -> None:
        """Create a directory and its parents."""
        path.mkdir(mode=mode, parents=True, exist_ok=True)

    def sync(self, folder: Path) -> None:
        """Flush a directory's entries to disk."""
        sync_path(folder)


@dataclass(frozen=True, kw_only=True, slots=True)
class NodeFiles:
    """Accesses files by their paths on the node. `root` is where the node's /etc/kubernetes is mounted."""

    root: Path = Path(KUBERNETES_DIR)
    disk: Disk = field(default_factory=Disk)

    def path(self, name: str) -> Path:
        """Map a node path to a local path. Raises PermissionError outside /etc/kubernetes."""
        node_path = PurePosixPath(name)
        if ".." in node_path.parts or not node_path.is_relative_to(KUBERNETES_DIR):
            raise PermissionError(f"{name} is outside {KUBERNETES_DIR}")
        return self.root / node_path.relative_to(KUBERNETES_DIR)

    def read(self, name: str) -> bytes | None:
        """Return the content, or None if the file does not exist. Raises `OSError`."""
        try:
            return self.path(name).read_bytes()
        except FileNotFoundError:
            return None

    def write(self, name: str, data: bytes, *, mode: int | None = 0o600) -> None:
        """Replace a file atomically. If `mode` is None, keep the file's mode and owner. Raises `OSError`.

        A missing parent directory is created with mode 0700. The directory is synced even if the content is unchanged,
        because a previous run may have been killed before the sync.
        """
        path = self.path(name)
        if not path.parent.is_dir():
            self.disk.make_folder(path.parent, 0o700)
            self.disk.sync(path.parent.parent)
        if self.read(name) != data:
            owner = None
            if mode is None:
                old_stat = path.stat()
                mode, owner = stat.S_IMODE(old_stat.st_mode), (old_stat.st_uid, old_stat.st_gid)
            temp_path = _temp_path(path)
            self.disk.write(temp_path, data, mode, owner)
            self.disk.rename(temp_path, path)
        self.disk.sync(path.parent)

    def find_read_only_folder(self, name: str) -> str | None:
        """Return the directory that prevents writing a file, or None if the file can be written."""
        folder = next(str(parent) for parent in PurePosixPath(name).parents if self.path(str(parent)).is_dir())
        return None if self.disk.is_writable(self.path(folder)) else folder

    def remove(self, name: str) -> None:
        """Remove a file if it exists."""
        path = self.path(name)
        if path.exists():
            self.disk.unlink(path)
            self.disk.sync(path.parent)

    def clean_up(self, name: str) -> None:
        """Remove the temporary file that an interrupted write left behind."""
        temp_path = _temp_path(self.path(name))
        if temp_path.exists():
            self.disk.unlink(temp_path)


def _temp_path(path: Path) -> Path:
    return path.with_name(_TEMP_NAME_FORMAT.format(path.name))
