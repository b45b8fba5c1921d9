"""`kubectl etcd volumes` and `kubectl etcd adopt-volumes`."""

import json
from collections.abc import Sequence
from datetime import UTC, datetime

from etcd_operator.core.kube.names import CLIENT_CLUSTER, CLIENT_NAMESPACE, Manifest, Names, client_labels
from etcd_operator.core.kube.retained_volumes import (
    LeftoverState,
    PersistentVolume,
    classify_released,
    find_handover,
    find_leftovers,
    identify_namespace,
    with_same_data,
)
from etcd_operator.core.kube.views import Claim, KubeObject
from etcd_operator.core.problem import count_of
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl, selector
from kubectl_etcd.commands import changes
from kubectl_etcd.errors import CommandError
from kubectl_etcd.model.arguments import Output
from kubectl_etcd.model.volumes import (
    Leftover,
    as_item,
    binding_patch,
    check_handover,
    claim_for,
    describe_handover,
    find_named,
    leftovers_view,
    record_patch,
)


def read_leftovers(
    kubectl: Kubectl, name: str | None, volume_name: str | None, *, all_namespaces: bool
) -> list[Leftover]:
    """Return the released volumes in the order of their clusters and releases. The namespace need not exist."""
    labels = {} if all_namespaces else {CLIENT_NAMESPACE: kubectl.current_namespace()}
    if name:
        labels[CLIENT_CLUSTER] = name
    listed = kubectl.items("persistentvolumes", selector(labels) if labels else f"--selector={CLIENT_CLUSTER}")
    leftovers = classify_released(map(PersistentVolume, listed))
    if volume_name:
        named = find_named([volume for volume, _ in leftovers], volume_name)
        return [(volume, state) for volume, state in leftovers if volume is named]
    if not leftovers:
        cluster = f" of EtcdCluster {name}" if name else ""
        scope = "" if all_namespaces else f" for namespace {labels[CLIENT_NAMESPACE]}. Pass -A to search all"
        terminal.note(f"No leftover volumes{cluster} were found{scope}.")
    return sorted(leftovers, key=lambda item: (item[0].cluster, item[0].released_at, item[0].claim_ref["name"]))


def show_leftovers(leftovers: Sequence[Leftover], output: Output | None) -> None:
    if output:
        print(terminal.serialize({"items": [as_item(leftover) for leftover in leftovers]}, output))
    elif leftovers:
        print(terminal.render(leftovers_view(leftovers, datetime.now(UTC))))


def free_leftovers(
    kubectl: Kubectl,
    name: str | None,
    leftovers: Sequence[Leftover],
    *,
    accept_data_loss: bool,
    yes: bool,
    dry_run: bool,
) -> None:
    """Set the reclaim policy Delete. Deleting only the PersistentVolume object would keep the disk."""
    waiting = [leftover for leftover in leftovers if leftover[1] is LeftoverState.WAITING]
    deleted = [leftover for leftover in leftovers if leftover[1] is LeftoverState.SUPERSEDED]
    risk = f"{count_of(len(waiting), 'Waiting volume')} may have the only copy of a cluster's newest data."
    if accept_data_loss:
        deleted += waiting
    elif waiting:
        kept = f"{risk} To delete those too, add --accept-data-loss."
        if not deleted:
            raise CommandError(f"Nothing was deleted. {kept}")
        terminal.note(f"Only the Superseded volumes are deleted. {kept}")
    if not deleted:
        return
    context = kubectl.current_context()
    terminal.note(f"These volumes and their data will be deleted permanently (context {context}):")
    terminal.note(terminal.render(leftovers_view(deleted, datetime.now(UTC))))
    if accept_data_loss and waiting:
        terminal.note(risk)
    if dry_run:
        return
    if not yes:
        terminal.confirm(name or context, subject="cluster" if name else "context")
    for volume, _ in deleted:
        guard = {"resourceVersion": volume.metadata["resourceVersion"]}  # It may have been adopted since the preview.
        _patch(kubectl, volume, {"metadata": guard, "spec": {"persistentVolumeReclaimPolicy": "Delete"}})
        print(f"persistentvolume/{volume.name} marked for deletion")


def adopt_volumes(kubectl: Kubectl, name: str, volume_name: str | None, *, yes: bool, dry_run: bool) -> None:
    """Needs no EtcdCluster, and can be repeated after an interruption. The cluster waits for the last volume."""
    namespace = KubeObject(kubectl.manifest("get", f"namespace/{kubectl.current_namespace()}"))
    listed = kubectl.items("persistentvolumes", selector(client_labels(namespace.name, name)))
    claims = Claim.by_name(kubectl.items("persistentvolumeclaims"))
    leftovers = find_leftovers(map(PersistentVolume, listed), claims.values())
    volumes = find_handover(leftovers, claims.values())
    if volume_name:
        volumes = with_same_data(leftovers, [find_named(leftovers, volume_name)])
    if not volumes:
        missing = f"No PersistentVolume of EtcdCluster {name} in namespace {namespace.name} waits for a handover."
        advice = " To adopt a superseded one, find it with 'kubectl etcd volumes', and pass it as --volume."
        raise CommandError(missing + advice if leftovers else missing)
    config_maps = kubectl.items("configmaps", Names(name=name, namespace=namespace.name, domain="").config_map)
    check_handover(name, volumes, claims, KubeObject(config_maps[0]) if config_maps else None)
    terminal.note(f"EtcdCluster {name} in namespace {namespace.name} (context {kubectl.current_context()}):")
    for consequence in describe_handover(volumes, leftovers, identify_namespace(namespace)):
        terminal.note(f"  - {consequence}")
    if dry_run:
        return
    if not yes:
        terminal.confirm(name)
    for claim_name, volume in sorted(volumes.items()):
        if claim := claims.get(claim_name):
            _patch(kubectl, claim, record_patch(volume, claim))
        else:
            claim = Claim(changes.create(kubectl, claim_for(volume, name), dry_run=False))
        _patch(kubectl, volume, binding_patch(volume, claim))
        print(f"persistentvolume/{volume.name} bound to {claim_name}")
    terminal.note(f"EtcdCluster {name} now starts on these volumes. If it does not exist, apply it.")


def _patch(kubectl: Kubectl, live: KubeObject, patch: Manifest) -> None:
    kubectl.run("patch", f"{live.kind.lower()}/{live.name}", "--type=merge", f"--patch={json.dumps(patch)}")
