"""Saves what this version stores, so that `test_stored_formats` can show that later versions still read it.

Run it once for each release, and never change its output afterward:

    PYTHONPATH=tests hack/python -m unit.releases.freeze VERSION

After you have given a stored format a new version, run it without an argument. It then only adds that version to
`formats`. Both forms add the new files to `SHA256SUMS`.

The objects come from the real controllers in the simulator. An object is kept if it has a field or a phase that no
earlier one had.
"""

import asyncio
import copy
import hashlib
import json
import random
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

import yaml
from pydantic import TypeAdapter

from devtools.project import ROOT
from etcd_operator.agent.apiserver.node_files import NodeFiles
from etcd_operator.agent.apiserver.processes import ProcessID
from etcd_operator.agent.apiserver.record import ReplacementRecord, ReplacementStore, digest
from etcd_operator.agent.replay.codec import Record, SegmentEncoder
from etcd_operator.agent.replay.pack_index import IndexEncoder, SegmentWrites
from etcd_operator.agent.store.folder import Folder
from etcd_operator.agent.store.pack_table import encode_table
from etcd_operator.agent.store.segments import stored_name
from etcd_operator.api.base import API_VERSION
from etcd_operator.clients.etcd.history import WatchedRevision
from etcd_operator.controllers.cluster.resources.records import ClusterRecord
from etcd_operator.core.apiserver.served_data import is_record
from etcd_operator.core.compression import zstd
from etcd_operator.core.etcd.fingerprint import fingerprint_of
from etcd_operator.core.kube.names import CLUSTER_ID, CLUSTER_RECORD, Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.store.metadata import MANIFEST_FORMAT_VERSION, NUMBERED_FORMAT_VERSION, KeysHash
from etcd_operator.core.store.owners import OwnerRoles
from etcd_operator.core.store.restore_history import Fork, with_site
from etcd_operator.core.store.segments import HistoryMarker, Segment, Span, timeline_of
from model.scenarios.builders import steady_cluster
from model.scenarios.operations import change, restore
from model.simulator.product.history import History
from model.simulator.product.operations import OPERATIONS
from model.simulator.product.simulation import Simulation
from support import histories
from support.catalogs import backup
from support.encryption import generate_key
from support.keyspace import stored as stored_object
from support.stored_backups import save_backup

RELEASES = Path(__file__).parent
CHECKSUMS = RELEASES / "SHA256SUMS"
SCHEDULE = "nightly"
#: The one revision in each frozen segment.
RECORD = Record(
    change=WatchedRevision(
        revision=1001, events=b"events", lease_ids=(7,), fingerprint=2**40 + 11, previous_fingerprint=10
    ),
    arrived_ms=1_800_000_001_000,
    lease_ttls={7: 60},
    owners=OwnerRoles(1002, frozenset({"externaletcd.io:owner:red:/registry/"})),
)
#: The key with which the tag of `SPAN` was computed.
TAG_KEY = "0123456789abcdef"
SPAN = Span(
    timeline=timeline_of("ns", "e1"),
    first_revision=1001,
    last_revision=1001,
    since_ms=1_800_000_000_000,
    until_ms=1_800_000_010_000,
    tag="20a9e3a995c3",
)
#: The frozen `.history` files place its parent and its child in different sites.
FORK = Fork(parent="d0", revision=900, child="e1", time=datetime(2027, 1, 15, 7, tzinfo=UTC))
NODE_MANIFEST = b"kind: Pod\n"
NODE_RECORD = ReplacementRecord(
    desired_digest="aa",
    rollback_digest=digest(NODE_MANIFEST),
    replaced_digest="cc",
    processes=frozenset({ProcessID(boot="b", pid=7, start=9)}),
    files={"/etc/kubernetes/pki/ca.crt": b"certificate", "/etc/kubernetes/pki/tls.key": None},
    failure="The API server did not start.",
    done=True,
)
#: The keys of these maps are names, and not fields.
_NAMED_ENTRIES = ("members", "revisions", "renderings")


