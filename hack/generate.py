"""Generate the CRDs from the API models, then the plain install manifests from the Helm chart."""

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from devtools import manifests
from devtools.crd import crd
from devtools.project import CHART, DEPLOY
from etcd_operator.api.backup import EtcdBackup
from etcd_operator.api.binding import ApiServerBinding
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.key_restore import EtcdKeyRestore
from etcd_operator.api.migration import EtcdMigration
from etcd_operator.api.restore import EtcdRestore
from etcd_operator.api.schedule import EtcdBackupSchedule
from etcd_operator.api.unmanaged import UnmanagedEtcd

ROOT = Path(__file__).resolve().parent.parent
KINDS = (
    EtcdCluster,
    EtcdBackup,
    EtcdBackupSchedule,
    EtcdRestore,
    EtcdKeyRestore,
    ApiServerBinding,
    EtcdMigration,
    UnmanagedEtcd,
)
#: The chart has its own copy, because Helm reads only files inside the chart.
CRD_FOLDERS = (Path("crds"), CHART.relative_to(ROOT) / "files" / "crds")
HEADER = "# Generated from operator/etcd_operator/api by hack/generate; edit the models instead.\n"


class _Dumper(yaml.SafeDumper):
    """Writes multiline strings in block style, indents lists, and uses no aliases."""

    def ignore_aliases(self, data: Any) -> bool:
        return True

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, False)


def _represent_string(dumper: yaml.SafeDumper, value: str) -> yaml.Node:
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style="|" if "\n" in value else None)


_Dumper.add_representer(str, _represent_string)


def manifest_text(manifest: dict[str, Any]) -> str:
    """Return the manifest as YAML with the generated-file header, preserving key order."""
    return HEADER + yaml.dump(manifest, Dumper=_Dumper, sort_keys=False, width=110, allow_unicode=True)


def outputs() -> dict[Path, str]:
    """Return the content of each CRD file, by its path relative to the repository root."""
    texts = {f"{kind.info.plural}.yaml": manifest_text(crd(kind)) for kind in KINDS}
    return {folder / name: text for folder in CRD_FOLDERS for name, text in texts.items()}


def find_outdated_files(root: Path) -> list[Path]:
    """Return the CRD files that are missing or differ, and any other files in their directories."""
    expected = outputs()
    stale = [path for path, text in expected.items() if not (root / path).exists() or (root / path).read_text() != text]
    existing = [path.relative_to(root) for folder in CRD_FOLDERS for path in sorted((root / folder).glob("*.yaml"))]
    return stale + [path for path in existing if path not in expected]


def _changes() -> Iterator[tuple[Path, str | None]]:
    """Yield each outdated file with its new content, or with None if it is obsolete.

    The chart is rendered last, after the caller has written the CRDs that it contains.
    """
    crds = outputs()
    for path in find_outdated_files(ROOT):
        yield ROOT / path, crds.get(path)
    for name in manifests.INSTALLS:
        path = DEPLOY / name
        text = manifests.render(name)
        if not path.exists() or path.read_text() != text:
            yield path, text


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="write nothing, exit 1 when a file differs")
    check = parser.parse_args().check
    exit_code = 0
    for path, text in _changes():
        print(f"{path.relative_to(ROOT)}: {'out of date; run hack/generate' if check else 'updated'}")
        if check:
            exit_code = 1
        elif text is None:
            path.unlink()
        else:
            path.write_text(text)
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
