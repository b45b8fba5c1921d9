"""From which patches of etcd the next minor version may follow, and the rules by which the API server refuses others.

Pure. The operator judges it once more by what the members run, see `cluster.upgrade`.
"""

from collections.abc import Iterator

from etcd_operator.api.base import Rule

#: The oldest patch from which the next minor version may follow (etcd's guides "Upgrading etcd from 3.5 to 3.6" and
#: "from 3.6 to 3.7"), and the version to go to where it is older.
LEAST = {(3, 5): ("3.5.32", "3.5.35"), (3, 6): ("3.6.11", "3.6.16")}


def patch_rules() -> Iterator[Rule]:
    """For an EtcdCluster as a whole: by its status it runs a patch that is too old for the minor version asked for."""
    for (major, minor), (least, through) in LEAST.items():
        runs, patch = "oldSelf.status.version", least.rpartition(".")[2]
        yield Rule(
            f"!has(oldSelf.status) || !has({runs}) || self.spec.version == oldSelf.spec.version"
            f" || !self.spec.version.startsWith('{major}.{minor + 1}.') || !{runs}.startsWith('{major}.{minor}.')"
            f" || int({runs}.split('.')[2]) >= {patch}",
            f"cannot follow so old a patch of {major}.{minor}: the next minor version needs at least {least}; set"
            f" {through} first, and go on when all members run it",
            field_path=".spec.version",
        )