def _strip(node: Any, *keys: str) -> Any:
    """Remove the texts with these keys from a schema."""
    if isinstance(node, list):
        return [_strip(item, *keys) for item in node]
    if not isinstance(node, dict):
        return node
    return {key: _strip(value, *keys) for key, value in node.items() if key not in keys or not isinstance(value, str)}


def read_schemas() -> dict[str, Manifest]:
    """Return the current CRDs by name, without their descriptions."""
    crds = (yaml.load(path.read_text(), yaml.CSafeLoader) for path in sorted((ROOT / "crds").glob("*.yaml")))
    return {crd["metadata"]["name"]: _strip(crd["spec"], "description") for crd in crds}


def describe_formats() -> dict[str, Any]:
    """Describe each versioned format that this commit writes, by its name and version."""
    manifest = backup("e1", 0, 1000, hash=KeysHash(value=7, revision=1000, compacted=9)).manifest
    assert manifest is not None
    encoder = SegmentEncoder(())
    for record in (RECORD, replace(RECORD, change=replace(RECORD.change, revision=1002))):
        encoder.add(record)
    segment, content = encoder.finish(replace(SPAN, last_revision=1002))
    magic, _, records = zstd.decompress(content).partition(b"\n")
    schema = _strip(TypeAdapter(ClusterRecord).json_schema(), "description", "title")
    return {
        f"manifest-{MANIFEST_FORMAT_VERSION}": json.loads(manifest.to_json()),
        f"manifest-{NUMBERED_FORMAT_VERSION}": json.loads(replace(manifest, upload=2).to_json()),
        magic.decode(): {
            "name": replace(segment, checksum="0" * 32).name,
            "records": records.hex(),
            "fingerprints": [fingerprint_of([b"put"], [], 3), fingerprint_of([], [b"deleted"], 3)],
        },
        **_describe_pack(),
        f"cluster-record-{schema['properties']['version']['const']}": schema,
    }


def _describe_pack() -> dict[str, Any]:
    """Describe a table and an index before compression. The writes have each flag."""
    model, writes, encoder = histories.History(), SegmentWrites(), IndexEncoder()
    model.write({b"a": b"text", b"b": stored_object("uid")})
    model.write({b"a": None, b"b": stored_object("uid", deletionTimestamp="2027-01-15T08:00:00Z")})
    for revision in model.events:
        writes.add(model.record(revision))
    encoder.add(writes)
    segment = Segment(span=replace(SPAN, first_revision=2, last_revision=3), checksum="0" * 32, is_encrypted=False)
    pack, table = encode_table([(segment, 100)], b"index")
    table_magic, *lines = zstd.decompress(table).decode().split("\n")
    index_magic, _, columns = zstd.decompress(encoder.finish(())).partition(b"\n")
    return {
        table_magic: {"name": replace(pack, checksum="0" * 32, table_bytes=1).name, "lines": lines},
        index_magic.decode(): {"columns": columns.hex()},
    }


def compute_checksums() -> set[str]:
    """Return a line in the format of sha256sum for each frozen file."""
    files = (path for path in RELEASES.glob("[!_]*/**/*") if path.is_file())
    return {f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.relative_to(RELEASES)}" for path in files}


def _features(node: Any, path: str) -> Iterator[str]:
    if isinstance(node, dict):
        for key, value in node.items():
            yield from _features(value, f"{path}.{'*' if path.endswith(_NAMED_ENTRIES) else key}")
    elif isinstance(node, list):
        for item in node:
            yield from _features(item, f"{path}[]")
    else:
        yield f"{path}={node}" if path.endswith(".phase") else path


def _stored_part(raw: Manifest) -> tuple[Manifest, Any] | None:
    """Return the object without what does not matter here, and the part whose fields count. None skips the object."""
    live = KubeObject(raw)
    metadata = {key: value for key, value in raw["metadata"].items() if key != "managedFields"}
    head = {"kind": raw["kind"], "metadata": metadata}
    if raw.get("apiVersion") == API_VERSION:
        return raw | head, {"spec": raw.get("spec"), "status": raw.get("status")}
    if raw["kind"] == "ConfigMap" and CLUSTER_RECORD in live.annotations:
        return head, json.loads(live.annotations[CLUSTER_RECORD])
    if raw["kind"] == "ConfigMap" and is_record(live):
        return head | {"data": raw["data"]}, {key: value for key, value in raw["data"].items() if value}
    if raw["kind"] == "PersistentVolumeClaim" and CLUSTER_ID in live.annotations:
        return head, dict(live.annotations)
    return None


