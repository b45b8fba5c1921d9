"""Unpack the HAProxy image, so that the host can run it with `chroot`.

The host then runs the same binary as the pods. Installing the package instead would start a system service.
"""

from __future__ import annotations

from pathlib import Path

from localcluster import versions
from localcluster.build import images, pack
from localcluster.build.cache import entry
from localcluster.progress import Progress

#: The path of the binary in the image.
PROGRAM = "/usr/sbin/haproxy"
#: The UID and GID of the haproxy user in the image.
USER = 99


def ensure_root(progress: Progress) -> Path:
    """Return the image's root file system, building it if needed. Callers must not modify it."""
    archive = images.haproxy_image(progress)

    def unpack(folder: Path) -> None:
        with progress.step("Unpacking HAProxy (once)", estimate=2):
            pack.unpack_image(archive, versions.HAPROXY_IMAGE, folder)

    return entry("haproxy", archive.parent.name, unpack, keep=1)
