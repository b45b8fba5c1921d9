"""`kubectl etcd adopt-volumes`."""

import json

from etcd_operator.core.kube.names import Manifest, Names, client_labels
from etcd_operator.core.kube.retained_volumes import PersistentVolume, find_orphans
from etcd_operator.core.kube.views import Claim, KubeObject
from kubectl_etcd import terminal
from kubectl_etcd.cluster.kubectl import Kubectl, selector
from kubectl_etcd.commands import changes
from kubectl_etcd.model.volumes import binding_patch, check_handover, claim_for, describe_handover, record_patch


def adopt_volumes(kubectl: Kubectl, name: str, *, yes: bool, dry_run: bool) -> None:
    """Needs no EtcdCluster, and can be repeated after an interruption. The cluster waits for the last volume."""
    namespace = KubeObject(kubectl.manifest("get", f"namespace/{kubectl.current_namespace()}"))
    listed = kubectl.items("persistentvolumes", selector(client_labels(namespace.name, name)))
    orphans = find_orphans(map(PersistentVolume, listed), namespace)
    claims = Claim.by_name(kubectl.items("persistentvolumeclaims", *orphans) if orphans else ())
    config_maps = kubectl.items("configmaps", Names(name=name, namespace=namespace.name, domain="").config_map)
    check_handover(name, namespace.name, orphans, claims, KubeObject(config_maps[0]) if config_maps else None)
    terminal.note(f"EtcdCluster {name} in namespace {namespace.name} (context {kubectl.current_context()}):")
    for consequence in describe_handover(orphans, namespace):
        terminal.note(f"  - {consequence}")
    if dry_run:
        return
    if not yes:
        terminal.confirm(name)
    for claim_name, volume in sorted(orphans.items()):
        if claim := claims.get(claim_name):
            _patch(kubectl, claim, record_patch(volume, claim))
        else:
            claim = Claim(changes.create(kubectl, claim_for(volume, name), dry_run=False))
        _patch(kubectl, volume, binding_patch(volume, claim))
        print(f"persistentvolume/{volume.name} bound to {claim_name}")
    terminal.note(f"EtcdCluster {name} now starts on these volumes. If it does not exist, apply it.")


def _patch(kubectl: Kubectl, live: KubeObject, patch: Manifest) -> None:
    kubectl.run("patch", f"{live.kind.lower()}/{live.name}", "--type=merge", f"--patch={json.dumps(patch)}")