def _collect_objects() -> list[Manifest]:
    """Start every operation once in a random history."""
    seen: set[str] = set()
    kept: list[Manifest] = []
    for seed, pair in enumerate(pairwise(OPERATIONS)):
        random.seed(seed)
        with closing(Simulation()) as world:
            touch = world.store.touch

            def keep_if_new(raw: Manifest, touch: Any = touch) -> Any:
                if (stored := _stored_part(raw)) and (features := set(_features(stored[1], raw["kind"])) - seen):
                    seen.update(features)
                    kept.append(copy.deepcopy(stored[0]))
                return touch(raw)

            world.store.touch = keep_if_new  # type: ignore[method-assign,assignment]
            History(world, random.Random(seed)).run(pair)
        print(f"{pair}: {len(kept)} objects", flush=True)
    return kept


def _collect_cluster() -> list[Manifest]:
    """Return the objects that hold the identity of a cluster that was restored and then scaled."""
    with closing(steady_cluster(members=3, tls=True)) as world:
        restore(world)
        world.settle()
        change(world, members=5)
        world.settle()
        kinds = ("EtcdCluster", "StatefulSet", "ConfigMap", "PersistentVolumeClaim")
        return [raw for kind in kinds for raw in world.store.all(kind)]


async def _fill_store(folder: Path) -> None:
    store, (identity, recipient) = Folder(folder), generate_key()
    for name, recipients in (("plain", ()), ("encrypted", (recipient,))):
        await save_backup(store, name, recipients=recipients)
        encoder = SegmentEncoder(recipients)
        encoder.add(RECORD)
        segment, content = encoder.finish(SPAN)
        await store.put(stored_name(SCHEDULE, segment.name), content)
    for entry in with_site([FORK.entry], "b2.c3") | with_site((), "a1", FORK.parent):
        await store.put(stored_name(SCHEDULE, HistoryMarker(namespace="ns", cluster="a", entry=entry).name), b"")
    (folder.parent / "test-identity.txt").write_text(f"{identity}\n")


def _write_lines(path: Path, documents: list[Any]) -> None:
    path.write_text("".join(json.dumps(item, separators=(",", ":"), sort_keys=True) + "\n" for item in documents))


def freeze(folder: Path) -> None:
    """Write the fixtures. Raises FileExistsError if the version is already frozen."""
    folder.mkdir()
    _write_lines(folder / "crds.jsonl", [{"name": name, "spec": spec} for name, spec in read_schemas().items()])
    _write_lines(folder / "cluster.jsonl", _collect_cluster())
    asyncio.run(_fill_store(folder / "store"))
    (folder / "node").mkdir()
    ReplacementStore(files=NodeFiles(root=folder / "node")).begin(NODE_RECORD, NODE_MANIFEST)
    _write_lines(folder / "objects.jsonl", _collect_objects())


def register_new_files() -> None:
    """Freeze new format versions, and list new files. Nothing that is already frozen is rewritten."""
    for name, description in describe_formats().items():
        if not (path := RELEASES / "formats" / f"{name}.json").exists():
            path.write_text(json.dumps(description, indent=1, sort_keys=True) + "\n")
    listed = {line.split()[1] for line in CHECKSUMS.read_text().splitlines()}
    added = sorted((line for line in compute_checksums() if line.split()[1] not in listed), key=lambda line: line[64:])
    with CHECKSUMS.open("a") as file:
        file.writelines(f"{line}\n" for line in added)


if __name__ == "__main__":
    if sys.argv[1:]:
        freeze(RELEASES / sys.argv[1])
    register_new_files()
