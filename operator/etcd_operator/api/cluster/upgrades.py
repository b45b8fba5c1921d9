"""Minimum patch releases for etcd minor upgrades, and the CEL rules that enforce them.

The cluster controller repeats the check against the versions that the members actually run.
"""

from collections.abc import Iterator

from etcd_operator.api.base import Rule

#: Maps a minor version to the (minimum, recommended) release from which to upgrade to the next minor version.
#: Source: the etcd guides "Upgrading etcd from 3.5 to 3.6" and "from 3.6 to 3.7".
MIN_UPGRADE_VERSIONS = {(3, 5): ("3.5.32", "3.5.35"), (3, 6): ("3.6.11", "3.6.16")}


def minimum_patch_rules() -> Iterator[Rule]:
    """Yield EtcdCluster rules that reject a minor upgrade if status.version is below the minimum patch release."""
    for (major, minor), (minimum, recommended) in MIN_UPGRADE_VERSIONS.items():
        current, patch = "oldSelf.status.version", minimum.rpartition(".")[2]
        yield Rule(
            f"!has(oldSelf.status) || !has({current}) || self.spec.version == oldSelf.spec.version"
            f" || !self.spec.version.startsWith('{major}.{minor + 1}.') || !{current}.startsWith('{major}.{minor}.')"
            f" || int({current}.split('.')[2]) >= {patch}",
            f"cannot follow so old a patch of {major}.{minor}: the next minor version needs at least {minimum}; set"
            f" {recommended} first, and go on when all members run it",
            field_path=".spec.version",
        )
